//! A rendered `stellar-core.cfg`, changed for one start after the volumes of its network were compared.
//!
//! Pure. The texts contain a seed; no error does.

use toml::{Table, Value};

use super::render::peers_key;
use super::{ConfigError, Seed, address, archives, document};
use crate::crd::{HistoryCommands, PeersAs};
use crate::ledger::Ledger;
use crate::ledger::start::{Role, Source, StartPermit};
use crate::peers::{NodeId, PeerList};

/// Ledgers of a checkpoint. The 8 of accelerated time divide it.
const CHECKPOINT: u32 = 64;

/// Most ledgers that a validator takes from its peers, which send at most 100 (`LEDGER_VALIDITY_BRACKET`).
const FROM_PEERS: u32 = 90;

/// A config that `render-config` wrote.
#[derive(Clone)]
pub(crate) struct RenderedConfig(Table);

impl RenderedConfig {
    pub(crate) fn parse(text: &str) -> Result<Self, ConfigError> {
        document::parse("the config", text).map(Self)
    }

    pub(crate) fn text(&self) -> String {
        document::write(&self.0)
    }

    pub(crate) fn seed(&self) -> Result<Seed, ConfigError> {
        let (seed, _) = self.seed_and_alias();
        Seed::parse(seed)
    }

    pub(crate) fn passphrase(&self) -> Option<&str> {
        self.0.get("NETWORK_PASSPHRASE")?.as_str()
    }

    /// It may contain a password.
    pub(crate) fn database(&self) -> &str {
        self.0.get("DATABASE").and_then(Value::as_str).unwrap_or_default()
    }

    pub(crate) fn publishes_to_volume(&self) -> bool {
        archives::has_volume_archive(&self.0)
    }

    /// The archives that it writes by the user's commands, each with its name.
    pub(crate) fn external_archives(&self) -> impl Iterator<Item = (String, HistoryCommands)> {
        archives::external_archives(&self.0)
    }

    fn seed_and_alias(&self) -> (&str, &str) {
        let text = self.0.get("NODE_SEED").and_then(Value::as_str).unwrap_or_default();
        text.split_at(text.find(' ').unwrap_or(text.len()))
    }

    /// Adds the other members of a list to the peers.
    pub(crate) fn add_peers(&mut self, list: &PeerList, node: &NodeId, peers_as: PeersAs) {
        let listed = list.others(node).filter_map(|member| member.address.as_deref());
        let usable = listed.filter(|listed| address::problem(listed).is_none());
        self.extend(peers_key(peers_as), usable.map(address::to_absolute));
    }

    /// Makes the validator trust only this key. `[QUORUM_SET]` takes precedence over `[[VALIDATORS]]`.
    pub(crate) fn trust_only(&mut self, key: &str) {
        // Other settings may use the names that the old set gave.
        let mut names = Vec::new();
        self.0
            .get("QUORUM_SET")
            .into_iter()
            .for_each(|set| named(set, &mut names));
        self.extend("NODE_NAMES", names.into_iter());
        let set = Table::from_iter([
            ("THRESHOLD_PERCENT".to_owned(), Value::Integer(100)),
            ("VALIDATORS".to_owned(), Value::Array(vec![key.into()])),
        ]);
        self.set("QUORUM_SET", set);
        self.set("UNSAFE_QUORUM", true);
        self.set("FAILURE_SAFETY", 0);
    }

    /// The config of a short run that replaces the saved vote for the open ledger, and closes none.
    ///
    /// stellar-core restores its last messages at each start (`HerderImpl::restoreSCPState`) and keeps one record for
    /// each ledger. Under the seed `stranger` it ignores them, and its first own vote overwrites that record. It has no
    /// peers and needs the vote of `absent`.
    pub(crate) fn for_forgetting_vote(&self, stranger: &Seed, absent: &Seed) -> Self {
        let mut config = self.clone();
        config.set("NODE_SEED", format!("{}{}", stranger.expose(), self.seed_and_alias().1));
        config.trust_only(absent.public_key());
        config.set("RUN_STANDALONE", true);
        // Those of the user are meant for the validator.
        config.0.remove("COMMANDS");
        config
    }

