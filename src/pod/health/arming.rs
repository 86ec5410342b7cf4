//! Decides which upgrades stellar-core is told to vote for. Pure.
//!
//! The source is `Upgrades.cpp` and `CommandHandler::upgrades` of stellar-core. It forgets a value once the ledger has
//! it, and all of them 15 minutes after their time. On a private network the wanted values are armed again until the
//! ledger has them. On SDF's networks a vote has its agreed time, and ends when stellar-core drops it.

use std::collections::HashSet;

use jiff::Timestamp;
use serde_json::Value;

use crate::crd::Network;
use crate::crd::upgrades::expiry;
use crate::ledger::upgrade::{Parameters, Progress};
use crate::util::http::client::encode_query_value;

/// The first protocol with Soroban. Before it, a settings key fails the whole command.
const SOROBAN: u32 = 20;

/// Nothing is armed in the last seconds of a vote: `/info` is a little old, and a ledger's close time may be ahead of
/// this clock by 60 s (`Herder::MAX_TIME_SLIP_SECONDS`), so stellar-core may have dropped the vote already.
const LAST_SECONDS: i64 = 75;

/// The entries of CAP-77 that change a stored list and are not stored themselves (`ConfigUpgradeSetFrame::applyTo`):
/// the JSON pointers of the list, of the additions and of the removals.
const DELTAS: [[&str; 3]; 2] = [
    [
        "/frozenLedgerKeys/keys",
        "/frozenLedgerKeysDelta/keysToFreeze",
        "/frozenLedgerKeysDelta/keysToUnfreeze",
    ],
    [
        "/freezeBypassTxs/txHashes",
        "/freezeBypassTxsDelta/addTxs",
        "/freezeBypassTxsDelta/removeTxs",
    ],
];

/// The values in `/info` that upgrades change.
#[derive(Clone, Debug)]
pub(super) struct LedgerInfo {
    /// With the time at which the ledger closed: stellar-core compares with that, and not with its clock.
    values: Parameters,
    supported: u32,
    network: Network,
    /// Seconds since the ledger closed. The ledger of a validator that catches up is old.
    age: i64,
}

impl LedgerInfo {
    /// `None` for the genesis ledger, whose time is 1970.
    pub(super) fn from_info(info: &Value) -> Option<Self> {
        let ledger = &info["ledger"];
        Some(Self {
            values: Parameters {
                protocol_version: Some(number(&ledger["version"])?),
                base_fee: number(&ledger["baseFee"]),
                base_reserve: number(&ledger["baseReserve"]),
                max_tx_set_size: number(&ledger["maxTxSetSize"]),
                soroban_settings_key: None,
                time: ledger["closeTime"].as_i64().filter(|time| *time > 0)?,
            },
            supported: number(&info["protocol_version"])?,
            network: Network::parse(info["network"].as_str().unwrap_or_default()),
            age: number(&ledger["age"]).map_or(0, i64::from),
        })
    }

    /// Seconds until a vote expires; `None` if it does not. Parameters without any field withdraw, and always count.
    fn seconds_left(&self, vote: &Parameters) -> Option<i64> {
        let end = expiry(vote.time, &self.network).filter(|_| *vote != Parameters::default())?;
        Some(end.saturating_sub(self.values.time.saturating_add(self.age)))
    }

    pub(super) fn has_expired(&self, vote: &Parameters) -> bool {
        self.seconds_left(vote).is_some_and(|left| left <= 0)
    }

    /// The time to arm a vote with. A later one than the given one renews the vote.
    fn time_of(&self, vote: &Parameters) -> i64 {
        match self.network.is_private() {
            true => vote.time.max(self.values.time),
            false => vote.time,
        }
    }

    pub(super) fn has_soroban(&self) -> bool {
        self.values.protocol_version >= Some(SOROBAN)
    }
}

fn number(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok()
}

/// The state of the Soroban settings that a key names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SorobanSettings {
    /// No key is given, or the ledger has these settings.
    InForce,
    Proposed,
    /// The ledger has no valid entry with that key.
    Missing,
}

impl SorobanSettings {
    /// Compares the answers of `dumpproposedsettings` and `sorobaninfo?format=detailed`.
    pub(super) fn compare(proposed: &str, present: &str) -> Self {
        let entries = |text: &str| match serde_json::from_str::<Value>(text)
            .ok()?
            .get_mut("ConfigSettingsEntries")?
            .take()
        {
            Value::Array(entries) => Some(entries),
            _ => None,
        };
        match (entries(proposed), entries(present).unwrap_or_default()) {
            (None, _) => Self::Missing,
            (Some(proposed), present) if proposed.iter().all(|entry| is_in_force(entry, &present)) => Self::InForce,
            (Some(_), _) => Self::Proposed,
        }
    }
}

