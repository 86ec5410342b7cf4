//! Computes when the next certificate rotation step may be due, so that the operator can sleep instead of polling.

use std::time::Duration;

use jiff::Timestamp;

use super::material::Material;
use super::plan::Policy;

/// Returns how long the result of [`plan`](super::plan::plan) will stay the same if only time passes.
///
/// `material` is the content of the certificate Secret. `trusted_since` is the time at which the current CA bundle was
/// first seen in the webhook configurations. The next CA may sign once `policy.settle` has passed since then.
pub fn until_due(material: &Material, policy: &Policy, trusted_since: Option<Timestamp>, now: Timestamp) -> Duration {
    let certificates = material.authorities().chain([&material.leaf.certificate]);
    // A certificate changes state when it becomes valid, when two thirds of its life have passed, and when it expires.
    let until_certificate_changes = certificates.flat_map(|certificate| certificate.until_changes(now));
    let until_next_ca_may_sign = match (&material.next, trusted_since) {
        (Some(_), Some(since)) => Some(policy.settle - now.duration_since(since)),
        _ => None,
    };

    // Changes that have already happened are negative or zero, and are ignored.
    until_certificate_changes
        .chain(until_next_ca_may_sign)
        .filter_map(|delay| Duration::try_from(delay).ok())
        .filter(|delay| !delay.is_zero())
        .min()
        .unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;
    use crate::tls::plan::{Step, after, plan};

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + second).unwrap()
    }

    #[test]
    fn sleeping_until_due_misses_no_step_and_wakes_rarely() {
        let policy = Policy {
            names: ["webhook.ns.svc".to_owned()].into(),
            leaf_lifetime: SignedDuration::from_secs(90),
            ca_lifetime: SignedDuration::from_secs(900),
            settle: SignedDuration::from_secs(10),
        };
        let mut material = None;
        let mut trusted_since = at(0);
        let mut steps = Vec::new();
        let mut rounds = 0;
        let mut now = 0;

        while now < 1800 {
            rounds += 1;
            let step = plan(material.as_ref(), &policy, Some(trusted_since), at(now));
            if step != Step::Keep {
                steps.push(step);
                material = after(step, material.as_ref(), &policy, at(now)).unwrap();
                trusted_since = at(now);
                continue;
            }

            let current = material.as_ref().unwrap();
            let sleep = until_due(current, &policy, Some(trusted_since), at(now));
            let sleep = i64::try_from(sleep.as_secs()).unwrap();
            for second in now..now + sleep {
                let missed = plan(Some(current), &policy, Some(trusted_since), at(second));
                assert_eq!(missed, Step::Keep, "at second {second}");
            }
            now += sleep;
        }

        for step in [
            Step::AddNextCa,
            Step::PromoteNextCa,
            Step::RenewLeaf,
            Step::ForgetExpired,
        ] {
            assert!(steps.contains(&step), "{step:?} in {steps:?}");
        }
        assert!(rounds < 5 * steps.len(), "{rounds} rounds for {} steps", steps.len());
    }
}