    /// The argument and the config of a `stellar-core catchup` before the start; `None` if the peers are enough.
    ///
    /// A halted network closes no further checkpoint, for which a running stellar-core would wait. And peers send their
    /// oldest 100 slots, so stellar-core 27 can latch onto one that is too far below the present slot to hear that. It then
    /// advances one slot in 35 s (`HerderImpl::sendSCPStateToPeer`, `recvSCPEnvelope`, `herderOutOfSync`).
    pub(crate) fn catchup(&self, order: &StartPermit, cluster_domain: &str) -> Option<(String, Self)> {
        let own = order.ledger?;
        let (newest, config) = match &order.role {
            Role::Restore(_) => return None,
            Role::Follow(source) if source.restored => {
                return Some((
                    target_at(source.ledger?, false),
                    self.catching_up_with(source, cluster_domain),
                ));
            }
            Role::Follow(
                source @ Source {
                    ledger: Some(newest), ..
                },
            ) => (*newest, self.catching_up_with(source, cluster_domain)),
            _ => (
                order.reached.filter(|reached| is_too_far_behind(own, *reached))?,
                self.clone(),
            ),
        };
        let is_complete = self.0.get("CATCHUP_COMPLETE").and_then(Value::as_bool) == Some(true);
        Some((catchup_target(own, newest, is_complete)?, config))
    }

    /// The argument and the config of the `stellar-core catchup` to a checkpoint of the archive on the volume.
    pub(crate) fn restore_from_volume(&self, checkpoint: u32) -> (String, Self) {
        let mut config = self.clone();
        archives::catch_up_from_volume(&mut config.0);
        (target_at(checkpoint, false), config)
    }

    /// The same for an external archive, from ledger `own`.
    ///
    /// stellar-core would publish each checkpoint that it replays, and set the archive's state back meanwhile. So it may
    /// publish only if the volume has begun that very checkpoint: its files must be completed, as in [`target_at`].
    pub(crate) fn restore_from_external(&self, archive: &str, own: u32, checkpoint: u32) -> (String, Self) {
        let is_accelerated = self
            .0
            .get("ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING")
            .and_then(Value::as_bool);
        let length = if is_accelerated == Some(true) { 8 } else { CHECKPOINT };
        let mut config = self.clone();
        archives::catch_up_from_external(&mut config.0, archive, checkpoint.saturating_sub(own) <= length);
        (target_at(checkpoint, false), config)
    }

    /// The same config, which reads the archive of the source alone if that has one.
    fn catching_up_with(&self, source: &Source, cluster_domain: &str) -> Self {
        let mut config = self.clone();
        if let Some(port) = source.history {
            archives::catch_up_from_member(&mut config.0, &source.node, port, cluster_domain);
        }
        config
    }

    fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.0.insert(key.to_owned(), value.into());
    }

    /// Adds texts to an array, each once.
    fn extend(&mut self, key: &str, texts: impl Iterator<Item = String>) {
        let mut all = self.0.get(key).and_then(Value::as_array).cloned().unwrap_or_default();
        for text in texts.map(Value::String) {
            if !all.contains(&text) {
                all.push(text);
            }
        }
        if !all.is_empty() {
            self.set(key, all);
        }
    }
}

/// Collects the members of a quorum set that have the form `G… name`.
fn named(set: &Value, names: &mut Vec<String>) {
    match set {
        Value::String(text) if text.split_ascii_whitespace().nth(1).is_some() => names.push(text.clone()),
        Value::Array(items) => items.iter().for_each(|item| named(item, names)),
        Value::Table(table) => table.values().for_each(|value| named(value, names)),
        _ => {}
    }
}

/// Whether its peers cannot bring a validator to the newest ledger.
pub(crate) fn is_too_far_behind(own: Ledger, newest: u32) -> bool {
    newest.saturating_sub(own.number) > FROM_PEERS
}

/// The argument of `stellar-core catchup` for the last checkpoint; `None` if the peers are enough.
fn catchup_target(own: Ledger, newest: u32, is_complete: bool) -> Option<String> {
    let checkpoint = (newest.saturating_add(1) / CHECKPOINT * CHECKPOINT).checked_sub(1)?;
    let is_far = own.is_genesis() || is_too_far_behind(own, newest);
    (is_far && own.number < checkpoint).then(|| target_at(checkpoint, is_complete))
}

