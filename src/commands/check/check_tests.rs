//! Tests of `stellar-operator check`.

use std::process::ExitCode;

use crate::commands::check::*;

const NODE: &str = "apiVersion: stellar.org/v1alpha1\nkind: StellarNode\nmetadata: {name: NAME}\nspec:\n  nodeType: \
                    Validator\n  network: testnet\n  version: '1'\n  validatorConfig: {seedSecretRef: seed, peerPort: PORT}\n";

fn node(name: &str, port: &str) -> String {
    NODE.replace("NAME", name).replace("PORT", port)
}

/// The reports on a text that holds nothing but manifests.
fn checked(text: &str) -> Vec<Report> {
    let (reports, unreadable) = check(&[("f".to_owned(), text.to_owned())]);
    assert!(unreadable.is_empty(), "{unreadable:?}");
    reports
}

fn printed(text: &str) -> String {
    let mut out = Vec::new();
    report::write_text(&checked(text), &mut out).expect("written");
    String::from_utf8(out).expect("text")
}

fn fields(text: &str) -> Vec<Vec<String>> {
    let reports = checked(text);
    let fields = |report: Report| report.errors.into_iter().map(|error| error.field).collect();
    reports.into_iter().map(fields).collect()
}

#[test]
fn a_label_to_join_that_has_no_effect_gets_a_warning() {
    let guest = include_str!("../../../tests/data/own-statefulset.yaml").replace("NAME", "a");
    let label = ", stellar.org/join: stellar-peers }";
    let service = format!("apiVersion: v1\nkind: Service\nmetadata:\n  labels: {{ a: b{label}\n");
    for (text, warns) in [
        (guest.replace("kind: StatefulSet", "kind: Deployment"), true),
        (guest.replace("kind: StatefulSet", "kind: DaemonSet"), true),
        (guest.replace("org/join", "org/jion"), true),
        (
            guest.replace(label, &format!(" }}\n      annotations: {{ a: b{label}")),
            true,
        ),
        (guest.replace("managed-by: Helm", "managed-by: stellar-operator"), true),
        (node(&format!("a, labels: {{ a: b{label}"), "11625"), true),
        (format!("{guest}---\n{service}"), false),
        (service, true),
    ] {
        assert_eq!(printed(&text).contains("has no effect"), warns, "{text}");
    }
}

