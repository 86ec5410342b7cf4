//! Tests: the script of `new-hist`, run in a shell with a fake stellar-core.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{FIRST_STATE, STATE, shell_words};
use crate::controller::resources::{BuildSettings, build};
use crate::core_config::pod_paths;
use crate::crd::StellarNode;
use crate::labels;

/// Records its arguments. With `$EXIT` 0 it initialises the archive on the volume; otherwise it prints `$SAYS`.
const STELLAR_CORE: &str = "#!/bin/sh\n\
    echo \"$*\" >> calls\n\
    if test \"$EXIT\" != 0; then echo half > history/.well-known/stellar-history.json; echo \"$SAYS\"; exit \"$EXIT\"; fi\n\
    mkdir -p history/.well-known && echo state > history/.well-known/stellar-history.json\n";

/// A `get` that fails for each file that a line of `failing` names; with `once` only once.
const FETCH: &str = "#!/bin/sh\n\
    if test -e failing && echo \"$1\" | grep -qf failing; then test -e once && rm failing; exit 22; fi\n\
    cp \"$1\" \"$2\"\n";
const STORE: &str = "#!/bin/sh\nmkdir -p \"${2%/*}\" && cp \"$1\" \"$2\"\n";
const PUBLISHED: &str = r#"{"currentLedger": 6399}"#;

const KEY: &str = "GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y";

struct Volume {
    directory: TempDir,
    command: Vec<String>,
}

impl Volume {
    fn new(config: &Value) -> Self {
        let directory = TempDir::new().unwrap();
        for part in ["bin", "data", "config", "tmp"] {
            fs::create_dir(directory.path().join(part)).unwrap();
        }
        for (name, script) in [
            ("stellar-core", STELLAR_CORE),
            ("fetch", FETCH),
            ("store", STORE),
            ("sleep", "#!/bin/sh\n"),
        ] {
            let program = directory.path().join("bin").join(name);
            fs::write(&program, script).unwrap();
            fs::set_permissions(program, fs::Permissions::from_mode(0o755)).unwrap();
        }
        Self::in_directory(directory, config)
    }

    /// The same volume with a pod of these settings.
    fn in_directory(directory: TempDir, config: &Value) -> Self {
        let words = container(config).unwrap()["command"].clone();
        let words: Vec<String> = serde_json::from_value(words).unwrap();
        // The scratch file first: the directory itself is below /tmp.
        let mounts = ["/tmp/new-hist", pod_paths::DATA_DIR, pod_paths::CONFIG_DIR];
        let moved = |word: String| {
            let of = |mount: &str| format!("{}{mount}", directory.path().display());
            mounts.iter().fold(word, |word, mount| word.replace(mount, &of(mount)))
        };
        let command = words.into_iter().map(moved).collect();
        Self { directory, command }
    }

    /// Runs the container as a kubelet does, and returns whether it succeeded.
    fn start(&self, exit: u8, says: &str) -> bool {
        let path = format!("{}:/usr/bin:/bin", self.directory.path().join("bin").display());
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).current_dir(self.path(""));
        command
            .env_clear()
            .env("PATH", path)
            .env("EXIT", exit.to_string())
            .env("SAYS", says);
        command.output().unwrap().status.success()
    }

    fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join("data").join(file)
    }

    fn write(&self, file: &str, text: &str) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        fs::write(self.path(file), text).unwrap();
    }

    fn state(&self) -> String {
        fs::read_to_string(self.path("history/.well-known/stellar-history.json")).unwrap_or_default()
    }

    fn calls(&self) -> Vec<String> {
        let calls = fs::read_to_string(self.path("calls")).unwrap_or_default();
        calls.lines().map(str::to_owned).collect()
    }
}

/// The container in the StatefulSet of a validator on a private network with these settings.
#[allow(clippy::unwrap_in_result, reason = "absent is an answer, a broken fixture is not")]
fn container(config: &Value) -> Option<Value> {
    let mut node = json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND,
        "metadata": { "name": "validator-1", "namespace": "stellar", "uid": "1" },
        "spec": {
            "nodeType": "Validator", "network": "Private ; 2026", "version": "26.0.1",
            "validatorConfig": {
                "seedSecretRef": "seed",
                "quorumSet": format!("UNSAFE_QUORUM=true\n[QUORUM_SET]\nVALIDATORS=[\"{KEY}\"]\n"),
            },
        },
    });
    json_patch::merge(&mut node["spec"]["validatorConfig"], config);
    let node: StellarNode = serde_json::from_value(node).unwrap();
    let settings = BuildSettings {
        operator_image: "stellar-operator:1".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        pod_security: Default::default(),
    };
    let set = build(&node, &settings).unwrap().stateful_set;
    let containers = set["spec"]["template"]["spec"]["initContainers"]
        .as_array()
        .unwrap()
        .clone();
    containers
        .into_iter()
        .find(|one| one["name"] == labels::NEW_HIST_CONTAINER)
}

fn elsewhere() -> Value {
    json!({ "coreConfig": "[HISTORY.far]\nget=\"fetch history/{0} {1}\"\nput=\"store {0} history/{1}\"\n" })
}

#[test]
fn the_archive_on_the_volume_is_initialised_once() {
    let volume = Volume::new(&json!({}));
    assert!(volume.start(0, "") && volume.start(0, ""));
    let config = volume.directory.path().join("config/stellar-core.cfg");
    assert_eq!(
        volume.calls(),
        [format!("new-hist volume --conf {} --console", config.display())]
    );
    assert_eq!(volume.state(), "state\n");
}