/// Whether a proposed entry would change none of the present ones.
fn is_in_force(entry: &Value, present: &[Value]) -> bool {
    let set = |list: &Value| Some(list.as_array()?.iter().cloned().collect::<HashSet<Value>>());
    let by_delta = |[list, added, removed]: [&str; 3]| {
        let (added, removed) = (set(entry.pointer(added)?)?, set(entry.pointer(removed)?)?);
        let list = set(present.iter().find_map(|stored| stored.pointer(list))?)?;
        Some(list.is_disjoint(&removed) && added.difference(&removed).all(|item| list.contains(item)))
    };
    DELTAS
        .into_iter()
        .find_map(by_delta)
        .unwrap_or_else(|| present.contains(entry))
}

/// The parameters that stellar-core is to have now. They never hold a downgrade.
pub(super) fn due_parameters(
    wanted: &Parameters,
    header: &LedgerInfo,
    settings: SorobanSettings,
) -> (Parameters, Progress) {
    let LedgerInfo { values, supported, .. } = header;
    let newer = wanted
        .protocol_version
        .filter(|_| wanted.protocol_version > values.protocol_version);
    let other = |value: fn(&Parameters) -> Option<u32>| value(wanted).filter(|_| value(wanted) != value(values));
    let due = Parameters {
        protocol_version: newer.filter(|protocol| protocol <= supported),
        base_fee: other(|all| all.base_fee),
        base_reserve: other(|all| all.base_reserve),
        max_tx_set_size: other(|all| all.max_tx_set_size),
        soroban_settings_key: wanted
            .soroban_settings_key
            .clone()
            .filter(|_| settings == SorobanSettings::Proposed),
        time: header.time_of(wanted),
    };
    let progress = if let Some(protocol) = newer.filter(|protocol| protocol > supported) {
        Progress::Refused(format!(
            "this stellar-core supports protocol {supported}: raise spec.version to a release with protocol {protocol}"
        ))
    } else if settings == SorobanSettings::Missing && due.protocol_version.is_none() {
        let why = "the ledger has no valid settings with upgrades.sorobanSettingsKey: submit their transactions, or remove \
                   a key that has expired";
        Progress::Refused(why.to_owned())
    } else if due.is_empty() {
        Progress::Applied
    } else {
        Progress::Armed
    };
    (due, progress)
}

/// The parameters in the answer of `upgrades?mode=get`, which has other names than `mode=set`.
pub(super) fn parse_armed(answer: &str) -> Option<Parameters> {
    let answer: Value = serde_json::from_str(answer).ok()?;
    let key = [&answer["configupgradeinfo"], &answer].map(|parent| parent["configupgradesetkey"]["data"].as_str());
    Some(Parameters {
        protocol_version: number(&answer["version"]["data"]),
        base_fee: number(&answer["fee"]["data"]),
        base_reserve: number(&answer["reserve"]["data"]),
        max_tx_set_size: number(&answer["maxtxsize"]["data"]),
        soroban_settings_key: key.into_iter().flatten().next().map(str::to_owned),
        time: answer["time"].as_i64()?,
    })
}

/// The command that withdraws all votes.
pub(super) const CLEAR_COMMAND: &str = "/upgrades?mode=clear";

