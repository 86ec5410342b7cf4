//! Tests: the runs of the container `await-ledger`, on files of their own.

use futures::FutureExt as _;
use serde_json::json;
use stellar_strkey::ed25519::PrivateKey;
use tempfile::TempDir;

use super::*;
use crate::core_config::Seed;
use crate::pod::backup::tests::main_backup;
use crate::pod::start::handover::Task;
use crate::pod_messages::start::{Role, Source, VolumeReport};

struct Pod {
    dir: TempDir,
    command: AwaitLedger,
}

impl Pod {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let command = AwaitLedger {
            step: None,
            node: NodeId::new("stellar", "a"),
            pod_uid: "pod".to_owned(),
            volume: "first".to_owned(),
            marker: dir.path().join("marker"),
            handover: dir.path().join("handover"),
            offline_info: Some(dir.path().join("info")),
            order_dir: dir.path().to_owned(),
            config: dir.path().join("stellar-core.cfg"),
            peers_as: PeersAs::Known,
            cluster_domain: "cluster.local".to_owned(),
            report: dir.path().join("report"),
            backup: None,
            keep_ledgers: None,
            listen: None,
            user_set_max_slots: false,
        };
        let pod = Self { dir, command };
        pod.render(1);
        pod
    }

    fn render(&self, seed: u8) {
        let seed = PrivateKey([seed; 32]).as_unredacted().to_string();
        let text = format!(
            "NODE_SEED=\"{}\"\n[QUORUM_SET]\nVALIDATORS=[\"own\"]\n[HISTORY]\n",
            seed.as_str()
        );
        fs::write(&self.command.config, text).unwrap();
    }

    fn holds(&self, number: u32) -> Option<Ledger> {
        let info = json!({ "info": { "ledger": { "num": number, "hash": "0".repeat(64) } } });
        fs::write(
            self.dir.path().join("info"),
            format!("a log {{line}}\n{info:#}\nanother\n"),
        )
        .unwrap();
        Some(Ledger { number, hash: 0 })
    }

    fn permit(&self, pod: &str, ledger: Option<Ledger>, role: Role) {
        let permit = StartPermit {
            pod: pod.to_owned(),
            ledger,
            claim: Some("claim".to_owned()),
            role,
            request: None,
            reached: None,
        };
        fs::write(self.dir.path().join(pod_paths::PERMIT_FILE), to_text(&permit)).unwrap();
    }

    /// The exit code of one run; `None` if it waits.
    fn run(&self) -> Option<ExitCode> {
        self.command.run_step().now_or_never().map(Result::unwrap)
    }

    fn reports(&self) -> VolumeReport {
        assert_eq!(self.run(), Some(ExitCode::from(REPORTED_EXIT_CODE)));
        from_text(&self.read("report").unwrap()).unwrap()
    }

    fn starts(&self) -> Started {
        assert_eq!(self.run(), Some(ExitCode::SUCCESS));
        from_text(&self.read("report").unwrap()).unwrap()
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.dir.path().join(name)).ok()
    }
}

#[tokio::test]
async fn a_volume_waits_once_and_its_copy_waits_again() {
    let mut pod = Pod::new();
    let ledger = pod.holds(27);
    for (addressee, of) in [("a pod from a backup", ledger), ("pod", None)] {
        pod.permit(addressee, of, Role::Start);
        assert_eq!(pod.reports().ledger, ledger);
        assert_eq!(pod.run(), None, "{addressee}");
    }
    pod.reports();
    pod.permit("pod", ledger, Role::Start);
    assert_eq!(pod.starts().ledger, ledger);

    pod.command.pod_uid = "after a power cut".to_owned();
    assert_eq!(pod.starts(), Started::default());
    pod.command.volume = "a restored claim".to_owned();
    assert_eq!(pod.reports().claim.as_deref(), Some("claim"));
}

