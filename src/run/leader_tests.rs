//! Tests leader election: when a replica may acquire the Lease, and how long the leader keeps it.

use futures::FutureExt as _;
use jiff::Timestamp;

use super::*;

#[tokio::test]
async fn lower_resource_version_is_detected_as_an_etcd_restore() {
    let went_back = |versions: &[&str]| {
        let history = VersionHistory::default();
        for version in versions {
            let mut lease = Lease::default();
            lease.metadata.resource_version = Some((*version).to_owned());
            history.check(&lease);
        }
        history.went_back.notified().now_or_never().is_some()
    };

    assert!(!went_back(&["7", "7", "9", "10"]));
    assert!(went_back(&["7", "10", "9"]));
    assert!(!went_back(&["7", "of another form"]));
}

/// The lease duration of the replica under test, which is called `me`.
const LEASE_DURATION: Duration = Duration::from_secs(15);

fn lease(holder: Option<&str>, renewed_at: i64, duration_seconds: Option<i32>) -> LeaseSpec {
    LeaseSpec {
        holder_identity: holder.map(str::to_owned),
        renew_time: Some(MicroTime(Timestamp::from_second(renewed_at).unwrap())),
        lease_duration_seconds: duration_seconds,
        ..LeaseSpec::default()
    }
}

#[test]
fn lease_is_acquired_at_once_when_free_or_held_by_this_replica() {
    let may_acquire =
        |spec: &LeaseSpec| ObservedLease::default().may_acquire(spec, "me", LEASE_DURATION, Instant::now());

    for holder in [None, Some(""), Some("me")] {
        assert!(may_acquire(&lease(holder, 0, Some(15))), "{holder:?}");
    }
    assert!(may_acquire(&LeaseSpec::default()));
}

#[test]
fn lease_expires_after_the_holders_duration_without_renewal() {
    let start = Instant::now();
    let mut observed = ObservedLease::default();

    // Clocks differ, so only a change of the renew time counts, even if the time goes backwards.
    for (step, second, holder, renewed_at, expected) in [
        ("first seen", 0, "other", 0, false),
        ("9 s without renewal", 9, "other", 0, false),
        ("renewed", 11, "other", -5, false),
        ("9 s after renewal", 20, "other", -5, false),
        ("10 s after renewal", 21, "other", -5, true),
        ("new holder restarts the wait", 22, "third", -5, false),
    ] {
        let spec = lease(Some(holder), renewed_at, Some(10));
        let now = start + Duration::from_secs(second);
        assert_eq!(
            observed.may_acquire(&spec, "me", LEASE_DURATION, now),
            expected,
            "{step}"
        );
    }
}

#[test]
fn lease_without_a_valid_duration_expires_after_the_local_duration() {
    let start = Instant::now();
    for duration in [None, Some(-1)] {
        let spec = lease(Some("other"), 0, duration);
        let mut observed = ObservedLease::default();
        let mut may_acquire_after =
            |elapsed: Duration| observed.may_acquire(&spec, "me", LEASE_DURATION, start + elapsed);

        assert!(!may_acquire_after(Duration::ZERO), "{duration:?}");
        assert!(!may_acquire_after(Duration::from_secs(14)), "{duration:?}");
        assert!(may_acquire_after(LEASE_DURATION), "{duration:?}");
    }
}

#[test]
fn new_holder_is_reported_once_per_change() {
    let mut observed = ObservedLease::default();
    let mut new_holder = |holder, renewed_at| observed.new_holder(&lease(holder, renewed_at, None));

    assert_eq!(new_holder(Some("other"), 0).as_deref(), Some("other"));
    assert_eq!(new_holder(Some("other"), 1), None, "renewed");
    assert_eq!(new_holder(None, 1), None, "released");
    assert_eq!(new_holder(Some("other"), 2).as_deref(), Some("other"));
}

#[test]
fn renew_deadline_allows_retries_and_ends_before_the_lease_expires() {
    for seconds in [1, 15, 3600] {
        let duration = Duration::from_secs(seconds);
        // Three renewals may fail, and the leader stops more than one interval before another replica can take over.
        assert!(renew_interval(duration) * 3 < renew_deadline(duration), "{seconds} s");
        assert!(
            renew_deadline(duration) + renew_interval(duration) < duration,
            "{seconds} s"
        );
    }
}

/// Returns an election whose mock API server shows `me` as the holder, and responds after `latency`.
/// Renewals are counted from 1, and those in `hanging_renewals` get no response.
fn mock_election(latency: Duration, hanging_renewals: &'static [usize]) -> Election {
    let mut renewals = 0;
    let service = tower::service_fn(move |request: axum::http::Request<kube::client::Body>| {
        let is_renewal = request.method() == axum::http::Method::PATCH;
        renewals += usize::from(is_renewal);
        let hangs = is_renewal && hanging_renewals.contains(&renewals);
        async move {
            if hangs {
                std::future::pending::<()>().await;
            }
            sleep(latency).await;
            let managed_by = json!({ labels::MANAGED_BY: labels::OPERATOR });
            let metadata = json!({ "resourceVersion": "1", "labels": managed_by });
            let lease = json!({ "metadata": metadata, "spec": { "holderIdentity": "me" } });
            let body = kube::client::Body::from(lease.to_string().into_bytes());
            Ok::<_, tower::BoxError>(axum::http::Response::new(body))
        }
    });
    let config = LeaderConfig {
        lease_duration: LEASE_DURATION,
        pod_name: Some("me".to_owned()),
    };
    Election::new(
        Client::new(service, "stellar"),
        "stellar",
        config,
        Arc::default(),
        Readiness::default(),
        Watches::default(),
    )
}

#[tokio::test(start_paused = true)]
async fn leadership_survives_single_hanging_renewals_but_not_a_series() {
    let hour = Duration::from_secs(3600);
    let time_as_leader = async |hanging_renewals| {
        let start = Instant::now();
        let election = mock_election(Duration::ZERO, hanging_renewals);
        let held = HeldLease {
            since: start,
            version: None,
        };
        let _ = tokio::time::timeout(hour, election.keep_renewing(held)).await;
        start.elapsed()
    };

    assert!(time_as_leader(&[3, 7]).await >= hour);

    // Renewals are 3 s apart, and the second is the last that succeeds.
    let last_renewal = Duration::from_secs(6);
    let lost_after = time_as_leader(&[3, 4, 5, 6, 7, 8, 9]).await;
    assert!(lost_after > last_renewal, "{lost_after:?}");
    assert!(
        lost_after <= last_renewal + renew_deadline(LEASE_DURATION),
        "{lost_after:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn leadership_survives_a_slow_api_server() {
    // Each response takes longer than the 3 s between renewals, but less than the 5 s allowed for one attempt.
    let election = mock_election(Duration::from_millis(3400), &[]);
    let mut terms = 0;
    let work = || {
        terms += 1;
        std::future::pending()
    };

    let _ = tokio::time::timeout(Duration::from_secs(3600), election.campaign(work)).await;

    assert_eq!(terms, 1);
}
