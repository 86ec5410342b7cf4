//! Decides the next step in rotating the webhook's certificates, and computes its result. No I/O is done here.
//!
//! A CA is replaced in stages, so that no webhook call fails. The next CA is first added to `caBundle`, and signs only
//! once every API server trusts it. The former CA stays in the bundle until it expires.
//!
//! The *leaf* is the certificate that the webhook serves. A certificate is *early* before it becomes valid, *old* after
//! two thirds of its lifetime, and *good* until it expires.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::certificate::Pair;
use super::issue::{self, IssueError};
use super::material::Material;

/// The requirements that the certificates must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// DNS names and IP addresses that the leaf must have.
    pub names: BTreeSet<String>,
    pub leaf_lifetime: SignedDuration,
    pub ca_lifetime: SignedDuration,
    /// How long a new CA must have been in `caBundle` before it signs. This gives every API server time to see it.
    pub settle: SignedDuration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Keep,
    /// No usable CA exists: issue a CA and a leaf.
    CreateAll,
    /// The CA is old: issue the next one, to be trusted before it signs.
    AddNextCa,
    /// The next CA is trusted, or the current CA is unusable: the next CA takes over.
    PromoteNextCa,
    /// The leaf is old or early, or lacks a name: issue a new leaf.
    RenewLeaf,
    /// A former CA has expired: remove it from the bundle.
    ForgetExpired,
}

/// Decides the next step.
///
/// `trusted_since` is the time at which the current bundle was first seen in both webhook configurations, or `None` if
/// it is not there yet. `material` is the content of the certificate Secret, or `None` if that is missing or invalid.
pub fn plan(material: Option<&Material>, policy: &Policy, trusted_since: Option<Timestamp>, now: Timestamp) -> Step {
    let Some(material) = material else {
        return Step::CreateAll;
    };
    let Material {
        ca,
        leaf,
        next: next_ca,
        previous: former_cas,
    } = material;
    let next_ca = next_ca.as_ref().filter(|next_ca| is_usable(next_ca, now));

    // Webhook calls already fail without a usable CA, so there is no reason to wait until the next CA is trusted.
    if !is_usable(ca, now) {
        return if next_ca.is_some() {
            Step::PromoteNextCa
        } else {
            Step::CreateAll
        };
    }

    let has_settled = trusted_since.is_some_and(|since| now.duration_since(since) >= policy.settle);
    if next_ca.is_some() && has_settled {
        return Step::PromoteNextCa;
    }
    if next_ca.is_none() && ca.certificate.is_old_at(now) {
        return Step::AddNextCa;
    }

    if needs_renewal(leaf, ca, policy, now) {
        return Step::RenewLeaf;
    }
    if former_cas.iter().any(|certificate| !certificate.is_good_at(now)) {
        return Step::ForgetExpired;
    }
    Step::Keep
}

fn is_usable(pair: &Pair, now: Timestamp) -> bool {
    pair.certificate.is_good_at(now) && !pair.certificate.is_early_at(now)
}

/// Performs `step` and returns the resulting certificates. Every step except [`Step::Keep`] also drops expired former
/// CAs.
///
/// Returns `None` if there is no `material` and the step creates none.
pub fn after(
    step: Step,
    material: Option<&Material>,
    policy: &Policy,
    now: Timestamp,
) -> Result<Option<Material>, IssueError> {
    let Some(material) = material else {
        return if step == Step::CreateAll {
            create_all(policy, now).map(Some)
        } else {
            Ok(None)
        };
    };

    let mut updated = material.clone();
    match step {
        Step::CreateAll => {
            let former = material.authorities().cloned();
            updated = create_all(policy, now)?;
            updated.previous = former.collect();
        }
        Step::AddNextCa => updated.next = Some(issue::authority(now, policy.ca_lifetime)?),
        Step::PromoteNextCa => {
            if let Some(next) = updated.next.take() {
                updated.leaf = issue::leaf(&next, &policy.names, now, policy.leaf_lifetime)?;
                let former = std::mem::replace(&mut updated.ca, next);
                updated.previous.push(former.certificate);
            }
        }
        Step::RenewLeaf => updated.leaf = issue::leaf(&updated.ca, &policy.names, now, policy.leaf_lifetime)?,
        Step::Keep | Step::ForgetExpired => {}
    }

    if step != Step::Keep {
        updated.previous.retain(|certificate| certificate.is_good_at(now));
    }
    Ok(Some(updated))
}