#[tokio::test]
async fn in_two_steps_a_volume_reports_and_waits_without_a_failure() {
    let mut pod = Pod::new();
    let ledger = pod.holds(27);
    let step = |pod: &mut Pod, step| {
        pod.command.step = Some(step);
        fs::write(&pod.command.report, "").unwrap();
        (pod.run(), pod.read("report").unwrap())
    };
    let (code, report) = step(&mut pod, Step::Report);
    assert_eq!(code, Some(ExitCode::SUCCESS));
    assert_eq!(from_text::<VolumeReport>(&report).unwrap().ledger, ledger);
    assert_eq!(step(&mut pod, Step::Wait).0, None);
    pod.permit("pod", ledger, Role::Start);
    assert_eq!(pod.starts().ledger, ledger);

    pod.command.pod_uid = "after a power cut".to_owned();
    assert_eq!(step(&mut pod, Step::Report), (Some(ExitCode::SUCCESS), String::new()));
    assert_eq!(step(&mut pod, Step::Wait), (Some(ExitCode::SUCCESS), "{}".to_owned()));
}

#[tokio::test]
async fn a_volume_that_cannot_be_read_is_not_reported_as_empty() {
    let pod = Pod::new();
    fs::write(pod.dir.path().join("info"), "No DB schema version found\n").unwrap();
    assert_eq!(pod.reports().ledger, None);
}

#[tokio::test]
async fn a_follower_has_its_own_set_only_after_a_new_ledger() {
    let mut pod = Pod::new();
    let newest = Source {
        node: NodeId::new("stellar", "d"),
        key: "GNEWEST".to_owned(),
        ledger: Some(150),
        history: Some(11629),
        restored: false,
    };
    pod.permit("pod", pod.holds(1), Role::Follow(newest));
    pod.reports();
    assert_eq!(pod.starts().follows.as_deref(), Some("GNEWEST"));
    assert!(
        pod.read("stellar-core.cfg")
            .unwrap()
            .contains("VALIDATORS=[\"GNEWEST\"]")
    );
    assert_eq!(pod.read(script_files::CATCHUP_TARGET).as_deref(), Some("127/0\n"));

    pod.command.pod_uid = "the next".to_owned();
    pod.render(1);
    pod.holds(150);
    pod.reports();
    pod.holds(151);
    assert_eq!(pod.starts(), Started::default());
    assert_eq!(pod.read(script_files::CATCHUP_TARGET), None);
}

#[tokio::test]
async fn a_validator_far_behind_a_running_network_fetches_its_last_checkpoint_first() {
    for (own, reached, setting, target) in [
        (1, Some(149), "", Some("127/0\n")),
        (1, Some(110), "", Some("63/max\n")),
        (20, Some(160), "", Some("127/0\n")),
        (1, Some(149), "CATCHUP_COMPLETE=true\n", Some("127/max\n")),
        (1, Some(80), "", None),
        (140, Some(149), "", None),
        (1, None, "", None),
    ] {
        let mut pod = Pod::new();
        pod.command.step = Some(Step::Wait);
        fs::write(
            &pod.command.config,
            setting.to_owned() + &pod.read("stellar-core.cfg").unwrap(),
        )
        .unwrap();
        let permit = json!({ "pod": "pod", "ledger": pod.holds(own), "role": "start", "reached": reached });
        fs::write(pod.dir.path().join(pod_paths::PERMIT_FILE), permit.to_string()).unwrap();
        pod.starts();
        assert_eq!(
            pod.read(script_files::CATCHUP_TARGET).as_deref(),
            target,
            "{own} {reached:?}"
        );
    }
}

#[tokio::test]
async fn a_vote_is_forgotten_once_and_a_new_seed_is_told() {
    let pod = Pod::new();
    pod.permit("pod", pod.holds(27), Role::Resume);
    pod.reports();
    assert!(!pod.starts().has_new_seed);
    assert!(pod.read(pod_paths::FORGET_VOTE_CONFIG).is_some());

    pod.render(2);
    let started = pod.starts();
    assert!(started.has_new_seed);
    assert_eq!(started.earlier_keys, [Seed::from_bytes([1; 32]).unwrap().public_key()]);
    assert_eq!(pod.read(pod_paths::FORGET_VOTE_CONFIG), None);
}

