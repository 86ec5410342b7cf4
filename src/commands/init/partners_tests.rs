//! Tests how parties share a private network: `--home-domain`, `--join`, `--trust` and `--distrust`.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::check_partner_files;
use super::directory::Directory;
use super::fixtures::{on_one_line, run_init};
use crate::commands::check::{Report, check};
use crate::core_config::{QuorumSet, Seed};

/// The directories of several parties. The party `a` has the directory `a` and the domain `a.example`.
struct Parties(TempDir);

impl Parties {
    fn none() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// `a` has four validators, and is ready for partners.
    fn one() -> Self {
        let parties = Self::none();
        parties.init("a --home-domain a.example");
        parties
    }

    /// `b` has joined with two validators, and `a` trusts it.
    fn two() -> Self {
        let parties = Self::one();
        parties.init("b --join a/stellar.toml --home-domain b.example --validators 2");
        parties.init("a --trust b/stellar.toml");
        parties
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `init` with the words of `line`, whose paths are relative to the parties' directories.
    fn try_init(&self, line: &str) -> anyhow::Result<String> {
        let (directory, flags) = line.split_once(' ').unwrap_or((line, ""));
        let flags = flags.split_whitespace().map(|word| match word.strip_suffix("toml") {
            Some(_) => self.path(word).display().to_string(),
            None => word.to_owned(),
        });
        let flags: Vec<String> = flags.collect();
        run_init(
            &self.path(directory),
            &flags.iter().map(String::as_str).collect::<Vec<_>>(),
        )
    }

    /// Returns the output on one line.
    #[track_caller]
    fn init(&self, line: &str) -> String {
        on_one_line(&self.try_init(line).unwrap())
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, expected: &str) {
        let before = self.all_files();

        let error = format!("{:#}", self.try_init(line).expect_err(expected));

        assert!(error.contains(expected), "{line}: {error}");
        assert_eq!(self.all_files(), before, "{line}");
    }

    fn all_files(&self) -> Vec<(PathBuf, Option<Vec<u8>>)> {
        let entries = walkdir::WalkDir::new(self.0.path()).sort_by_file_name().into_iter();
        let paths = entries.map(|entry| entry.unwrap().into_path());
        paths.map(|path| (path.clone(), fs::read(path).ok())).collect()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
    }

    #[track_caller]
    fn replace(&self, file: &str, from: &str, to: &str) {
        assert!(self.read(file).contains(from), "{file} lacks {from}");
        self.write(file, &self.read(file).replace(from, to));
    }

    /// Adds a line to the `validatorConfig` of all of the party's validators.
    fn configure(&self, party: &str, line: &str) {
        let next = "    helperResources:\n";
        self.replace(
            &format!("{party}/every-validator.yaml"),
            next,
            &format!("    {line}\n{next}"),
        );
    }

    fn suspend(&self, party: &str, number: u8) {
        let target = format!("{{ kind: StellarNode, name: validator-{number} }}");
        let patch = "'[{ op: add, path: /spec/suspended, value: true }]'";
        let patches = format!("patches:\n  - {{ target: {target}, patch: {patch} }}\n");
        self.replace(&format!("{party}/kustomization.yaml"), "patches:\n", &patches);
    }

    /// Returns what `check` says of the party's `stellar.toml`, given its validators and their Services.
    fn check_stellar_toml(&self, party: &str) -> Report {
        let files = [
            (
                "validators",
                self.validators(party).iter().map(Value::to_string).collect(),
            ),
            ("services", self.read(&format!("{party}/partners/services.yaml"))),
            ("stellar.toml", self.read(&format!("{party}/stellar.toml"))),
        ];
        check(&files.map(|(name, text)| (name.to_owned(), text)))
            .0
            .pop()
            .unwrap()
    }

    fn validators(&self, party: &str) -> Vec<Value> {
        Directory::open(&self.path(party)).patched_validators(None).unwrap()
    }

    /// Returns the `validatorConfig` of the party's first validator.
    fn config(&self, party: &str) -> Value {
        self.validators(party)[0]["spec"]["validatorConfig"].clone()
    }

    fn set(&self, party: &str) -> QuorumSet {
        QuorumSet::from_explicit_text(self.config(party)["quorumSet"].as_str().unwrap(), None).unwrap()
    }

    fn key(&self, party: &str, index: usize) -> String {
        let key = &self.validators(party)[index]["metadata"]["annotations"]["stellar.org/public-key"];
        key.as_str().unwrap().to_owned()
    }

    /// Checks the validators of `parties`, and then the `stellar.toml` of the first.
    fn check(&self, parties: &[&str]) -> Vec<Report> {
        let mut files = Vec::new();
        for party in parties {
            let mut validators = self.validators(party);
            for validator in &mut validators {
                validator["metadata"]["namespace"] = json!(party);
            }
            files.push(((*party).to_owned(), validators.iter().map(Value::to_string).collect()));
        }
        files.push((
            "stellar.toml".to_owned(),
            self.read(&format!("{}/stellar.toml", parties[0])),
        ));
        check(&files).0
    }

    #[track_caller]
    fn assert_pass_check(&self, parties: &[&str]) {
        for report in self.check(parties) {
            assert!(report.errors.is_empty() && report.warnings.is_empty(), "{report:?}");
        }
        for party in parties {
            let verdict = check_partner_files(&self.path(party));
            assert!(verdict.passes() && verdict.warnings.is_empty(), "{party}: {verdict:?}");
        }
    }
}

#[test]
fn sharing_changes_no_validator_and_can_be_repeated() {
    let parties = Parties::none();
    parties.init("a --name x");
    let validators = parties.validators("a");

    let output = parties.init("a --home-domain a.example");

    assert_eq!(parties.validators("a"), validators);
    for part in [
        "source-ranges.yaml",
        "x-validator-4-partners core-4.a.example:11625",
        "--name x",
        "--join",
    ] {
        assert!(output.contains(part), "{part}: {output}");
    }
    assert!(
        parties
            .read("a/stellar.toml")
            .contains("http://core-4.a.example:11629/")
    );
    parties.assert_pass_check(&["a"]);

    let files = parties.all_files();
    assert!(parties.init("a --home-domain a.example").contains("unchanged"));
    assert_eq!(parties.all_files(), files);
}

#[test]
fn services_are_invalid_until_the_source_ranges_are_filled_in() {
    let parties = Parties::one();

    let (reports, _) = check(&[("services".to_owned(), parties.read("a/partners/services.yaml"))]);

    assert_eq!(reports.len(), 4);
    for report in reports {
        assert_eq!(report.errors[0].field, "spec.loadBalancerSourceRanges[0]");
    }
}

#[test]
fn joiner_has_the_members_passphrase_and_decides_nothing_for_the_network() {
    let parties = Parties::one();

    let output = parties.init("b --join a/stellar.toml --home-domain b.example --validators 2 --horizon");

    let config = parties.config("b");
    for field in ["quorum", "rootLock", "upgrades"] {
        assert_eq!(config[field], Value::Null, "{field}");
    }
    assert_eq!(config["history"]["publish"], "Volume");
    assert_eq!(config["knownPeers"][3], "core-4.a.example:11625");
    assert_eq!(config["historyArchiveUrls"][3], "http://core-4.a.example:11629");
    assert_eq!(
        parties.validators("b")[0]["spec"]["network"],
        parties.validators("a")[0]["spec"]["network"]
    );
    for (file, exists) in [("rpc.yaml", true), ("horizon.yaml", true), ("friendbot.yaml", false)] {
        assert_eq!(parties.path(&format!("b/{file}")).exists(), exists, "{file}");
    }
    assert!(
        output.contains("needs 5 of 6") && output.contains("--trust"),
        "{output}"
    );
    assert!(!output.contains("soroban-limits"), "{output}");
    parties.assert_pass_check(&["b", "a"]);
}

#[test]
fn parties_with_the_same_files_get_the_same_set() {
    let parties = Parties::two();

    parties.init("c --join b/stellar.toml --trust a/stellar.toml --home-domain c.example --validators 2");
    parties.init("b --trust c/stellar.toml");
    let output = parties.init("a --trust c/stellar.toml");

    let text = parties.config("a")["quorumSet"].clone();
    assert_eq!(parties.config("b")["quorumSet"], text);
    assert_eq!(parties.config("c")["quorumSet"], text);
    assert!(
        text.as_str()
            .unwrap()
            .contains(&format!("{} validator-2@c.example", parties.key("c", 1)))
    );
    assert_eq!((parties.set("a").threshold, parties.set("a").entry_count()), (6, 8));
    assert_eq!(parties.config("a")["quorum"], Value::Null);
    assert!(
        output.contains("a.example has 4, and can halt the network alone b.example has 2 c.example"),
        "{output}"
    );
    parties.assert_pass_check(&["a", "b", "c"]);
}

#[test]
fn removal_changes_only_the_set_and_the_peers_until_the_next_run() {
    let parties = Parties::one();
    let original = parties.config("a");
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 2");
    parties.init("a --trust b/stellar.toml");
    let without_trust = |mut config: Value| {
        json_patch::merge(&mut config, &json!({ "quorumSet": null, "knownPeers": null }));
        config
    };
    let before = parties.config("a");

    let output = parties.init("a --distrust b.example");

    assert_eq!(without_trust(parties.config("a")), without_trust(before));
    assert_eq!(parties.set("a").entry_count(), 4);
    assert_eq!(parties.config("a")["knownPeers"], Value::Null);
    assert!(
        output.contains("loses validator-1@b.example") && output.contains("--home-domain a.example"),
        "{output}"
    );

    parties.init("a --home-domain a.example");
    assert_eq!(parties.config("a"), original);
}

#[test]
fn validators_that_are_gone_for_good_are_not_told_to_keep_voting() {
    for (flags, expected, unexpected) in [
        ("", "keep voting", "Recover from a halt"),
        ("--gone-for-good", "Recover from a halt", "keep voting"),
    ] {
        let output = Parties::two().init(&format!("a --distrust b.example {flags}"));

        assert!(output.contains(expected) && !output.contains(unexpected), "{output}");
    }
}

#[test]
fn user_is_asked_for_the_url_of_an_external_archive_until_the_file_has_it() {
    let parties = Parties::none();
    parties.init("a --validators 1");
    parties.configure(
        "a",
        "history: { publish: Commands, commands: { get: 'cp /a/{0} {1}', put: 'cp {0} /a/{1}' } }",
    );
    let request = "lacks the archive of validator-1:";

    let first_output = parties.init("a --home-domain a.example");
    let file = parties.read("a/stellar.toml") + "HISTORY = 'https://a.example/history'\n";
    parties.write("a/stellar.toml", &file);
    let second_output = parties.init("a --home-domain a.example");

    assert!(first_output.contains(request), "{first_output}");
    assert!(!second_output.contains(request), "{second_output}");
}

#[test]
fn joiner_that_is_left_alone_keeps_a_written_set() {
    let parties = Parties::two();

    parties.init("b --distrust a.example --gone-for-good");
    parties.init("b --home-domain b.example");

    assert_eq!(parties.set("b").entry_count(), 2);
    assert_eq!(parties.config("b")["historyArchiveUrls"], Value::Null);
}

#[test]
fn added_validator_enters_the_own_files_and_a_newer_file_replaces_the_older() {
    let parties = Parties::two();
    // The user's editor adds a BOM and CRLF line endings.
    let edited = parties.read("b/stellar.toml").replace("core-1.b.example", "192.0.2.1");
    parties.write(
        "b/stellar.toml",
        &format!("\u{feff}{edited}# mine").replace('\n', "\r\n"),
    );

    let output = parties.init("b --add-validator");
    parties.init("a --trust b/stellar.toml");

    assert!(
        output.contains("send the new") && output.contains("validator-3-partners"),
        "{output}"
    );
    assert!(output.contains("stellar-operator wait --namespace stellar"), "{output}");
    assert!(parties.read("b/stellar.toml").contains("# mine"));
    assert_eq!(parties.set("a").entry_count(), 7);
    assert_eq!(parties.set("a"), parties.set("b"));
    let peers = json!(["192.0.2.1:11625", "core-2.b.example:11625", "core-3.b.example:11625"]);
    assert_eq!(parties.config("a")["knownPeers"], peers);
}

#[test]
fn stellar_toml_follows_a_removed_validator_and_a_new_seed() {
    let parties = Parties::two();
    parties.init("a --add-validator");
    parties.replace("a/stellar.toml", "core-1.a.example", "192.0.2.1");
    let (removed, replaced) = (parties.key("a", 4), parties.key("a", 0));
    let seed = Seed::random().unwrap();
    parties.replace("a/kustomization.yaml", "  - validator-5.yaml\n", "");
    parties.write(
        "a/secrets/validator-1.env",
        &format!("STELLAR_CORE_SEED={}", seed.expose()),
    );
    parties.assert_refused("a --home-domain a.example", "does not match its annotation");
    parties.replace("a/validators.yaml", &replaced, seed.public_key());
    let warnings = parties.check(&["a", "b"]).pop().unwrap().warnings;
    assert_eq!(warnings.len(), 3, "{warnings:?}");

    parties.init("a --home-domain a.example");

    let text = parties.read("a/stellar.toml");
    assert!(!text.contains(&removed) && !text.contains(&replaced), "{text}");
    assert!(
        text.contains(&format!("{}\"\nHOST = \"192.0.2.1", seed.public_key())),
        "{text}"
    );
    assert!(!parties.read("a/partners/services.yaml").contains("validator-5"));
    parties.assert_pass_check(&["a", "b"]);
}

#[test]
fn users_own_peers_and_archives_stay() {
    let parties = Parties::one();
    let own =
        "    knownPeers: [w.example]\n    enableHistoryArchive: true\n    historyArchiveUrls: [http://w.example]\n";
    parties.replace(
        "a/every-validator.yaml",
        "    helperResources:\n",
        &format!("{own}    helperResources:\n"),
    );
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 1");

    parties.init("a --trust b/stellar.toml");

    let config = parties.config("a");
    assert_eq!(config["knownPeers"], json!(["core-1.b.example:11625", "w.example"]));
    assert_eq!(
        config["historyArchiveUrls"],
        json!(["http://core-1.b.example:11629", "http://w.example"])
    );
}

#[test]
fn aliases_that_are_no_unique_words_are_replaced_with_numbers() {
    for alias in ["validator-1", "two words", "a\\\"]\\nNODE_SEED", ""] {
        let parties = Parties::two();
        parties.replace("b/stellar.toml", "validator-2", alias);

        parties.init("a --trust b/stellar.toml");

        let entry = format!("{} 2@b.example\"", parties.key("b", 1));
        assert!(
            parties.config("a")["quorumSet"].as_str().unwrap().contains(&entry),
            "{alias}"
        );
    }
}

#[test]
fn unusable_file_is_refused() {
    let parties = Parties::one();
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 2");
    let file = parties.read("b/stellar.toml");
    let seed = Seed::random().unwrap();
    let public = "NETWORK_PASSPHRASE = 'Test SDF Network ; September 2015'\nOTHER";

    #[rustfmt::skip]
    let cases = [
        (file.replace("Private Network", "Other"), "line 3: the file has another passphrase"),
        (file.replace("NETWORK_PASSPHRASE", "OTHER"), "no NETWORK_PASSPHRASE"),
        (file.replace("NETWORK_PASSPHRASE", public), "belongs to a public network"),
        (file.replace(&parties.key("b", 1), &parties.key("a", 0)), "a.example already lists the key"),
        (file.replace(&parties.key("b", 1), &parties.key("b", 0)), "b.example already lists the key"),
        (file.replace(&parties.key("b", 1), seed.expose()), "secret seed"),
        (format!("# {}\n{file}", seed.expose()), "line 1: the file contains a secret seed"),
        (format!("A = \"\\u0053{}\"\n{file}", &seed.expose()[1..]), "secret seed"),
        (format!("A = \"\"\"{}\\\n{}\"\"\"\n{file}", &seed.expose()[..28], &seed.expose()[28..]), "secret seed"),
        (file.replace("http://core-1", "http://u:a@core-1"), "password"),
        (file.replace(":11629/", ":11626/info%3Fa="), "command port"),
        (file.replace("https://b.example", "https://a.example"), "your own domain"),
        (file.replace("https://b.example", "https://.."), "ORG_URL"),
        (file.replace("http://core-1", "sh -c evil "), "HISTORY"),
        (file.split("[[").next().unwrap().to_owned(), "no [[VALIDATORS]]"),
        ("<html>".to_owned(), "not TOML"),
        (String::new(), "names no domain"),
    ];
    for (text, expected) in cases {
        parties.write("bad.toml", &text);

        parties.assert_refused("a --trust bad.toml", expected);
    }
}

#[test]
fn command_that_does_not_fit_the_directory_is_refused() {
    let parties = Parties::two();
    parties.init("unshared");
    parties.init("other --home-domain other.example");

    #[rustfmt::skip]
    let cases = [
        ("a --distrust c.example", "trusts no file of c.example"),
        ("a --home-domain c.example", "pass --home-domain a.example"),
        ("a --home-domain a.example --horizon", "omit the flags"),
        ("a --trust b/stellar.toml --trust b/stellar.toml", "pass only the newest"),
        ("a --join b/stellar.toml --home-domain c.example", "exists"),
        ("unshared --trust b/stellar.toml", "add --home-domain"),
        ("new --trust b/stellar.toml --home-domain c.example", "has no network"),
        ("new --join a/stellar.toml --trust other/stellar.toml --home-domain c.example", "another passphrase"),
        ("new --join a/stellar.toml --home-domain a.example", "your own domain"),
    ];
    for (line, expected) in cases {
        parties.assert_refused(line, expected);
    }
}

#[test]
fn joiners_can_catch_up_and_are_never_a_quorum_alone() {
    for (members, default) in [(1, 1), (2, 2), (3, 2), (4, 3), (7, 4)] {
        let parties = Parties::none();
        parties.init(&format!("a --home-domain a.example --validators {members}"));

        parties.init("b --join a/stellar.toml --home-domain b.example");

        let threshold = parties.set("b").threshold;
        assert_eq!(parties.validators("b").len(), default, "{members} members");
        assert!(default < threshold && threshold <= members + 1, "{members} members");
    }

    let parties = Parties::one();
    let join = "b --join a/stellar.toml --home-domain b.example --validators";
    parties.assert_refused(&format!("{join} 4"), "wait for each other: use --validators 3 or fewer");
    parties.assert_refused(
        &format!("{join} 9"),
        "network of their own: use --validators 3 or fewer",
    );
    parties.replace("a/stellar.toml", "\nHISTORY", "\n# HISTORY");
    parties.assert_refused(&format!("{join} 2"), "has a validator with HISTORY");
}

#[test]
fn step_whose_quorums_could_be_disjoint_is_refused_with_a_smaller_step() {
    let parties = Parties::one();
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 3");
    for _ in 0..3 {
        parties.init("b --add-validator");
    }
    let file = parties.read("b/stellar.toml");
    parties.write("five.toml", file.rsplit_once("[[").unwrap().0);

    parties.assert_refused("a --trust b/stellar.toml", "add at most 5");
    parties.init("a --trust five.toml");
    parties.init("a --trust b/stellar.toml");

    parties.assert_refused("a --distrust b.example", "remove at most 5");
    parties.init("a --trust five.toml");
    parties.init("a --distrust b.example --gone-for-good");
}

#[test]
fn network_that_only_one_party_can_run_is_not_shared() {
    let parties = Parties::none();
    parties.init("throwaway --throwaway");
    parties.init("open --quickstart");
    parties.init("newest --protocol-version 25");
    parties.replace(
        "newest/kustomization.yaml",
        "protocolVersion: 25",
        "protocolVersion: Newest",
    );

    for (flags, expected) in [
        ("throwaway", "without --throwaway"),
        ("new --throwaway", "without --throwaway"),
        ("newest", "set protocolVersion"),
        ("open", "--root-is-locked"),
        ("new --quickstart", "--root-is-locked"),
    ] {
        parties.assert_refused(&format!("{flags} --home-domain a.example"), expected);
    }

    parties.assert_refused(
        "new --quickstart --home-domain a.example --root-is-locked",
        "--quickstart",
    );
    parties.init("open --home-domain a.example --root-is-locked");
    parties.init("open --add-validator");
}

#[test]
fn patch_that_would_override_the_set_is_refused() {
    let parties = Parties::one();
    parties.init("b --join a/stellar.toml --home-domain b.example");
    let last = "path: partners/quorum.yaml }\n";
    let later = "  - { target: { kind: StellarNode }, path: every-validator.yaml }\n";
    parties.replace("a/kustomization.yaml", last, &format!("{last}{later}"));

    parties.assert_refused("a --trust b/stellar.toml", "the last patch");
}

#[test]
fn output_never_suggests_applying_an_encrypted_seed() {
    let parties = Parties::none();
    parties.init("a");
    parties.init("clone --gitops");
    parties.write(
        "a/secrets/validator-1.env",
        "STELLAR_CORE_SEED=ENC[AES256_GCM,data:YQ==]\n",
    );
    fs::remove_dir_all(parties.path("clone/secrets")).unwrap();

    for (party, expected) in [("a", "is encrypted"), ("clone", "Commit")] {
        let output = parties.init(&format!("{party} --home-domain a.example"));

        assert!(
            output.contains(expected) && !output.contains("kubectl apply"),
            "{output}"
        );
    }
}

#[test]
fn minority_continues_only_if_the_others_are_gone_for_good() {
    let parties = Parties::one();
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 2");
    let file = parties.read("a/stellar.toml");
    for (name, count) in [("one.toml", 1), ("two.toml", 2)] {
        parties.write(name, &file.split("[[").take(count + 1).collect::<Vec<_>>().join("[["));
    }

    parties.assert_refused("b --distrust a.example", "only 2 of its 6 validators");
    parties.assert_refused("b --trust one.toml", "only 3 of its 6 validators");

    // Small steps each keep a majority, but do not lead to a network of the joiner's own either.
    parties.init("b --trust two.toml");
    parties.init("b --trust one.toml");
    parties.assert_refused("b --distrust a.example", "network of their own");
    fs::remove_file(parties.path("b/partners/a.example.toml")).unwrap();
    parties.assert_refused("b --home-domain b.example", "--gone-for-good");

    parties.init("b --home-domain b.example --gone-for-good");
    parties.init("b --add-validator");
    assert_eq!(parties.set("b").entry_count(), 3);
}

#[test]
fn joiner_does_not_grow_into_a_quorum_of_its_own() {
    let parties = Parties::none();
    parties.init("a --home-domain a.example --validators 2");
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 2");

    let output = parties.init("b --add-validator");
    parties.init("b --add-validator");

    assert!(output.contains("At most 2 can join at once"), "{output}");
    parties.assert_refused("b --add-validator", "network of their own");

    parties.init("a --add-validator");
    parties.init("b --trust a/stellar.toml");
    parties.init("b --add-validator");
}

#[test]
fn host_follows_the_port_of_its_service() {
    let parties = Parties::one();
    parties.replace("a/stellar.toml", "core-2.a.example:11625", "192.0.2.2");
    parties.replace("a/stellar.toml", "core-3.a.example:11625", "192.0.2.3:4000");
    parties.configure("a", "peerPort: 11700");
    assert!(check_partner_files(&parties.path("a")).warnings[0].contains("services.yaml"));

    let output = parties.init("a --home-domain a.example");

    let text = parties.read("a/stellar.toml");
    for part in [
        "core-1.a.example:11700",
        "192.0.2.2:11700",
        "192.0.2.3:4000",
        "core-1.a.example:11629/",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(output.contains("send the new"), "{output}");
    let warnings = parties.check_stellar_toml("a").warnings;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(
        warnings[0].contains("HOST of validator-3 has the port 4000"),
        "{warnings:?}"
    );
}

#[test]
fn check_finds_an_archive_that_is_no_longer_served_and_an_escaped_seed() {
    let parties = Parties::one();
    parties.configure("a", "history: { publish: None }");
    parties.init("a --home-domain a.example");

    let warnings = parties.check_stellar_toml("a").warnings;
    assert!(
        warnings[0].contains("HISTORY of validator-1 has the port 11629"),
        "{warnings:?}"
    );

    let escaped = format!("\\u0053{}", &Seed::random().unwrap().expose()[1..]);
    parties.replace("a/stellar.toml", "validator-1", &escaped);
    assert!(
        parties.check_stellar_toml("a").errors[0]
            .to_string()
            .contains("secret seed")
    );
}

#[test]
fn check_finds_a_patch_that_overrides_later_edits() {
    let edits: [fn(&Parties); 3] = [
        |parties| parties.configure("a", "knownPeers: [w.example]"),
        |parties| parties.replace("a/partners/b.example.toml", "core-1.b.example", "192.0.2.1"),
        |parties| {
            let seed = Seed::random().unwrap();
            parties.replace("a/partners/b.example.toml", &parties.key("b", 0), seed.public_key());
        },
    ];
    for edit in edits {
        let parties = Parties::two();
        edit(&parties);
        let files = parties.all_files();

        let verdict = check_partner_files(&parties.path("a"));

        let command = format!("init {} --home-domain a.example", parties.path("a").display());
        assert!(verdict.errors[0].to_string().contains(&command), "{verdict:?}");
        assert_eq!(parties.all_files(), files);

        parties.init("a --home-domain a.example");
        assert!(check_partner_files(&parties.path("a")).passes());
    }
}

#[test]
fn check_accepts_the_first_step_of_a_removal_but_not_a_broken_file() {
    let parties = Parties::two();
    parties.write("b/partners/a.example.toml", "<html>");
    parties.init("a --distrust b.example");

    let removal = check_partner_files(&parties.path("a"));
    let broken = check_partner_files(&parties.path("b"));

    assert!(
        removal.passes() && removal.warnings[0].contains("once that has rolled out"),
        "{removal:?}"
    );
    assert!(broken.errors[0].to_string().contains("not TOML"), "{broken:?}");
}

#[test]
fn suspended_validator_counts_as_failed() {
    let parties = Parties::one();
    parties.init("b --join a/stellar.toml --home-domain b.example --validators 2");
    let kustomization = parties.read("a/kustomization.yaml");
    parties.suspend("a", 3);
    parties.suspend("a", 4);
    parties.assert_refused("a --trust b/stellar.toml", "first resume validator-3, validator-4");
    parties.write("a/kustomization.yaml", &kustomization);
    parties.suspend("a", 4);

    let output = parties.init("a --trust b/stellar.toml");

    assert!(
        output.contains("5 of 6 validators. With 1 suspended, 0 can fail"),
        "{output}"
    );
    assert!(output.contains("Resume validator-4"), "{output}");
    assert_eq!(parties.set("a"), parties.set("b"));

    parties.suspend("a", 3);
    assert!(
        parties
            .init("a --home-domain a.example")
            .contains("the network is halted")
    );
}

#[test]
fn only_commands_are_wider_than_80_columns() {
    let parties = Parties::none();
    for line in [
        "a --home-domain a.example --backup s3://a/b --namespace team-a --protocol-version 99",
        "b --join a/stellar.toml --home-domain b.example --validators 2 --gitops",
        "a --trust b/stellar.toml",
        "a --add-validator",
        "a --distrust b.example",
        "c --throwaway",
        "c --add-validator",
        "d --restore --passphrase Ours --backup s3://a/b",
        "e --network testnet --home-domain example.org --namespace team-a --gitops",
    ] {
        let output = parties.try_init(line).unwrap();

        let is_command = |line: &str| line.starts_with("  kubectl ") || line.starts_with("  stellar");
        // A long path cannot be wrapped.
        let fits = |line: &str| line.len() <= 80 || !line.contains(' ');
        assert!(output.lines().all(|line| fits(line) || is_command(line)), "{output}");
    }
}
