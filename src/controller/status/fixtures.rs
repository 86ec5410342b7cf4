//! Helpers that the status tests share.

use crate::controller::model::conditions::Finding;
use crate::controller::model::snapshot::Snapshot;
use crate::controller::samples::{member, published_list, snapshot, with_list};

/// Describes a condition as `TYPE=STATUS REASON`, such as `Ready=true PodReady`.
pub(super) fn describe(finding: &Finding) -> String {
    format!(
        "{}={} {}",
        finding.condition().as_str(),
        finding.status,
        finding.reason.as_str()
    )
}

/// Returns the members `a` and `b` with their peer list, at second 1000. Neither of them votes.
pub(super) fn two_members() -> Snapshot {
    let addresses = [("a", "10.0.0.1"), ("b", "10.0.0.2")];
    let members = addresses.map(|(name, ip)| member(name, ip));
    with_list(snapshot(members.into()), published_list(&addresses))
}
