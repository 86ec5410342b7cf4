//! Decides which network upgrades stellar-core should be *armed* with, that is, told to vote for. No I/O happens here.
//!
//! Three sets of [`Parameters`] are involved. The *desired* parameters come from the operator. The *due* parameters are
//! those of them that the ledger still lacks and that can be voted on. The *armed* parameters are what stellar-core has
//! now.
//!
//! stellar-core forgets a value once the ledger has it, and forgets the whole vote 15 minutes after its scheduled time
//! (`Upgrades.cpp`, `CommandHandler::upgrades`). On a private network, the vote is renewed until it succeeds. On a
//! public network, the validators' operators have agreed on the time, so the vote is allowed to expire.

mod soroban_settings;

use jiff::Timestamp;
use serde_json::Value;

use super::stellar_core::as_u32;
use crate::crd::Network;
use crate::crd::upgrades::expiry;
use crate::pod_messages::upgrade::{Parameters, Progress};
use crate::util::http::client::encode_query_value;

pub(super) use soroban_settings::SorobanSettings;

/// Before this protocol, a Soroban settings key makes the whole `upgrades` command fail.
const FIRST_SOROBAN_PROTOCOL: u32 = 20;

/// A vote is not armed this close to its expiry, because stellar-core may have dropped it already: `/info` is slightly
/// outdated, and a ledger's close time can be 60 s ahead of the local clock (`Herder::MAX_TIME_SLIP_SECONDS`).
const EXPIRY_MARGIN_SECONDS: i64 = 75;

/// The parts of stellar-core's `/info` that matter for upgrades.
#[derive(Clone, Debug)]
pub(super) struct LedgerInfo {
    /// The last ledger's values. `time` is its close time, which stellar-core uses instead of its clock to schedule
    /// votes.
    values: Parameters,
    /// The newest protocol that this stellar-core supports.
    max_protocol: u32,
    network: Network,
    /// Seconds since the ledger closed. This is large while the validator is catching up.
    age: i64,
}

impl LedgerInfo {
    /// Returns `None` if `info` is incomplete or describes the genesis ledger, which has no real close time.
    pub(super) fn from_info(info: &Value) -> Option<Self> {
        let ledger = &info["ledger"];
        Some(Self {
            values: Parameters {
                protocol_version: Some(as_u32(&ledger["version"])?),
                base_fee: as_u32(&ledger["baseFee"]),
                base_reserve: as_u32(&ledger["baseReserve"]),
                max_tx_set_size: as_u32(&ledger["maxTxSetSize"]),
                soroban_settings_key: None,
                time: ledger["closeTime"].as_i64().filter(|time| *time > 0)?,
            },
            max_protocol: as_u32(&info["protocol_version"])?,
            network: Network::parse(info["network"].as_str().unwrap_or_default()),
            age: as_u32(&ledger["age"]).map_or(0, i64::from),
        })
    }

    /// Returns the seconds until `vote` expires, or `None` if it never does.
    fn seconds_left(&self, vote: &Parameters) -> Option<i64> {
        // Blank parameters are a request to withdraw all votes, which is always valid.
        if *vote == Parameters::default() {
            return None;
        }

        let expires_at = expiry(vote.time, &self.network)?;
        let now = self.values.time.saturating_add(self.age);
        Some(expires_at.saturating_sub(now))
    }

    pub(super) fn has_expired(&self, vote: &Parameters) -> bool {
        self.seconds_left(vote).is_some_and(|left| left <= 0)
    }

    /// Returns the time to arm `vote` with. On a private network, the last ledger's close time replaces an earlier
    /// time, which renews the vote.
    fn effective_time(&self, vote: &Parameters) -> i64 {
        if self.network.is_private() {
            vote.time.max(self.values.time)
        } else {
            vote.time
        }
    }

    pub(super) fn has_soroban(&self) -> bool {
        self.values.protocol_version >= Some(FIRST_SOROBAN_PROTOCOL)
    }
}