#[test]
fn an_unfinished_archive_is_initialised_again() {
    let volume = Volume::new(&json!({}));
    fs::create_dir_all(volume.path("history/.well-known")).unwrap();
    assert!(!volume.start(1, "") && !volume.start(1, ""), "it says that it failed");
    assert_eq!(volume.state(), "half\n");
    assert!(volume.start(0, "") && volume.start(0, ""));
    assert_eq!((volume.calls().len(), volume.state().as_str()), (3, "state\n"));
}

#[test]
fn an_archive_without_a_state_gets_one_and_keeps_it() {
    let volume = Volume::new(&json!({}));
    assert!(volume.start(0, ""));
    fs::remove_dir_all(volume.path("history")).unwrap();
    assert!(volume.start(0, ""));
    assert_eq!((volume.calls().len(), volume.state().as_str()), (2, "state\n"));

    let adopted = Volume::new(&json!({}));
    fs::create_dir_all(adopted.path("history/.well-known")).unwrap();
    fs::write(adopted.path("history/.well-known/stellar-history.json"), "theirs").unwrap();
    assert!(adopted.start(0, ""));
    assert_eq!((adopted.calls().len(), adopted.state().as_str()), (0, "theirs"));
}

#[test]
fn an_archive_elsewhere_is_initialised_once() {
    let fresh = Volume::new(&elsewhere());
    assert!(fresh.start(0, "") && fresh.start(0, ""));
    assert_eq!(fresh.calls().len(), 1);
    assert!(
        fresh.calls()[0].starts_with("new-hist far --conf "),
        "{:?}",
        fresh.calls()
    );

    let interrupted = Volume::new(&elsewhere());
    assert!(!interrupted.start(1, "access denied"));
    interrupted.write(&format!("history/{FIRST_STATE}"), PUBLISHED);
    assert!(interrupted.start(0, ""));
    assert_eq!(interrupted.calls().len(), 2);
}

#[test]
fn no_failed_download_resets_an_existing_archive() {
    for (failing, once, starts) in [
        (None, false, true),
        (Some("."), true, true),
        (Some("."), false, false),
        (Some("stellar-history"), false, false),
    ] {
        let volume = Volume::new(&elsewhere());
        for file in [STATE, FIRST_STATE] {
            volume.write(&format!("history/{file}"), PUBLISHED);
        }
        failing.inspect(|files| volume.write("failing", files));
        if once {
            volume.write("once", "");
        }
        assert_eq!(volume.start(0, ""), starts, "{failing:?} {once}");
        assert_eq!((volume.calls().len(), volume.state().as_str()), (0, PUBLISHED));
    }
    let commands = json!({ "get": "fetch typo/{0} {1}", "put": "store {0} history/{1}" });
    let typo = Volume::new(&json!({ "history": { "publish": "Commands", "commands": commands } }));
    typo.write(&format!("history/{STATE}"), PUBLISHED);
    assert!(!typo.start(0, ""));
    assert_eq!(typo.state(), PUBLISHED);
}

#[test]
fn the_marker_of_an_earlier_release_still_counts() {
    let volume = Volume::new(&elsewhere());
    volume.write(".history-created-5a7b69f731", "");
    volume.write("failing", ".");
    assert!(volume.start(0, "") && volume.calls().is_empty());
}

#[test]
fn an_archive_that_moves_is_initialised_in_its_new_place() {
    let by_commands = |place: &str| {
        let commands =
            json!({ "get": format!("fetch {place}/{{0}} {{1}}"), "put": format!("store {{0}} {place}/{{1}}") });
        json!({ "history": { "publish": "Commands", "commands": commands } })
    };
    let in_core_config = |place: &str| {
        let text = format!("[HISTORY.far]\nget=\"fetch {place}/{{0}} {{1}}\"\nput=\"store {{0}} {place}/{{1}}\"\n");
        json!({ "coreConfig": text })
    };
    for settings in [by_commands as fn(&str) -> Value, in_core_config] {
        let before = Volume::new(&settings("one"));
        assert!(before.start(0, ""));
        let moved = Volume::in_directory(before.directory, &settings("two"));
        assert!(moved.start(0, "") && moved.start(0, ""));
        assert_eq!(moved.calls().len(), 2);
    }
}

#[test]
fn only_publishers_have_the_container_and_only_commands_get_credentials() {
    let read = json!({ "enableHistoryArchive": true, "historyArchiveUrls": ["https://history.example"] });
    assert_eq!(container(&read), None);
    let commands = json!({ "history": {
        "publish": "Commands", "credentialsSecretRef": "bucket",
        "commands": { "get": "aws s3 cp s3://b/{0} {1}", "put": "aws s3 cp {0} s3://b/{1}" },
    } });
    let found = container(&commands).unwrap();
    assert_eq!(found["envFrom"], json!([{ "secretRef": { "name": "bucket" } }]));
    assert!(
        found["command"][2].as_str().unwrap().contains("new-hist 'commands'"),
        "{found}"
    );
    assert_eq!(container(&json!({})).unwrap()["envFrom"], Value::Null);
}

#[test]
fn a_command_gets_the_words_that_stellar_core_would_give_it() {
    let words = shell_words("printf  %s| it's; $(HOME) $$ `id` a/{0}.{1} {{0}} *");
    assert!(
        !words.contains("$(") && !words.contains("$$"),
        "the kubelet expands {words}"
    );
    let output = Command::new("sh")
        .args(["-c", &words, "sh", "one", "two"])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        "it's;|$(HOME)|$$|`id`|a/one.two|{0}|*|"
    );
}