#[tokio::test]
async fn a_volume_behind_its_archives_reports_them_in_spite_of_its_marker() {
    let pod = Pod::new();
    let ledger = pod.holds(63);
    assert_eq!(pod.reports().archives, None);
    pod.permit("pod", ledger, Role::Start);
    pod.starts();
    let file = pod.dir.path().join(script_files::CHECKPOINTS);
    fs::write(&file, "63\nunknown\n").unwrap();
    pod.starts();
    fs::write(&file, "63\nunknown\n127\n0\n").unwrap();
    let archives = pod.reports().archives.unwrap();
    assert_eq!((archives.checkpoint, archives.has_unread), (127, true));
}

#[tokio::test]
async fn a_restore_reaches_the_core_container_of_a_new_template_and_of_a_stored_one() {
    let (mut pod, ledger) = (Pod::new(), Ledger { number: 127, hash: 10 });
    pod.command.step = Some(Step::Wait);
    pod.permit("pod", pod.holds(1), Role::Restore(ledger));
    fs::create_dir(pod.dir.path().join("archive-excerpt")).unwrap();
    fs::write(pod.dir.path().join("archive-excerpt/end"), "127 far away").unwrap();
    pod.starts();
    assert_eq!(pod.read("restore-target").unwrap(), "127/0 000000000000000a\n");

    let found = script_files::read(&pod.command.offline_info.take().unwrap()).unwrap();
    assert_eq!(found.longest_archive.as_ref().unwrap().archive, "far away");
    assert!(matches!(pod.command.run_step().await, Err(AwaitError::NoHandover)));
    fs::write(&pod.command.handover, to_text(&found)).unwrap();
    for _ in 0..2 {
        pod.starts();
        let (target, is_external) = ("127/0".to_owned(), true);
        let tasks = [
            Task::Restore {
                target,
                ledger,
                is_external,
            },
            Task::ForgetVote,
        ];
        assert_eq!(pod.command.read_handover().unwrap().tasks, tasks);
    }
}

#[tokio::test]
async fn a_restore_goes_on_after_a_reboot_although_the_backup_has_grown() {
    let (mut pod, memory) = (Pod::new(), TempDir::new().unwrap());
    let ((backup, planned), (grown, _)) = (main_backup(119).await, main_backup(127).await);
    pod.command.check_backup_unchanged_once(&backup, planned).await.unwrap();
    pod.command.config = memory.path().join("stellar-core.cfg");
    pod.command.check_backup_unchanged_once(&grown, planned).await.unwrap();
    pod.command.pod_uid = "another".to_owned();
    pod.command
        .check_backup_unchanged_once(&grown, planned)
        .await
        .unwrap_err();
}

impl Pod {
    /// Starts a pod whose base config has the value `configured`, and returns the value that stellar-core gets.
    fn remembered_ledgers(&mut self, configured: u32, ledger: u32, role: Role) -> u32 {
        self.command.step = Some(Step::Wait);
        self.render(1);
        let config = format!(
            "MAX_SLOTS_TO_REMEMBER={configured}\n{}",
            self.read("stellar-core.cfg").unwrap()
        );
        fs::write(&self.command.config, config).unwrap();
        self.permit("pod", self.holds(ledger), role);
        self.starts();
        self.remembered_ledgers_in("stellar-core.cfg")
    }

    fn remembered_ledgers_in(&self, file: &str) -> u32 {
        let config = RenderedConfig::parse(&self.read(file).unwrap()).unwrap();
        config.remembered_ledgers().unwrap()
    }
}

#[tokio::test]
async fn a_volume_keeps_the_number_of_remembered_ledgers_that_it_began_with() {
    for (case, first_ledger, configured, is_user_supplied, expected) in [
        ("empty volume", 1, 120, false, 92),
        ("volume of an older release", 500, 120, false, 120),
        ("the user wants the old default", 1, 120, true, 120),
        ("the user's value in an older template", 1, 12, false, 12),
    ] {
        let mut pod = Pod::new();
        pod.command.user_set_max_slots = is_user_supplied;
        assert_eq!(
            pod.remembered_ledgers(configured, first_ledger, Role::Start),
            expected,
            "{case}"
        );
        assert_eq!(
            pod.remembered_ledgers(configured, 600, Role::Start),
            expected,
            "{case}: restart"
        );

        pod.command.volume = "unverified".to_owned();
        assert_eq!(
            pod.remembered_ledgers(configured, 700, Role::Resume),
            expected,
            "{case}: recovery"
        );
        assert_eq!(
            pod.remembered_ledgers_in(pod_paths::FORGET_VOTE_CONFIG),
            expected,
            "{case}"
        );
    }
}