/// Returns the parameters to arm now, and the progress to report. The parameters never downgrade the protocol.
///
/// `settings` is the state of the desired Soroban settings, which must be uploaded (`Proposed`) before a vote.
pub(super) fn due_parameters(
    desired: &Parameters,
    ledger_info: &LedgerInfo,
    settings: SorobanSettings,
) -> (Parameters, Progress) {
    let current = &ledger_info.values;
    let supported = ledger_info.max_protocol;
    let newer_protocol = desired
        .protocol_version
        .filter(|protocol| Some(*protocol) > current.protocol_version);

    let due = Parameters {
        protocol_version: newer_protocol.filter(|protocol| *protocol <= supported),
        base_fee: if_different(desired.base_fee, current.base_fee),
        base_reserve: if_different(desired.base_reserve, current.base_reserve),
        max_tx_set_size: if_different(desired.max_tx_set_size, current.max_tx_set_size),
        soroban_settings_key: match settings {
            SorobanSettings::Proposed => desired.soroban_settings_key.clone(),
            SorobanSettings::InForce | SorobanSettings::Missing => None,
        },
        time: ledger_info.effective_time(desired),
    };

    // Missing settings are not an error while a protocol upgrade is due, because they may need the new protocol.
    let lacks_settings = settings == SorobanSettings::Missing && due.protocol_version.is_none();
    let progress = if let Some(protocol) = newer_protocol
        && protocol > supported
    {
        Progress::Refused(format!(
            "this stellar-core supports protocol {supported}: raise spec.version to a release with protocol {protocol}"
        ))
    } else if lacks_settings {
        let message = "the ledger has no valid Soroban settings under upgrades.sorobanSettingsKey: upload the \
                       settings by submitting the transactions that `stellar-core get-settings-upgrade-txs` prints, \
                       or remove that field if the upgrade is no longer needed";
        Progress::Refused(message.to_owned())
    } else if due.is_empty() {
        Progress::Applied
    } else {
        Progress::Armed
    };

    (due, progress)
}

fn if_different(desired: Option<u32>, current: Option<u32>) -> Option<u32> {
    if desired == current { None } else { desired }
}

/// Parses the response to `upgrades?mode=get`. Its field names differ from the parameter names of `mode=set`.
pub(super) fn parse_armed(body: &str) -> Option<Parameters> {
    let response: Value = serde_json::from_str(body).ok()?;
    let nested_key = response["configupgradeinfo"]["configupgradesetkey"]["data"].as_str();
    let top_level_key = response["configupgradesetkey"]["data"].as_str();

    Some(Parameters {
        protocol_version: as_u32(&response["version"]["data"]),
        base_fee: as_u32(&response["fee"]["data"]),
        base_reserve: as_u32(&response["reserve"]["data"]),
        max_tx_set_size: as_u32(&response["maxtxsize"]["data"]),
        soroban_settings_key: nested_key.or(top_level_key).map(str::to_owned),
        time: response["time"].as_i64()?,
    })
}

/// The command that withdraws all votes.
pub(super) const CLEAR_COMMAND: &str = "/upgrades?mode=clear";

/// Returns the command that replaces `armed` with `due`, or `None` if they are equivalent or the vote is about to
/// expire.
pub(super) fn update_command(due: &Parameters, armed: &Parameters, ledger_info: &LedgerInfo) -> Option<String> {
    let seconds_left = ledger_info.seconds_left(due);
    if seconds_left.is_some_and(|left| left <= EXPIRY_MARGIN_SECONDS) {
        return None;
    }

    if due.is_empty() && armed.is_empty() {
        return None;
    }
    if due.is_empty() {
        return Some(CLEAR_COMMAND.to_owned());
    }

    // On a private network, `due.time` advances with every ledger. Advance the armed time in the same way before
    // comparing, or the same vote would be armed again after every ledger.
    let is_already_armed = due.has_values_of(armed) && ledger_info.effective_time(armed) == due.time;
    if is_already_armed {
        return None;
    }
    set_command(due)
}