fn create_all(policy: &Policy, now: Timestamp) -> Result<Material, IssueError> {
    let ca = issue::authority(now, policy.ca_lifetime)?;
    let leaf = issue::leaf(&ca, &policy.names, now, policy.leaf_lifetime)?;
    Ok(Material {
        ca,
        leaf,
        next: None,
        previous: Vec::new(),
    })
}

fn needs_renewal(leaf: &Pair, ca: &Pair, policy: &Policy, now: Timestamp) -> bool {
    if !policy.names.is_subset(&leaf.certificate.names) || leaf.certificate.is_early_at(now) {
        return true;
    }

    // A leaf that expires with its CA is not renewed: the new leaf would expire at the same time, and be renewed in
    // each round.
    leaf.certificate.is_old_at(now) && leaf.certificate.expires < ca.certificate.expires
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;
    use crate::tls::certificate::Certificate;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + second).unwrap()
    }

    fn policy(leaf_seconds: i64, ca_seconds: i64) -> Policy {
        Policy {
            names: BTreeSet::from(["webhook.ns.svc".to_owned(), "127.0.0.1".to_owned()]),
            leaf_lifetime: SignedDuration::from_secs(leaf_seconds),
            ca_lifetime: SignedDuration::from_secs(ca_seconds),
            settle: SignedDuration::from_secs(10),
        }
    }

    /// Returns the certificates that result from performing each step at its second.
    fn material(policy: &Policy, steps: &[(Step, i64)]) -> Material {
        let mut material = None;
        for (step, second) in steps {
            material = after(*step, material.as_ref(), policy, at(*second)).unwrap();
        }
        material.unwrap()
    }

    #[test]
    fn plan_renews_and_rotates_certificates_when_due() {
        let policy = policy(90, 900);
        let new = [(Step::CreateAll, 0)];
        let renewed = [new[0], (Step::RenewLeaf, 590)];
        let next = [renewed[0], renewed[1], (Step::AddNextCa, 600)];
        let promoted = [next[0], next[1], next[2], (Step::PromoteNextCa, 620)];

        for (case, past_steps, trusted_since, now, expected) in [
            ("just created", &new[..], Some(0), 0, Step::Keep),
            ("leaf not yet due", &new, Some(0), 59, Step::Keep),
            ("leaf due", &new, Some(0), 60, Step::RenewLeaf),
            ("leaf expired", &new, None, 95, Step::RenewLeaf),
            ("CA and leaf both due", &renewed, None, 655, Step::AddNextCa),
            ("CA not yet due", &renewed, Some(0), 599, Step::Keep),
            ("CA due", &renewed, Some(0), 600, Step::AddNextCa),
            ("next CA untrusted", &next, None, 640, Step::Keep),
            ("next CA trusted for 9 s", &next, Some(605), 614, Step::Keep),
            ("next CA trusted for 10 s", &next, Some(605), 615, Step::PromoteNextCa),
            ("next CA untrusted, leaf due", &next, None, 650, Step::RenewLeaf),
            ("next CA untrusted, CA expired", &next, None, 900, Step::PromoteNextCa),
            ("former CA still valid", &promoted, Some(620), 640, Step::Keep),
            ("all expired", &next, None, 1500, Step::CreateAll),
        ] {
            let material = material(&policy, past_steps);
            let step = plan(Some(&material), &policy, trusted_since.map(at), at(now));
            assert_eq!(step, expected, "{case}");
        }
        assert_eq!(plan(None, &policy, None, at(0)), Step::CreateAll);
    }

    #[test]
    fn certificates_dated_in_the_future_are_replaced_if_in_use() {
        let hour = 3600;
        let policy = policy(90 * hour, 900 * hour);

        let future_ca = material(&policy, &[(Step::CreateAll, 8 * hour)]);
        assert_eq!(plan(Some(&future_ca), &policy, None, at(0)), Step::CreateAll);
        assert_eq!(plan(Some(&future_ca), &policy, None, at(7 * hour)), Step::Keep);

        let replaced = after(Step::CreateAll, Some(&future_ca), &policy, at(0))
            .unwrap()
            .unwrap();
        assert_eq!(
            replaced.previous,
            [future_ca.ca.certificate],
            "the old CA stays trusted"
        );
        assert_eq!(plan(Some(&replaced), &policy, None, at(0)), Step::Keep);

        let future_leaf = material(&policy, &[(Step::CreateAll, 0), (Step::RenewLeaf, 8 * hour)]);
        assert_eq!(plan(Some(&future_leaf), &policy, None, at(0)), Step::RenewLeaf);

        let future_next_ca = material(&policy, &[(Step::CreateAll, 0), (Step::AddNextCa, 8 * hour)]);
        let step = plan(Some(&future_next_ca), &policy, Some(at(0)), at(60));
        assert_eq!(step, Step::Keep, "the next CA signs nothing yet");
    }

    #[test]
    fn former_ca_is_dropped_when_it_expires() {
        let long_leaf = policy(3000, 900);
        let steps = [(Step::CreateAll, 0), (Step::AddNextCa, 600), (Step::PromoteNextCa, 610)];
        let material = material(&long_leaf, &steps);

        assert_eq!(plan(Some(&material), &long_leaf, Some(at(610)), at(899)), Step::Keep);
        assert_eq!(
            plan(Some(&material), &long_leaf, Some(at(610)), at(900)),
            Step::ForgetExpired
        );

        let after = after(Step::ForgetExpired, Some(&material), &long_leaf, at(900))
            .unwrap()
            .unwrap();
        assert_eq!(after.previous, []);
        assert_eq!(after.leaf, material.leaf);
    }

    #[test]
    fn leaf_is_renewed_when_a_name_is_added_but_not_when_removed() {
        let original = policy(90, 900);
        let material = material(&original, &[(Step::CreateAll, 0)]);
        let mut extended = original.clone();
        extended.names.insert("example.org".to_owned());

        assert_eq!(plan(Some(&material), &extended, None, at(1)), Step::RenewLeaf);

        let renewed = after(Step::RenewLeaf, Some(&material), &extended, at(1))
            .unwrap()
            .unwrap();
        assert_eq!(renewed.leaf.certificate.names, extended.names);
        assert_eq!(plan(Some(&renewed), &original, None, at(2)), Step::Keep);
    }

    #[test]
    fn leaf_that_expires_with_its_ca_is_renewed_only_once() {
        let policy = policy(90, 100);
        let mut material = material(&policy, &[(Step::CreateAll, 0), (Step::AddNextCa, 67)]);

        let mut renewals = 0;
        for second in 67..100 {
            // The CA bundle cannot be written, so the next CA is never trusted.
            let step = plan(Some(&material), &policy, None, at(second));
            renewals += usize::from(step == Step::RenewLeaf);
            material = after(step, Some(&material), &policy, at(second)).unwrap().unwrap();
        }

        assert_eq!(renewals, 1);
    }

    #[test]
    fn certificates_round_trip_through_secret_entries() {
        let policy = policy(90, 900);
        let steps = [
            (Step::CreateAll, 0),
            (Step::AddNextCa, 600),
            (Step::PromoteNextCa, 610),
            (Step::AddNextCa, 620),
        ];

        for length in 1..=steps.len() {
            let material = material(&policy, &steps[..length]);
            let entries = material.to_entries().into_iter();
            let entries = entries
                .filter_map(|(key, text)| Some((key.to_owned(), text?)))
                .collect();
            assert_eq!(Material::from_entries(&entries), Ok(Some(material)), "{length} steps");
        }
    }

    /// A cluster in which every component is late now and then.
    struct Cluster {
        policy: Policy,
        material: Option<Material>,
        /// Each CA bundle with the second at which it was written. The API server sees it `lag` seconds later.
        bundles: Vec<(i64, Vec<Certificate>)>,
        lag: i64,
        trusted_since: Option<i64>,
        /// The leaf that each replica serves.
        served: Vec<Option<Pair>>,
        /// Caches whether a leaf is signed by a CA.
        signed: HashMap<(String, String), bool>,
        created: usize,
        promoted: usize,
    }

    impl Cluster {
        /// Runs one round of the operator's certificate upkeep.
        fn run_upkeep(&mut self, now: i64, can_write_bundle: bool) {
            let step = plan(
                self.material.as_ref(),
                &self.policy,
                self.trusted_since.map(at),
                at(now),
            );
            self.created += usize::from(step == Step::CreateAll);
            self.promoted += usize::from(step == Step::PromoteNextCa);
            if step != Step::Keep {
                self.material = after(step, self.material.as_ref(), &self.policy, at(now)).unwrap();
                self.trusted_since = None;
            }

            let bundle: Vec<Certificate> = self.material.iter().flat_map(Material::authorities).cloned().collect();
            let present = self.bundles.last().map(|(_, bundle)| bundle);
            let is_up_to_date = present.is_some_and(|present| {
                present.len() == bundle.len() && present.iter().all(|certificate| bundle.contains(certificate))
            });
            if is_up_to_date {
                self.trusted_since = self.trusted_since.or(Some(now));
            } else if can_write_bundle {
                self.bundles.push((now, bundle));
            }
        }

        fn is_trusted(&mut self, leaf: &Certificate, now: i64) -> bool {
            let seen = self.bundles.iter().rev().find(|(written, _)| written + self.lag <= now);
            let Some((_, bundle)) = seen else {
                return false;
            };
            bundle
                .iter()
                .filter(|authority| authority.is_good_at(at(now)))
                .any(|authority| {
                    let key = (leaf.pem.clone(), authority.pem.clone());
                    *self.signed.entry(key).or_insert_with(|| leaf.is_signed_by(authority))
                })
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        /// Replicas read the Secret late, the API server sees bundles late, and upkeep skips rounds or fails to write.
        #[test]
        fn api_server_trusts_every_valid_served_leaf_despite_delays(
            leaf in 30_i64..200,
            ca in 120_i64..400,
            lag in 0_i64..10,
            random_bytes in proptest::collection::vec(any::<u8>(), 1200),
        ) {
            let mut cluster = Cluster {
                policy: policy(leaf, ca),
                material: None,
                bundles: Vec::new(),
                lag,
                trusted_since: None,
                served: vec![None; 3],
                signed: HashMap::new(),
                created: 0,
                promoted: 0,
            };
            cluster.run_upkeep(0, true);

            // Each second has a random byte, whose bit pairs decide which components act.
            for (now, random) in (0_i64..).zip(&random_bytes) {
                if random & 0b11 != 0 {
                    let can_write_bundle = random & 0b1100 != 0;
                    cluster.run_upkeep(now, can_write_bundle);
                }

                let latest = cluster.material.as_ref().map(|material| material.leaf.clone());
                // Replica 0 reloads its leaf at once, replica 1 mostly late, and replica 2 rarely.
                cluster.served[0].clone_from(&latest);
                if random & 0b11_0000 == 0 {
                    cluster.served[1].clone_from(&latest);
                }
                if *random == 0 {
                    cluster.served[2] = latest;
                }

                // No replica is ready before the first bundle arrives.
                if now < 10 + lag {
                    continue;
                }
                let fresh = cluster.served[0].clone().unwrap();
                prop_assert!(fresh.certificate.is_good_at(at(now)), "an expired leaf is served at {now}");
                for replica in 0..cluster.served.len() {
                    let Some(leaf) = cluster.served[replica].clone() else { continue };
                    if leaf.certificate.is_good_at(at(now)) {
                        prop_assert!(cluster.is_trusted(&leaf.certificate, now), "replica {replica} at {now}");
                    }
                }
            }

            prop_assert_eq!(cluster.created, 1, "the certificates are created from scratch only once");
            prop_assert!(cluster.promoted >= 1);
        }
    }
}