#[test]
fn yaml_and_json_of_many_documents() {
    let port = "spec.validatorConfig.peerPort";
    let pod = "apiVersion: v1\nkind: Pod\n";
    let none: Vec<String> = Vec::new();
    assert_eq!(
        fields(&format!("---\n{}---\n{pod}", node("a", "11626"))),
        [vec![port.to_owned()], none.clone()]
    );
    assert_eq!(fields(r#"{"kind":"Pod"} {"kind":"Pod"}"#), [none.clone(), none.clone()]);
    assert_eq!(fields(r#"{"kind":"List","items":[{"kind":"Pod"}]}"#), [none]);
    assert!(fields("").is_empty());
}

#[test]
fn what_the_schema_refuses_is_refused_here() {
    let good = node("a", "11625");
    let port = "spec.validatorConfig.peerPort";
    for (text, field) in [
        (good.replace("  network: testnet\n", ""), "spec.network"),
        (good.replace("'1'", "26"), "spec.version"),
        (
            good.replace("nodeType: Validator", "nodeType: Validator\n  suspended: 'yes'"),
            "spec.suspended",
        ),
        (
            good.replace("nodeType: Validator", "nodeType: Validator\n  suspendd: true"),
            "spec.suspendd",
        ),
        (
            good.replace("seedSecretRef: seed", "seedSecretRef: seed, keySource: Vault"),
            "spec.validatorConfig.keySource",
        ),
        (
            good.replace("seedSecretRef: seed, ", ""),
            "spec.validatorConfig.seedSecretRef",
        ),
        (good.replace("v1alpha1", "v1alpha9"), "apiVersion"),
        (node("a", "70000"), port),
        (node("a", "0"), port),
        (node("a", "'11625'"), port),
    ] {
        assert_eq!(fields(&text), [vec![field.to_owned()]], "{text}");
    }
}

#[test]
fn lists_of_any_kind_are_opened() {
    let port = vec!["spec.validatorConfig.peerPort".to_owned()];
    let list = |kind: &str| {
        let item = node("a", "11626").replace('\n', "\n  ");
        format!("apiVersion: v1\nkind: {kind}\nitems:\n- {item}")
    };
    assert_eq!(fields(&list("List")), std::slice::from_ref(&port));
    assert_eq!(fields(&list("StellarNodeList")), [port]);
    assert!(fields("{kind: List, items: null}").is_empty());
}

#[test]
fn kinds_of_other_groups_are_not_judged() {
    let other = node("a", "11626").replace("stellar.org/v1alpha1", "example.org/v1");
    let reports = checked(&format!("{other}---\n{}", node("b", "11626")));
    assert!(
        reports[0].warnings[0].contains("use stellar.org/v1alpha1"),
        "{:?}",
        reports[0].warnings
    );
    let said: Vec<_> = reports
        .iter()
        .map(|one| (one.document, one.judged, one.errors.len()))
        .collect();
    assert_eq!(said, [(1, false, 0), (2, true, 1)]);
}

#[test]
fn a_line_names_file_document_object_and_field() {
    let said = printed(&format!("kind: Pod\n---\n{}", node("a", "11626")));
    assert!(said.contains("f: document 1: Pod : not checked"), "{said}");
    assert!(
        said.contains("f: document 2: StellarNode a: error: spec.validatorConfig.peerPort: 11626"),
        "{said}"
    );
}

#[test]
fn what_a_quorum_set_stands_is_said() {
    let said = printed(&node("a", "11625"));
    assert!(
        said.contains("f: document 1: StellarNode a: the quorum set of 4 tolerates"),
        "{said}"
    );
}

#[test]
fn a_seed_used_twice_is_found_in_the_manifests_alone() {
    let seed = vec!["spec.validatorConfig.seedSecretRef".to_owned()];
    assert_eq!(
        fields(&format!("{}---\n{}", node("a", "1111"), node("b", "1111"))),
        [seed.clone(), seed]
    );
}

#[test]
fn what_is_no_manifest_is_an_error() {
    for text in [
        "a: [",
        "just text",
        "[]",
        "metadata: {}",
        "kind: Pod\nkind: Pod",
        r#"{"kind":"Pod","kind":"Pod"}"#,
    ] {
        let good = ("g".to_owned(), "kind: Pod".to_owned());
        let (reports, unreadable) = check(&[("f".to_owned(), text.to_owned()), good]);
        assert_eq!(unreadable.len(), 1, "{text}");
        let told = unreadable[0].to_string();
        assert!(!told.contains("Options") && !told.contains('\n'), "{told}");
        assert_eq!(reports.len(), 1, "the other file is checked");
    }
}

#[test]
fn a_template_is_called_one() {
    let (_, unreadable) = check(&[("f".to_owned(), "kind: {{ .Values.kind }}".to_owned())]);
    let said = unreadable[0].to_string();
    assert!(said.contains("line 1") && said.contains("helm template"), "{said}");
}

#[test]
fn what_other_programs_write_gets_the_line_to_write() {
    let good = node("a", "11625").replace("testnet", "Ours ; 2026");
    for (there, written, line) in [
        (
            "network: Ours ; 2026",
            "network: {custom: Ours ; 2026}",
            "set network: \"Ours ; 2026\"",
        ),
        (
            "network: Ours ; 2026",
            "network: custom\n  customNetworkPassphrase: Ours ; 2026",
            "set network: \"Ours ; 2026\"",
        ),
        (
            "nodeType:",
            "storage: {mode: Local}\n  nodeType:",
            "use one of \"PersistentVolume\", \"EmptyDir\"",
        ),
        (
            "nodeType:",
            "storage: {storageClassName: fast}\n  nodeType:",
            "did you mean storageClass?",
        ),
        (
            "nodeType:",
            "probes: {liveness: {periodSeconds: 9}}\n  nodeType:",
            "use exactly one of exec, httpGet, tcpSocket and grpc",
        ),
        (
            "  version: '1'\n",
            "",
            "this required field is missing. Tag of the container image",
        ),
        (
            "seedSecretRef: seed,",
            "seedSecretRef: seed, quorumSet: 'G1, G2',",
            "begins with [QUORUM_SET]",
        ),
    ] {
        let said = printed(&good.replace(there, written));
        assert!(said.contains(line) && !said.contains("cannot be read"), "{said}");
    }
    // With a quorum set, too, that is the only error.
    let map = group(4).replace(r#""network":"Ours ; 2026""#, r#""network":{"custom":"Ours ; 2026"}"#);
    assert_eq!(fields(&map), vec![vec!["spec.network"]; 4]);
}

#[test]
fn the_exit_code_says_which() {
    let directory = tempfile::tempdir().expect("a directory");
    for (text, code) in [
        (node("a", "11625"), 0),
        (node("a", "11626"), EXIT_INVALID),
        ("a: [".to_owned(), EXIT_UNREADABLE),
    ] {
        let file = directory.path().join("f.yaml");
        std::fs::write(&file, text).expect("written");
        for output in [Output::Text, Output::Json, Output::Github] {
            let args = CheckArgs {
                files: vec![file.clone()],
                kustomize: false,
                output,
                strict: false,
            };
            let got = args.run(&mut Vec::new(), &mut Vec::new()).expect("written");
            assert_eq!(got, ExitCode::from(code));
        }
    }
}

#[test]
fn what_a_terminal_obeys_is_written_as_text() {
    let said = printed(&node("a", "11626").replace("{name: a}", r#"{name: "a\e[2Jb"}"#));
    assert!(said.contains(r"a\u{1b}[2Jb") && !said.contains('\u{1b}'), "{said:?}");
}

#[test]
fn strict_counts_a_warning_as_an_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("f.yaml");
    std::fs::write(&file, node("a", "11625").replace("testnet", "tesnet")).expect("written");
    for (strict, code) in [(false, 0), (true, EXIT_INVALID)] {
        let args = CheckArgs {
            files: vec![file.clone(), directory.path().join("g.yaml")],
            kustomize: false,
            output: Output::Text,
            strict,
        };
        let all = args.run(&mut Vec::new(), &mut Vec::new()).expect("written");
        assert_eq!(all, ExitCode::from(EXIT_UNREADABLE), "there is no g.yaml");
        let args = CheckArgs {
            files: vec![file.clone()],
            ..args
        };
        let got = args.run(&mut Vec::new(), &mut Vec::new()).expect("written");
        assert_eq!(got, ExitCode::from(code));
    }
}

#[test]
fn a_stateful_set_of_another_program_is_not_judged() {
    let set = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: a}\n";
    assert!(printed(set).contains("StatefulSet a: not checked"));
}

#[test]
fn an_annotation_names_file_and_object() {
    let mut out = Vec::new();
    let (reports, unreadable) = check(&[
        ("a,b.yaml".to_owned(), node("a", "11626")),
        ("c.yaml".to_owned(), "a: [".to_owned()),
    ]);
    report::write_github_annotations(&reports, &unreadable, &mut out).expect("written");
    let said = String::from_utf8(out).expect("text");
    let begins = "::error file=a%2Cb.yaml,title=StellarNode a::spec.validatorConfig.peerPort: 11626";
    assert!(said.starts_with(begins), "{said}");
    assert!(
        said.contains("::error::c.yaml: neither YAML nor JSON: line 1"),
        "{said}"
    );
}

/// The StellarNodes of a group whose common text lists each of them.
fn group(count: u8) -> String {
    let mut text = "[[HOME_DOMAINS]]\nHOME_DOMAIN='x.org'\nQUALITY='MEDIUM'\n".to_owned();
    for number in 1..=count {
        let key = stellar_strkey::ed25519::PublicKey([number; 32]).to_string();
        text += &format!(
            "[[VALIDATORS]]\nNAME='core-{number}'\nHOME_DOMAIN='x.org'\nPUBLIC_KEY='{}'\nHISTORY='curl {number}'\n",
            key.as_str()
        );
    }
    let node = |number: u8| {
        let config =
            serde_json::json!({ "seedSecretRef": format!("seed-{number}"), "homeDomain": "x.org", "quorumSet": text });
        serde_json::json!({
            "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": format!("validator-{number}") },
            "spec": { "nodeType": "Validator", "network": "Ours ; 2026", "version": "26.1.0", "validatorConfig": config },
        })
        .to_string()
    };
    (1..=count).map(node).collect()
}

#[test]
fn one_text_for_a_group_is_judged_as_each_of_its_pods_judges_it() {
    for report in checked(&group(4)) {
        assert_eq!(report.errors, []);
        let tolerance = report.tolerance.expect("a tolerance");
        assert_eq!((tolerance.validators, tolerance.failures), (4, 1));
    }
    for report in checked(&group(2)) {
        let begins = "spec.validatorConfig.quorumSet: a validator that is listed in this quorum set";
        let refused = report.warnings.iter().filter(|warning| warning.starts_with(begins));
        assert!(
            report.errors.is_empty() && refused.count() == 1,
            "{:?}",
            report.warnings
        );
    }
    // Alone, it may be a third one that the text does not list, unless an entry has its name.
    let two = group(2);
    let one = two.split_inclusive("}}").next().expect("the first");
    assert_eq!(fields(one), [Vec::<String>::new()]);
    assert_eq!(
        fields(&one.replace("core-1", "validator-1")),
        [["spec.validatorConfig.quorumSet"]]
    );
}

#[test]
fn a_report_is_bounded_as_an_answer_of_the_webhook_is() {
    let sidecars = format!("sidecars: [{}]\n  nodeType:", "{},".repeat(15_000));
    let said = printed(&node("a", "11625").replace("nodeType:", &sidecars));
    assert!(said.len() < 20_000 && said.contains("more problems"), "{}", said.len());
}

/// Exit code and output of the command for these files, or for their directory.
fn run_on(files: &[(&str, &[u8])], as_directory: bool) -> (ExitCode, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let paths = files.iter().map(|(name, bytes)| {
        std::fs::write(directory.path().join(name), bytes).expect("written");
        directory.path().join(name)
    });
    let paths = paths.collect();
    let args = CheckArgs {
        files: if as_directory {
            vec![directory.path().to_owned()]
        } else {
            paths
        },
        kustomize: false,
        output: Output::Text,
        strict: false,
    };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let code = args.run(&mut out, &mut err).expect("written");
    (code, String::from_utf8([out, err].concat()).expect("text"))
}

#[test]
fn a_file_is_read_in_each_encoding_that_kubectl_reads() {
    let text = format!("\u{feff}# Mühle\n{}", node("a", "11625")).replace('\n', "\r\n");
    let units = || text.encode_utf16();
    let windows_1252 = [b"# M\xfchle\n", node("a", "11625").as_bytes()].concat();
    for bytes in [
        text.as_bytes().to_vec(),
        units().flat_map(u16::to_le_bytes).collect(),
        units().flat_map(u16::to_be_bytes).collect(),
        windows_1252,
    ] {
        let (code, said) = run_on(&[("f.yaml", &bytes)], false);
        assert!(code == ExitCode::SUCCESS && said.contains("a: fine"), "{said}");
    }
}

#[test]
fn a_directory_stands_for_its_manifests_and_no_object_is_an_error() {
    let (good, bad) = (node("a", "11625"), node("b", "11626").replace("seed,", "other,"));
    let files = [("a.yml", good.as_bytes()), ("notes.txt", b"["), ("empty.yaml", b"")];
    assert_eq!(run_on(&files, true).0, ExitCode::SUCCESS);
    assert_eq!(
        run_on(&[files[0], ("b.yaml", bad.as_bytes())], true).0,
        EXIT_INVALID.into()
    );
    for (files, as_directory, words) in [
        (&files[1..2], true, "no file that ends"),
        (&files[2..], false, "no object"),
        (
            &[files[0], ("kustomization.yaml", b"resources: [a.yml]")],
            true,
            "kubectl kustomize",
        ),
    ] {
        let (code, said) = run_on(files, as_directory);
        assert!(code == EXIT_UNREADABLE.into() && said.contains(words), "{said}");
    }
}

#[test]
fn a_wrong_kind_and_bad_metadata_are_refused() {
    let good = node("a", "11625");
    for (there, written, field) in [
        ("kind: StellarNode", "kind: Stellarnode", "kind"),
        ("stellar.org/v1alpha1", "v1alpha1", "apiVersion"),
        ("stellar.org/", "Stellar.org/", "apiVersion"),
        ("apiVersion: stellar.org/v1alpha1\n", "", "apiVersion"),
        ("name: a", "namespace: b", "metadata.name"),
        ("name: a", "name: 1", "metadata.name"),
        ("name: a", "name: a, namespace: B", "metadata.namespace"),
        ("name: a", "name: a, lables: {b: c}", "metadata.lables"),
        ("name: a", "name: a, labels: [b]", "metadata.labels"),
        ("name: a", "name: a, labels: {b: c d}", "metadata.labels[b]"),
        ("name: a", "name: a, annotations: {b: true}", "metadata.annotations[b]"),
    ] {
        assert_eq!(fields(&good.replace(there, written)), [[field]], "{written}");
    }
}

#[test]
fn a_generated_set_has_the_validators_of_its_group() {
    let member = |name: &str, network: &str| {
        let text = node(name, "11625").replace("seed,", &format!("{name}, quorum: {{from: Group}},"));
        text.replace("testnet", network) + "---\n"
    };
    let ours = ["a", "b", "c", "d"].map(|name| member(name, "Ours ; 2026")).concat();
    let said = printed(&(ours + &member("e", "Theirs ; 2026")));
    assert!(said.contains("a: the quorum set of 4 tolerates 1 failure"), "{said}");
    assert!(said.contains("e: the quorum set of 1 tolerates no failure"), "{said}");
}

#[test]
fn a_seed_is_not_printed_wherever_it_was_pasted() {
    let seed = stellar_strkey::ed25519::PrivateKey([7; 32]).as_unredacted().to_string();
    for place in ["seedSecretRef: seed", "name: a", "network: testnet", "peerPort: 11625"] {
        let (field, _) = place.split_once(' ').expect("a value");
        let said = printed(&node("a", "11625").replace(place, &format!("{field} {}", seed.as_str())));
        assert!(
            said.contains("a secret seed") && !said.contains(&seed.as_str()[..20]),
            "{said}"
        );
    }
}

#[test]
fn a_setting_without_its_effect_gets_a_warning_and_no_error() {
    for (there, written, words) in [
        (
            "seed,",
            "seed, historyArchiveUrls: ['https://a.example.org'],",
            "unused without",
        ),
        ("seed,", "seed, coreConfig: 'RUN_STANDALONE=true',", "takes no part"),
        (
            "seed,",
            "seed, coreConfig: 'PRIORITY_LIST=1',",
            "is not a key of stellar-core",
        ),
        (
            "seed,",
            "seed, history: {publish: Commands, commands: {get: a $B, put: a}},",
            "no shell",
        ),
        ("nodeType:", "storage: {size: '100'}\n  nodeType:", "less than 1Mi"),
        (
            "nodeType:",
            "resources: {limits: {memory: 512m}}\n  nodeType:",
            "less than 1Mi",
        ),
    ] {
        let said = printed(&node("a", "11625").replace(there, written));
        assert!(said.contains(words) && !said.contains("error:"), "{said}");
    }
}

/// A validator of a private network with a generated quorum set, and with `more` in its `validatorConfig`.
fn generated(number: usize, more: &str) -> String {
    let node = node(
        &format!("v{number}"),
        &format!("11625, quorum: {{from: Group}}, {more}"),
    );
    let node = node.replace("testnet", "Ours ; 2026").replace("'1'", "27.1.0");
    format!("---\n{}", node.replace("Ref: seed", &format!("Ref: seed-{number}")))
}

#[test]
fn a_number_or_a_time_in_another_form_gets_its_unit_or_an_example() {
    for (upgrades, words) in [
        ("baseReserve: 0.5", "baseReserve: 0.5 is not a whole number of stroops"),
        (
            "baseFee: 100 stroops",
            "a whole number of stroops (1 XLM is 10000000): use digits only",
        ),
        ("baseFee: '100'", "remove the quotes"),
        ("baseFee: -1", "use 1 or more"),
        ("maxTxSetSize: 1k", "a whole number of operations"),
        ("time: '2037-01-20T17:00Z'", "use a value such as 2027-01-20T17:00:00Z"),
        ("time: tomorrow", "use a value such as 2027-01-20T17:00:00Z"),
    ] {
        let text = generated(1, &format!("upgrades: {{{upgrades}}}"));
        let said = printed(&text);
        assert!(said.contains(words) && fields(&text)[0].len() == 1, "{said}");
    }
    for (there, written, unit) in [
        ("from: Group", "from: Group, thresholdPercent: 67%", "percent"),
        (
            "nodeType:",
            "terminationGracePeriodSeconds: 30s\n  nodeType:",
            "seconds",
        ),
    ] {
        let said = printed(&generated(1, "").replace(there, written));
        assert!(said.contains(&format!("is not a whole number of {unit}")), "{said}");
    }
}

#[test]
fn new_validators_must_agree_on_the_testing_keys() {
    let fast = "coreConfig: ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING=true";
    for count in [2, 6] {
        for choice in 0..1_usize << count {
            let config = |number: usize| if choice >> number & 1 == 1 { fast } else { "" };
            let text: String = (0..count).map(|number| generated(number, config(number))).collect();
            let agree = choice == 0 || choice.count_ones() as usize == count;
            assert_eq!(fields(&text).concat().is_empty(), agree, "{choice:b}");
        }
    }
}

#[test]
fn a_generated_quorum_set_has_at_most_100_validators() {
    let hundred: String = (1..=100).map(|number| generated(number, "")).collect();
    let last = generated(101, "");
    let suspended = last.replace("nodeType:", "suspended: true\n  nodeType:");
    assert_eq!(fields(&format!("{hundred}{suspended}")).concat(), [""; 0]);
    assert_eq!(
        fields(&format!("{hundred}{last}"))[100],
        ["spec.validatorConfig.quorum"]
    );
}

#[test]
fn the_parent_of_overlays_is_no_kustomization() {
    let parent = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(parent.path().join("one")).expect("a directory");
    std::fs::write(parent.path().join("one/Kustomization"), "").expect("written");
    let plainly = list_files(parent.path()).expect_err("it has no manifest");
    assert!(plainly.to_string().contains("add -k"), "{plainly}");
    let rendered = render_kustomization(parent.path()).expect_err("it is no kustomization");
    assert!(rendered.to_string().contains("no kustomization.yaml"), "{rendered}");
}

#[test]
fn a_declared_key_is_compared_with_the_seed() {
    let [seed, other] = [(); 2].map(|()| crate::core_config::Seed::random().expect("a seed"));
    let secret = format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: seed-1}}\nstringData: {{STELLAR_CORE_SEED: {}}}\n",
        seed.expose()
    );
    for (declared, warns) in [(seed.public_key(), false), (other.public_key(), true), ("G", true)] {
        let annotated = format!("name: v1, annotations: {{stellar.org/public-key: {declared}}}");
        let said = printed(&format!("{secret}{}", generated(1, "").replace("name: v1", &annotated)));
        let advice = format!("does not match the validator's seed: set it to {}", seed.public_key());
        assert_eq!(said.contains(&advice), warns, "{said}");
        assert!(!said.contains("means nothing"), "{said}");
    }
}

#[test]
fn no_output_format_shows_a_part_of_a_seed() {
    let (seed, file) = (crate::util::seeds::sample(7), tempfile::NamedTempFile::new().unwrap());
    let setting = |text: &str| node("a", "11625").replace("seed,", &format!("seed, {text},"));
    for text in [
        "kind: SEED".to_owned(),
        "SEED: 1\nSEED: 2".to_owned(),
        "kind: *SEED".to_owned(),
        "kind: StellarNode\napiVersion: SEED/v1".to_owned(),
        setting("SEED: 1"),
        setting("knownPeers: [SEED, SEED]"),
        setting("coreConfig: 'SEED=1'"),
        setting("history: {publish: Commands, commands: {get: 'a {SEED}', put: a}}"),
    ] {
        std::fs::write(&file, text.replace("SEED", &seed)).unwrap();
        for output in [Output::Text, Output::Json, Output::Github] {
            let args = CheckArgs {
                files: vec![file.path().to_owned()],
                kustomize: false,
                output,
                strict: false,
            };
            let (mut out, mut err) = (Vec::new(), Vec::new());
            args.run(&mut out, &mut err).unwrap();
            let said = String::from_utf8([out, err].concat()).unwrap();
            assert!(!said.to_uppercase().contains(&seed[..12]), "{text}: {said}");
        }
    }
}

#[test]
fn a_quorum_set_beyond_the_limits_is_not_parsed_for_the_comparison() {
    for (entries, is_compared) in [(2, true), (5001, false)] {
        let set = "[[VALIDATORS]]\nHOME_DOMAIN='a.org'\nPUBLIC_KEY='G'\nADDRESS='a'\n".repeat(entries);
        let said =
            printed(&node("a", "11625").replace("seed,", &format!("seed, homeDomain: a.org, quorumSet: {set:?},")));
        assert_eq!(said.contains("have the same ADDRESS"), is_compared, "{said}");
    }
}