/// Returns the command that arms `parameters`, or `None` if their time is out of range.
fn set_command(parameters: &Parameters) -> Option<String> {
    let time = Timestamp::from_second(parameters.time)
        .ok()?
        .strftime("%Y-%m-%dT%H:%M:%SZ");
    let mut command = format!("/upgrades?mode=set&upgradetime={time}");

    for (name, value) in [
        ("protocolversion", parameters.protocol_version),
        ("basefee", parameters.base_fee),
        ("basereserve", parameters.base_reserve),
        ("maxtxsetsize", parameters.max_tx_set_size),
    ] {
        if let Some(value) = value {
            command.push_str(&format!("&{name}={value}"));
        }
    }
    if let Some(key) = &parameters.soroban_settings_key {
        command.push_str(&format!("&configupgradesetkey={}", encode_query_value(key)));
    }

    Some(command)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::pod::health::fixtures::{recorded_info, recorded_json};
    use crate::util::recorded::recorded;

    fn parameters(fields: &Value) -> Parameters {
        serde_json::from_value(fields.clone()).unwrap()
    }

    /// A vote for a base fee of 200 at `time`. The recorded ledger has a base fee of 100.
    fn fee_at(time: i64) -> Value {
        json!({ "baseFee": 200, "time": time })
    }

    /// Returns the command that the sidecar sends when the operator requests `desired` and stellar-core has `armed`.
    fn command_for(desired: &Value, armed: &Value, ledger_info: &LedgerInfo) -> Option<String> {
        let (due, _) = due_parameters(&parameters(desired), ledger_info, SorobanSettings::InForce);
        update_command(&due, &parameters(armed), ledger_info)
    }

    /// The ledger of `core-info-armed.json` closed at this time.
    const CLOSED: i64 = 1_798_182_779;

    #[test]
    fn private_network_arms_only_values_that_the_ledger_lacks() {
        let ledger_info = LedgerInfo::from_info(&recorded_info("core-info-armed.json")).unwrap();
        let none = json!({});
        let fee = json!({ "baseFee": 200 });
        let in_force = json!({ "baseFee": 100, "maxTxSetSize": 100 });
        let partly_new = json!({ "protocolVersion": 27, "baseFee": 100, "baseReserve": 5 });
        let protocol = |version: u32| json!({ "protocolVersion": version });
        let expired = json!({ "time": CLOSED - 3600 });
        let in_an_hour = fee_at(CLOSED + 3600);

        let set_new = "/upgrades?mode=set&upgradetime=2026-12-25T07:12:59Z&protocolversion=27&basereserve=5";
        let set_now = "/upgrades?mode=set&upgradetime=2026-12-25T07:12:59Z&basefee=200";
        let set_later = "/upgrades?mode=set&upgradetime=2026-12-25T08:12:59Z&basefee=200";

        for (case, desired, armed, expected) in [
            ("nothing requested", &none, &none, None),
            ("already in force", &in_force, &none, None),
            ("some values are new", &partly_new, &none, Some(set_new)),
            ("already armed", &fee, &fee_at(CLOSED - 60), None),
            ("armed too late", &fee, &fee_at(CLOSED + 60), Some(set_now)),
            ("vote expired", &fee_at(CLOSED - 3600), &expired, Some(set_now)),
            ("armed too early", &in_an_hour, &fee, Some(set_later)),
            ("armed for the requested time", &in_an_hour, &in_an_hour, None),
            ("request withdrawn", &none, &protocol(27), Some(CLEAR_COMMAND)),
            ("unsupported protocol", &protocol(28), &none, None),
        ] {
            assert_eq!(command_for(desired, armed, &ledger_info).as_deref(), expected, "{case}");
        }
    }

    #[test]
    fn public_network_vote_keeps_its_time_and_expires_after_15_minutes() {
        let mut info = recorded_info("core-info-armed.json");
        info["network"] = json!(Network::parse("mainnet").passphrase());
        let none = json!({});
        let open = fee_at(CLOSED - 600);
        let expired = fee_at(CLOSED - 900);
        let in_force = json!({ "baseFee": 100, "time": CLOSED - 900 });
        let manual = json!({ "baseFee": 300, "time": CLOSED + 99 });
        let set = Some("/upgrades?mode=set&upgradetime=2026-12-25T07:02:59Z&basefee=200");

        for (case, desired, armed, ledger_age, command, has_expired) in [
            ("not armed yet", &open, &none, 1, set, false),
            ("already armed", &open, &open, 1, None, false),
            ("armed for another time", &open, &fee_at(CLOSED - 5), 1, set, false),
            ("about to expire", &fee_at(CLOSED - 895), &none, 1, None, false),
            ("just expired", &expired, &none, 0, None, true),
            ("expired, manual vote stays", &expired, &manual, 1, None, true),
            ("in force, manual vote stays", &in_force, &manual, 1, None, true),
            ("still catching up", &fee_at(CLOSED + 60), &manual, 3600, None, true),
            ("request withdrawn", &none, &manual, 1, Some(CLEAR_COMMAND), false),
        ] {
            info["ledger"]["age"] = json!(ledger_age);
            let ledger_info = LedgerInfo::from_info(&info).unwrap();

            assert_eq!(command_for(desired, armed, &ledger_info).as_deref(), command, "{case}");
            assert_eq!(ledger_info.has_expired(&parameters(desired)), has_expired, "{case}");
        }
    }

    #[test]
    fn freeze_list_delta_is_in_force_once_it_would_change_nothing() {
        let entries = |entry: Value| json!({ "ConfigSettingsEntries": [entry] }).to_string();
        let frozen = entries(json!({ "frozenLedgerKeys": { "keys": ["0a", "0b"] } }));
        let bypass = entries(json!({ "freezeBypassTxs": { "txHashes": ["0a", "0b"] } }));

        for (case, added, removed, expected) in [
            ("already applied", &["0a"][..], &["0c"][..], SorobanSettings::InForce),
            ("adds and removes one key", &["0c"], &["0c"], SorobanSettings::InForce),
            ("adds a new key", &["0a", "0c"], &[], SorobanSettings::Proposed),
            ("removes a listed key", &[], &["0b"], SorobanSettings::Proposed),
        ] {
            let delta = json!({ "frozenLedgerKeysDelta": { "keysToFreeze": added, "keysToUnfreeze": removed } });
            assert_eq!(SorobanSettings::compare(&entries(delta), &frozen), expected, "{case}");

            let delta = json!({ "freezeBypassTxsDelta": { "addTxs": added, "removeTxs": removed } });
            assert_eq!(SorobanSettings::compare(&entries(delta), &bypass), expected, "{case}");
        }
    }

    #[test]
    fn soroban_key_is_armed_only_after_protocol_upgrade_and_upload() {
        let desired = parameters(&json!({ "protocolVersion": 27, "sorobanSettingsKey": "a+/=&mode=clear" }));
        let before_upgrade = LedgerInfo::from_info(&recorded_info("core-info-armed.json")).unwrap();
        let after_upgrade = LedgerInfo::from_info(&recorded_info("core-info-protocol27.json")).unwrap();

        let (due, progress) = due_parameters(&desired, &before_upgrade, SorobanSettings::Missing);
        assert_eq!((due.soroban_settings_key, progress), (None, Progress::Armed));

        let (_, progress) = due_parameters(&desired, &after_upgrade, SorobanSettings::Missing);
        assert!(matches!(progress, Progress::Refused(_)), "{progress:?}");

        let (due, _) = due_parameters(&desired, &after_upgrade, SorobanSettings::Proposed);
        let command = update_command(&due, &Parameters::default(), &after_upgrade).unwrap();
        let escaped_key = "Z&configupgradesetkey=a%2B%2F%3D%26mode%3Dclear";
        assert!(command.ends_with(escaped_key), "{command}");

        let (_, progress) = due_parameters(&desired, &after_upgrade, SorobanSettings::InForce);
        assert_eq!(progress, Progress::Applied);
    }

    #[test]
    fn soroban_settings_are_in_force_once_the_ledger_has_each_entry() {
        let entries = |sizes: &[u32]| json!({ "ConfigSettingsEntries": sizes }).to_string();
        let not_uploaded = "configUpgradeSet is missing or invalid".to_owned();

        for (proposed, current, expected) in [
            (entries(&[1]), entries(&[1, 2]), SorobanSettings::InForce),
            (entries(&[1, 3]), entries(&[1, 2]), SorobanSettings::Proposed),
            (not_uploaded, entries(&[1]), SorobanSettings::Missing),
        ] {
            assert_eq!(SorobanSettings::compare(&proposed, &current), expected, "{proposed}");
        }
    }

    #[test]
    fn parse_armed_reads_recorded_responses_and_rejects_errors() {
        let recording = recorded_json("core-upgrades-exchanges.json");
        let exchanges = recording.as_array().unwrap();
        let parse = |index: usize| parse_armed(exchanges[index]["body"].as_str().unwrap());

        assert_eq!(parse(0), Some(Parameters::default()));
        let two_values = json!({ "protocolVersion": 27, "baseReserve": 5_000_000, "time": 1_798_186_380 });
        assert_eq!(parse(2), Some(parameters(&two_values)));
        assert_eq!(parse(4).unwrap().base_fee, Some(200));
        for index in 7..exchanges.len() {
            assert_eq!(parse(index), None, "response {index} describes no vote");
        }

        let with_key = parse_armed(&recorded("core-upgrades-get-config-armed.json")).unwrap();
        assert!(with_key.soroban_settings_key.unwrap().starts_with("45NamETDG+/J"));
    }

    proptest! {
        #[test]
        fn vote_is_never_a_downgrade_unsupported_or_early(
            desired in 0..40_u32, ledger in 0..40_u32, supported in 0..40_u32, time in 0..99_i64, closed in 1..99_i64,
        ) {
            let info = json!({ "protocol_version": supported, "ledger": { "version": ledger, "closeTime": closed } });
            let desired = parameters(&json!({ "protocolVersion": desired, "time": time }));

            let (due, _) = due_parameters(&desired, &LedgerInfo::from_info(&info).unwrap(), SorobanSettings::InForce);

            prop_assert!(due.protocol_version.is_none_or(|protocol| ledger < protocol && protocol <= supported));
            prop_assert!(due.time >= time);
        }
    }
}