/// The first checkpoint is replayed. `new-db` has begun its files, and stellar-core does not start if those end before
/// its last ledger (`CheckpointBuilder::cleanup`).
fn target_at(checkpoint: u32, is_complete: bool) -> String {
    let replayed = if is_complete || checkpoint < CHECKPOINT {
        "max"
    } else {
        "0"
    };
    format!("{checkpoint}/{replayed}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::Keys;
    use crate::core_config::check::check_document;

    #[test]
    fn a_restore_publishes_no_checkpoint_before_the_last() {
        let config =
            RenderedConfig::parse("[HISTORY.own]\nget='own'\nput='put'\n[HISTORY.other]\nget='other'").unwrap();
        for (own, checkpoint, publishes) in [(1, 63, true), (63, 127, true), (62, 127, false), (1, 127, false)] {
            let text = config.restore_from_external("own", own, checkpoint).1.text();
            assert_eq!(
                ["newest", "other", "put"].map(|word| text.contains(word)),
                [true, false, publishes],
                "{text}"
            );
        }
    }

    fn seed(byte: u8) -> Seed {
        Seed::from_bytes([byte; 32]).unwrap()
    }

    /// A config of validator 1 whose quorum set gives a name that another key uses.
    fn rendered() -> RenderedConfig {
        let [a, b, c, d] = [1, 2, 3, 4].map(|byte| seed(byte).public_key().to_owned());
        let text = format!(
            "NODE_SEED=\"{} self\"\nNODE_IS_VALIDATOR=true\nPREFERRED_PEER_KEYS=[\"$two\"]\n\
             [QUORUM_SET]\nVALIDATORS=[\"$self\",\"{b} two\",\"{c}\",\"{d}\"]\n\
             [HISTORY.peers]\nget=\"curl {{0}} {{1}}\"\n[HISTORY.volume]\nget=\"cp {{0}} {{1}}\"\nput=\"cp {{0}} {{1}}\"\n",
            seed(1).expose()
        );
        let config = RenderedConfig::parse(&text).unwrap();
        assert_eq!(config.seed().unwrap().public_key(), a);
        config
    }

    fn problems(config: &RenderedConfig) -> Vec<String> {
        let config = RenderedConfig::parse(&config.text()).unwrap();
        check_document(&config.0, Some(config.seed().unwrap().public_key()), Keys::Listed).into_vec()
    }

    #[test]
    fn a_follower_trusts_one_key_and_keeps_its_names() {
        let mut config = rendered();
        config.trust_only(seed(4).public_key());
        assert_eq!(problems(&config), [] as [&str; 0]);
        let expected = format!("VALIDATORS=[\"{}\"]\n", seed(4).public_key());
        assert!(config.text().contains(&expected));
    }

    #[test]
    fn the_run_that_forgets_a_vote_has_no_seed_of_a_validator() {
        let config = rendered().for_forgetting_vote(&seed(8), &seed(9));
        assert_eq!(problems(&config), [] as [&str; 0]);
        assert!(!config.text().contains(seed(1).expose()));
        assert_eq!(config.seed().unwrap().public_key(), seed(8).public_key());
    }

    #[test]
    fn a_follower_fetches_from_the_newest_alone() {
        let newest = Source {
            node: NodeId::new("stellar", "d"),
            key: String::new(),
            ledger: Some(200),
            history: Some(11629),
            restored: false,
        };
        let config = rendered().catching_up_with(&newest, "cluster.local");
        let archives: Vec<&String> = config.0["HISTORY"].as_table().unwrap().keys().collect();
        assert_eq!(archives, ["volume", "newest"]);
        assert!(
            config
                .text()
                .contains("http://d-0.d-headless.stellar.svc.cluster.local.:11629/{0}")
        );
    }

    #[test]
    fn only_a_follower_that_is_empty_or_far_behind_needs_an_archive() {
        for (own, newest, target) in [
            (1, 62, None),
            (1, 63, Some("63/max")),
            (1, 190, Some("127/0")),
            (100, 190, None),
            (99, 190, Some("127/0")),
            (1, u32::MAX, Some("4294967231/0")),
        ] {
            let own = Ledger { number: own, hash: 0 };
            assert_eq!(catchup_target(own, newest, false).as_deref(), target, "{own} {newest}");
        }
    }
}
