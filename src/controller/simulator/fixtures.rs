//! Networks and assertions that the tests of repairs and held changes share.

use super::events::Layout;
use super::user::Quorum;
use super::world::{Millis, Version, World};

/// How long a real sidecar takes to notice a halt.
pub(super) const SYNC_TIMEOUT: Millis = 33_000;

pub(super) fn written_network(validators: u8) -> World {
    let mut world = World::new(&[], validators, 0, |_| {});
    world.timing.sync_timeout = SYNC_TIMEOUT;
    world
}

pub(super) fn generated_network(validators: u8) -> World {
    let mut world = World::new(&[], validators, 0, |values| values.quorum = Quorum::Generated);
    world.timing.sync_timeout = SYNC_TIMEOUT;
    world
}

/// Returns four validators. The first is cut off and has received `version`, which waits on the other three.
pub(super) fn network_waiting_with(version: Version) -> World {
    let mut world = Layout::Generated.world();
    world.host(0).broken = true;
    world.run(60);
    world.set_version(version);
    world.run(60);
    world
}

impl World {
    /// Lets the cluster settle, and asserts that `expected` pods vote with `version`.
    #[track_caller]
    pub(super) fn assert_voters(&mut self, case: &str, version: Version, expected: usize) {
        self.settle();

        let pods = self.processes.values();
        let voters = pods.filter(|pod| pod.votes() && pod.program.version == version);
        assert_eq!(voters.count(), expected, "{case}\n{}", self.describe());
    }

    /// Lets the cluster settle, and asserts that `version` has reached `expected` pods.
    #[track_caller]
    pub(super) fn assert_reaches(&mut self, case: &str, version: Version, expected: usize) {
        self.run(400);
        self.settle();

        assert_eq!(self.count(version), expected, "{case}\n{}", self.describe());
    }
}