/// The command that replaces `armed` by `due`; `None` if stellar-core votes the same with both, or the vote ends.
pub(super) fn update_command(due: &Parameters, armed: &Parameters, header: &LedgerInfo) -> Option<String> {
    if header.seconds_left(due).is_some_and(|left| left <= LAST_SECONDS) {
        return None;
    }
    if due.is_empty() {
        return (!armed.is_empty()).then(|| CLEAR_COMMAND.to_owned());
    }
    if due.has_values_of(armed) && header.time_of(armed) == due.time {
        return None;
    }
    let time = Timestamp::from_second(due.time).ok()?.strftime("%Y-%m-%dT%H:%M:%SZ");
    let text = |value: Option<u32>| value.map(|value| value.to_string());
    let values = [
        ("protocolversion", text(due.protocol_version)),
        ("basefee", text(due.base_fee)),
        ("basereserve", text(due.base_reserve)),
        ("maxtxsetsize", text(due.max_tx_set_size)),
        (
            "configupgradesetkey",
            due.soroban_settings_key.as_deref().map(encode_query_value),
        ),
    ];
    let values = values
        .into_iter()
        .filter_map(|(name, value)| Some(format!("&{name}={}", value?)));
    Some(format!(
        "/upgrades?mode=set&upgradetime={time}{}",
        values.collect::<String>()
    ))
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::util::recorded::recorded;

    pub(crate) fn info(name: &str) -> Value {
        serde_json::from_str::<Value>(&recorded(name)).unwrap()["info"].take()
    }

    fn parameters(fields: &Value) -> Parameters {
        serde_json::from_value(fields.clone()).unwrap()
    }

    /// The ledger of `core-info-armed.json` closed at this time.
    const CLOSED: i64 = 1_798_182_779;
    const SET: &str = "/upgrades?mode=set&upgradetime=2026-12-25T07:12:59Z";

    #[test]
    fn only_what_the_ledger_lacks_is_armed() {
        let header = LedgerInfo::from_info(&info("core-info-armed.json")).unwrap();
        let later = "/upgrades?mode=set&upgradetime=2026-12-25T08:12:59Z&basefee=200";
        for (wanted, armed, expected) in [
            (json!({}), json!({}), None),
            (json!({ "baseFee": 100, "maxTxSetSize": 100 }), json!({}), None),
            (
                json!({ "protocolVersion": 27, "baseFee": 100, "baseReserve": 5 }),
                json!({}),
                Some(format!("{SET}&protocolversion=27&basereserve=5")),
            ),
            (
                json!({ "baseFee": 200 }),
                json!({ "baseFee": 200, "time": CLOSED - 60 }),
                None,
            ),
            (
                json!({ "baseFee": 200 }),
                json!({ "baseFee": 200, "time": CLOSED + 60 }),
                Some(format!("{SET}&basefee=200")),
            ),
            // It has expired.
            (
                json!({ "baseFee": 200, "time": CLOSED - 3600 }),
                json!({ "time": CLOSED - 3600 }),
                Some(format!("{SET}&basefee=200")),
            ),
            (
                json!({ "baseFee": 200, "time": CLOSED + 3600 }),
                json!({ "baseFee": 200 }),
                Some(later.to_owned()),
            ),
            (
                json!({ "baseFee": 200, "time": CLOSED + 3600 }),
                json!({ "baseFee": 200, "time": CLOSED + 3600 }),
                None,
            ),
            // It is withdrawn.
            (
                json!({}),
                json!({ "protocolVersion": 27 }),
                Some(CLEAR_COMMAND.to_owned()),
            ),
            (json!({ "protocolVersion": 28 }), json!({}), None),
        ] {
            let (due, _) = due_parameters(&parameters(&wanted), &header, SorobanSettings::InForce);
            assert_eq!(
                update_command(&due, &parameters(&armed), &header),
                expected,
                "{wanted} {armed}"
            );
        }
    }

    #[test]
    fn on_a_public_network_a_vote_has_only_its_own_time() {
        let mut info = info("core-info-armed.json");
        info["network"] = json!(Network::parse("mainnet").passphrase());
        let vote = |time: i64| json!({ "baseFee": 200, "time": time });
        let by_hand = json!({ "baseFee": 300, "time": CLOSED + 99 });
        let earlier = "/upgrades?mode=set&upgradetime=2026-12-25T07:02:59Z&basefee=200";
        for (wanted, armed, age, expected, has_expired) in [
            (vote(CLOSED - 600), json!({}), 1, Some(earlier), false),
            (vote(CLOSED - 600), vote(CLOSED - 600), 1, None, false),
            (vote(CLOSED - 600), vote(CLOSED - 5), 1, Some(earlier), false),
            // The next ledger may have dropped it.
            (vote(CLOSED - 895), json!({}), 1, None, false),
            (vote(CLOSED - 900), json!({}), 0, None, true),
            (vote(CLOSED - 900), by_hand.clone(), 1, None, true),
            (
                json!({ "baseFee": 100, "time": CLOSED - 900 }),
                by_hand.clone(),
                1,
                None,
                true,
            ),
            // The validator catches up, and its ledger is from before the vote.
            (vote(CLOSED + 60), by_hand.clone(), 3600, None, true),
            (json!({}), by_hand.clone(), 1, Some(CLEAR_COMMAND), false),
        ] {
            info["ledger"]["age"] = json!(age);
            let (header, wanted) = (LedgerInfo::from_info(&info).unwrap(), parameters(&wanted));
            let (due, _) = due_parameters(&wanted, &header, SorobanSettings::InForce);
            let command = update_command(&due, &parameters(&armed), &header);
            assert_eq!(
                (command.as_deref(), header.has_expired(&wanted)),
                (expected, has_expired),
                "{wanted:?} {armed}"
            );
        }
    }

    #[test]
    fn a_freeze_list_is_in_force_once_it_would_change_nothing() {
        let entries = |entry: Value| json!({ "ConfigSettingsEntries": [entry] }).to_string();
        let frozen = entries(json!({ "frozenLedgerKeys": { "keys": ["0a", "0b"] } }));
        let bypass = entries(json!({ "freezeBypassTxs": { "txHashes": ["0a", "0b"] } }));
        for (added, removed, expected) in [
            (&["0a"][..], &["0c"][..], SorobanSettings::InForce),
            (&["0c"], &["0c"], SorobanSettings::InForce),
            (&["0a", "0c"], &[], SorobanSettings::Proposed),
            (&[], &["0b"], SorobanSettings::Proposed),
        ] {
            let delta = json!({ "frozenLedgerKeysDelta": { "keysToFreeze": added, "keysToUnfreeze": removed } });
            assert_eq!(
                SorobanSettings::compare(&entries(delta), &frozen),
                expected,
                "{added:?} {removed:?}"
            );
            let delta = json!({ "freezeBypassTxsDelta": { "addTxs": added, "removeTxs": removed } });
            assert_eq!(
                SorobanSettings::compare(&entries(delta), &bypass),
                expected,
                "{added:?} {removed:?}"
            );
        }
    }

    #[test]
    fn a_settings_key_waits_for_its_protocol_and_its_entry() {
        let wanted = parameters(&json!({ "protocolVersion": 27, "sorobanSettingsKey": "a+/=&mode=clear" }));
        let before = LedgerInfo::from_info(&info("core-info-armed.json")).unwrap();
        let (first, progress) = due_parameters(&wanted, &before, SorobanSettings::Missing);
        assert_eq!((first.soroban_settings_key, progress), (None, Progress::Armed));
        let after = LedgerInfo::from_info(&info("core-info-protocol27.json")).unwrap();
        assert!(matches!(
            due_parameters(&wanted, &after, SorobanSettings::Missing).1,
            Progress::Refused(_)
        ));
        assert_eq!(
            due_parameters(&wanted, &after, SorobanSettings::InForce).1,
            Progress::Applied
        );
        let (second, _) = due_parameters(&wanted, &after, SorobanSettings::Proposed);
        let command = update_command(&second, &Parameters::default(), &after).unwrap();
        assert!(
            command.ends_with("Z&configupgradesetkey=a%2B%2F%3D%26mode%3Dclear"),
            "{command}"
        );
    }

    #[test]
    fn settings_are_in_force_once_the_ledger_has_each_entry() {
        let entries = |sizes: &[u32]| json!({ "ConfigSettingsEntries": sizes }).to_string();
        assert_eq!(
            SorobanSettings::compare(&entries(&[1]), &entries(&[1, 2])),
            SorobanSettings::InForce
        );
        assert_eq!(
            SorobanSettings::compare(&entries(&[1, 3]), &entries(&[1, 2])),
            SorobanSettings::Proposed
        );
        assert_eq!(
            SorobanSettings::compare("configUpgradeSet is missing or invalid", &entries(&[1])),
            SorobanSettings::Missing
        );
    }

    #[test]
    fn recorded_answers_are_read_back() {
        let exchanges: Vec<Value> = serde_json::from_str(&recorded("core-upgrades-exchanges.json")).unwrap();
        let read = |place: usize| parse_armed(exchanges[place]["body"].as_str().unwrap());
        assert_eq!(read(0), Some(Parameters::default()));
        let both = json!({ "protocolVersion": 27, "baseReserve": 5_000_000, "time": 1_798_186_380 });
        assert_eq!(read(2), Some(parameters(&both)));
        assert_eq!(read(4).unwrap().base_fee, Some(200));
        assert!((7..exchanges.len()).all(|place| read(place).is_none()));
        let key = parse_armed(&recorded("core-upgrades-get-config-armed.json")).unwrap();
        assert!(key.soroban_settings_key.unwrap().starts_with("45NamETDG+/J"));
    }

    proptest! {
        #[test]
        fn no_vote_goes_back_or_beyond_the_binary_or_before_its_time(
            wanted in 0..40_u32, ledger in 0..40_u32, supported in 0..40_u32, time in 0..99_i64, closed in 1..99_i64,
        ) {
            let info = json!({ "protocol_version": supported, "ledger": { "version": ledger, "closeTime": closed } });
            let wanted = parameters(&json!({ "protocolVersion": wanted, "time": time }));
            let (due, _) = due_parameters(&wanted, &LedgerInfo::from_info(&info).unwrap(), SorobanSettings::InForce);
            prop_assert!(due.protocol_version.is_none_or(|protocol| ledger < protocol && protocol <= supported));
            prop_assert!(due.time >= time);
        }
    }
}
