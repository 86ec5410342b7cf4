//! Helpers that the tests of groups and peer lists share. See `quorum_samples` for generated quorum sets.

use super::groups::{Group, form};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::Snapshot;

/// Returns the group that the default options give, and asserts that there is no other.
#[track_caller]
pub(super) fn only_group(snapshot: &Snapshot) -> Group<'_> {
    let mut groups = form(snapshot, &Options::default());
    assert_eq!(groups.len(), 1);
    groups.remove(0)
}

pub(super) fn addresses(group: &Group<'_>) -> Vec<String> {
    group.list.addresses().into_iter().map(str::to_owned).collect()
}