#[tokio::test]
async fn a_volume_does_not_return_to_the_lower_default_after_the_user_has_raised_the_value() {
    let mut pod = Pod::new();
    assert_eq!(pod.remembered_ledgers(120, 1, Role::Start), 92);

    for is_user_supplied in [true, false] {
        pod.command.user_set_max_slots = is_user_supplied;
        assert_eq!(pod.remembered_ledgers(120, 600, Role::Start), 120);
    }
}

/// Treats the marker as the pods of 698e049 to adc9470 do: they save the fields that they know, if the keys have changed.
fn start_released_pod(pod: &Pod) {
    let marker: serde_json::Value = serde_json::from_str(&pod.read("marker").unwrap()).unwrap();
    let stored_keys = marker["keys"].as_array().unwrap();

    let mut keys = vec![stored_keys[0].clone()];
    keys.extend(
        stored_keys
            .iter()
            .filter(|key| **key != stored_keys[0])
            .take(2)
            .cloned(),
    );
    if keys != *stored_keys {
        let saved = json!({ "volume": marker["volume"], "claim": marker["claim"], "keys": keys });
        fs::write(&pod.command.marker, saved.to_string()).unwrap();
    }
}

#[tokio::test]
async fn a_volume_does_not_return_to_the_lower_default_after_a_rollback_of_the_operator() {
    let mut pod = Pod::new();
    assert_eq!(pod.remembered_ledgers(120, 1, Role::Start), 92);
    assert_eq!(pod.remembered_ledgers(120, 300, Role::Start), 92);

    start_released_pod(&pod);
    assert_eq!(pod.remembered_ledgers(120, 600, Role::Start), 120);
}

#[tokio::test]
async fn the_repeated_key_of_a_new_volume_is_reported_once_after_a_change_of_seed() {
    let mut pod = Pod::new();
    pod.remembered_ledgers(120, 1, Role::Start);

    pod.render(2);
    let started = pod.starts();
    assert!(started.has_new_seed);
    assert_eq!(started.earlier_keys.len(), 1);
}

/// Models stellar-core's saved votes. Returns `true` if a source that halted at ledger `newest` restores its votes for
/// the last `gap` ledgers and for the ledger in progress.
fn restores_votes(written_with: u32, read_with: u32, newest: u32, gap: u32) -> bool {
    let records: std::collections::BTreeMap<u32, u32> = (2..=newest + 1)
        .map(|ledger| (ledger % (written_with + 1), ledger))
        .collect();
    (newest - gap + 1..=newest + 1).all(|ledger| records.range(..=read_with).any(|(_, saved)| *saved == ledger))
}

/// Released followers (adc9470) fetch no checkpoint unless they are over 90 ledgers behind.
#[tokio::test]
async fn a_new_source_can_serve_a_released_follower_that_is_80_or_90_ledgers_behind() {
    let count_stalls = |written_with, read_with, gap| {
        (200..321)
            .filter(|newest| !restores_votes(written_with, read_with, *newest, gap))
            .count()
    };

    let mut on_new_volume = Pod::new();
    let new_value = on_new_volume.remembered_ledgers(120, 1, Role::Start);
    for (mut source, written_with) in [(on_new_volume, new_value), (Pod::new(), 120)] {
        source.command.volume = "unverified".to_owned();
        let read_with = source.remembered_ledgers(120, 200, Role::Start);
        assert_eq!([80, 90].map(|gap| count_stalls(written_with, read_with, gap)), [0, 0]);
    }

    assert_eq!(
        count_stalls(120, 92, 80),
        108,
        "lowering the value for an existing volume"
    );
    assert_eq!(
        count_stalls(64, 64, 80),
        121,
        "the value that would suit accelerated time"
    );
}
