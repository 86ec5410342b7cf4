//! Tests how `stellar-operator check` reads manifests, what it refuses, and how it prints its reports.

use std::path::PathBuf;
use std::process::ExitCode;

use serde_json::json;

use crate::commands::check::*;
use crate::core_config::Seed;
use crate::util::seeds;

const NODE: &str = "apiVersion: stellar.org/v1alpha1\nkind: StellarNode\nmetadata: {name: NAME}\nspec:\n  nodeType: \
                    Validator\n  network: testnet\n  version: '1'\n  validatorConfig: {seedSecretRef: seed, peerPort: PORT}\n";
const PEER_PORT_FIELD: &str = "spec.validatorConfig.peerPort";
const NO_FIELDS: [&str; 0] = [];

fn node(name: &str, peer_port: &str) -> String {
    NODE.replace("NAME", name).replace("PORT", peer_port)
}

fn valid_node() -> String {
    node("a", "11625")
}

/// The peer port is invalid, because stellar-core uses it for HTTP.
fn invalid_node() -> String {
    node("a", "11626")
}

/// Returns a valid node with these YAML `fields` added to its `validatorConfig`.
fn node_with_config(fields: &str) -> String {
    valid_node().replace("seed,", &format!("seed, {fields},"))
}

/// Returns a valid node with this YAML `field` added to its spec.
fn node_with_spec(field: &str) -> String {
    valid_node().replace("nodeType:", &format!("{field}\n  nodeType:"))
}

/// Checks `text` as a file named `f`, and asserts that all its documents are manifests.
fn reports_for(text: &str) -> Vec<Report> {
    let (reports, unreadable) = check(&[("f".to_owned(), text.to_owned())]);
    assert!(unreadable.is_empty(), "{unreadable:?}");
    reports
}

fn text_report(text: &str) -> String {
    let mut out = Vec::new();
    report::write_text(&reports_for(text), &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

/// Returns the fields with errors, as one list per object.
fn error_fields(text: &str) -> Vec<Vec<String>> {
    let fields = |report: Report| report.errors.into_iter().map(|error| error.field).collect();
    reports_for(text).into_iter().map(fields).collect()
}

fn default_args(files: Vec<PathBuf>) -> CheckArgs {
    CheckArgs {
        files,
        kustomize: false,
        output: Output::Text,
        strict: false,
    }
}

/// Returns the exit code, and standard output followed by standard error.
fn run(args: &CheckArgs) -> (ExitCode, String) {
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let code = args.run(&mut out, &mut err).unwrap();
    (code, String::from_utf8([out, err].concat()).unwrap())
}

fn temp_file(content: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
    let file = tempfile::Builder::new().suffix(".yaml").tempfile().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

#[test]
fn join_label_gets_warning_where_it_has_no_effect() {
    let user_managed = include_str!("../../../tests/data/own-statefulset.yaml").replace("NAME", "a");
    // This text ends the labels of the pod template in that file.
    let label = ", stellar.org/join: stellar-peers }";
    let service = format!("apiVersion: v1\nkind: Service\nmetadata:\n  labels: {{ a: b{label}\n");

    #[rustfmt::skip]
    let cases = [
        ("Deployment", user_managed.replace("kind: StatefulSet", "kind: Deployment"), true),
        ("DaemonSet", user_managed.replace("kind: StatefulSet", "kind: DaemonSet"), true),
        ("misspelt", user_managed.replace("org/join", "org/jion"), true),
        ("as an annotation", user_managed.replace(label, &format!(" }}\n      annotations: {{ a: b{label}")), true),
        ("operator's StatefulSet", user_managed.replace("managed-by: Helm", "managed-by: stellar-operator"), true),
        ("StellarNode", node(&format!("a, labels: {{ a: b{label}"), "11625"), true),
        ("Service beside a joined StatefulSet", format!("{user_managed}---\n{service}"), false),
        ("Service alone", service, true),
    ];
    for (case, text, warns) in cases {
        assert_eq!(text_report(&text).contains("has no effect"), warns, "{case}: {text}");
    }
}

#[test]
fn each_yaml_or_json_document_gets_a_report() {
    let yaml = format!("---\n{}---\napiVersion: v1\nkind: Pod\n", invalid_node());

    assert_eq!(error_fields(&yaml), [vec![PEER_PORT_FIELD], vec![]]);
    assert_eq!(error_fields(r#"{"kind":"Pod"} {"kind":"Pod"}"#), [NO_FIELDS, NO_FIELDS]);
    assert_eq!(error_fields(r#"{"kind":"List","items":[{"kind":"Pod"}]}"#), [NO_FIELDS]);
    assert!(error_fields("").is_empty());
}

#[test]
fn schema_violation_is_refused_at_its_field() {
    let valid = valid_node();
    #[rustfmt::skip]
    let cases = [
        ("missing field", valid.replace("  network: testnet\n", ""), "spec.network"),
        ("number for a string", valid.replace("'1'", "26"), "spec.version"),
        ("string for a boolean", valid.replace("nodeType: Validator", "nodeType: Validator\n  suspended: 'yes'"),
            "spec.suspended"),
        ("unknown field", valid.replace("nodeType: Validator", "nodeType: Validator\n  suspendd: true"),
            "spec.suspendd"),
        ("unknown enum value", valid.replace("seedSecretRef: seed", "seedSecretRef: seed, keySource: Vault"),
            "spec.validatorConfig.keySource"),
        ("missing nested field", valid.replace("seedSecretRef: seed, ", ""), "spec.validatorConfig.seedSecretRef"),
        ("unknown API version", valid.replace("v1alpha1", "v1alpha9"), "apiVersion"),
        ("port above the maximum", node("a", "70000"), PEER_PORT_FIELD),
        ("port below the minimum", node("a", "0"), PEER_PORT_FIELD),
        ("port in quotes", node("a", "'11625'"), PEER_PORT_FIELD),
    ];
    for (case, text, field) in cases {
        assert_eq!(error_fields(&text), [[field]], "{case}");
    }
}

#[test]
fn items_of_any_list_kind_are_checked() {
    let item = invalid_node().replace('\n', "\n  ");

    for kind in ["List", "StellarNodeList"] {
        let list = format!("apiVersion: v1\nkind: {kind}\nitems:\n- {item}");
        assert_eq!(error_fields(&list), [[PEER_PORT_FIELD]], "{kind}");
    }
    assert!(error_fields("{kind: List, items: null}").is_empty());
}

#[test]
fn stellar_node_of_another_api_group_is_skipped_with_a_warning() {
    let other_group = invalid_node().replace("stellar.org/v1alpha1", "example.org/v1");

    let reports = reports_for(&format!("{other_group}---\n{}", node("b", "11626")));

    let warning = &reports[0].warnings[0];
    assert!(warning.contains("use stellar.org/v1alpha1"), "{warning}");
    let summary = |report: &Report| (report.document, report.judged, report.errors.len());
    let summaries: Vec<_> = reports.iter().map(summary).collect();
    assert_eq!(summaries, [(1, false, 0), (2, true, 1)]);
}

#[test]
fn report_line_names_file_document_object_and_field() {
    let output = text_report(&format!("kind: Pod\n---\n{}", invalid_node()));

    assert!(output.contains("f: document 1: Pod : not checked"), "{output}");
    let error = "f: document 2: StellarNode a: error: spec.validatorConfig.peerPort: 11626";
    assert!(output.contains(error), "{output}");
}

#[test]
fn report_states_how_many_failures_quorum_set_tolerates() {
    let output = text_report(&valid_node());

    // On testnet, the default quorum set is the validator itself and SDF's three validators.
    let expected = "f: document 1: StellarNode a: the quorum set of 4 tolerates";
    assert!(output.contains(expected), "{output}");
}

#[test]
fn two_validators_with_one_seed_secret_are_both_refused() {
    let fields = error_fields(&format!("{}---\n{}", node("a", "1111"), node("b", "1111")));

    assert_eq!(fields, [["spec.validatorConfig.seedSecretRef"]; 2]);
}

#[test]
fn unreadable_file_gets_one_line_error_and_other_files_are_checked() {
    let cases = [
        ("syntax error", "a: ["),
        ("plain text", "just text"),
        ("list", "[]"),
        ("no kind", "metadata: {}"),
        ("duplicate YAML key", "kind: Pod\nkind: Pod"),
        ("duplicate JSON key", r#"{"kind":"Pod","kind":"Pod"}"#),
    ];
    for (case, text) in cases {
        let readable = ("g".to_owned(), "kind: Pod".to_owned());

        let (reports, unreadable) = check(&[("f".to_owned(), text.to_owned()), readable]);

        assert_eq!(unreadable.len(), 1, "{case}");
        let error = unreadable[0].to_string();
        // The YAML library's own advice to change its `Options` is useless to a user.
        assert!(!error.contains("Options") && !error.contains('\n'), "{case}: {error}");
        assert_eq!(reports.len(), 1, "{case}");
    }
}

#[test]
fn unrendered_helm_template_gets_advice_to_render_it() {
    let (_, unreadable) = check(&[("f".to_owned(), "kind: {{ .Values.kind }}".to_owned())]);

    let error = unreadable[0].to_string();
    assert!(error.contains("line 1") && error.contains("helm template"), "{error}");
}

#[test]
fn syntax_of_other_operators_gets_advice_on_what_to_write() {
    let private_node = valid_node().replace("testnet", "Ours ; 2026");
    #[rustfmt::skip]
    let cases = [
        ("network as a map", "network: Ours ; 2026", "network: {custom: Ours ; 2026}", "set network: \"Ours ; 2026\""),
        ("separate passphrase", "network: Ours ; 2026", "network: custom\n  customNetworkPassphrase: Ours ; 2026",
            "set network: \"Ours ; 2026\""),
        ("unknown storage mode", "nodeType:", "storage: {mode: Local}\n  nodeType:",
            "use one of \"PersistentVolume\", \"EmptyDir\""),
        ("Kubernetes' field name", "nodeType:", "storage: {storageClassName: fast}\n  nodeType:",
            "did you mean storageClass?"),
        ("probe without handler", "nodeType:", "probes: {liveness: {periodSeconds: 9}}\n  nodeType:",
            "use exactly one of exec, httpGet, tcpSocket and grpc"),
        ("no version", "  version: '1'\n", "", "this required field is missing. Tag of the container image"),
        ("quorum set as a list of keys", "seedSecretRef: seed,", "seedSecretRef: seed, quorumSet: 'G1, G2',",
            "begins with [QUORUM_SET]"),
    ];
    for (case, from, to, advice) in cases {
        let output = text_report(&private_node.replace(from, to));

        assert!(output.contains(advice), "{case}: {output}");
        assert!(!output.contains("cannot be read"), "{case}: {output}");
    }
}

#[test]
fn network_as_a_map_causes_no_further_error_in_quorum_set() {
    let nodes = shared_quorum_group(4).replace(r#""network":"Ours ; 2026""#, r#""network":{"custom":"Ours ; 2026"}"#);

    assert_eq!(error_fields(&nodes), [["spec.network"]; 4]);
}

#[test]
fn exit_code_distinguishes_valid_invalid_and_unreadable_files() {
    for (case, text, expected) in [
        ("valid", valid_node(), 0),
        ("invalid", invalid_node(), EXIT_INVALID),
        ("unreadable", "a: [".to_owned(), EXIT_UNREADABLE),
    ] {
        let file = temp_file(text);
        let mut args = default_args(vec![file.path().to_owned()]);

        for format in [Output::Text, Output::Json, Output::Github] {
            args.output = format;
            assert_eq!(run(&args).0, ExitCode::from(expected), "{case}, {format:?}");
        }
    }
}

#[test]
fn report_escapes_terminal_control_characters() {
    let output = text_report(&invalid_node().replace("{name: a}", r#"{name: "a\e[2Jb"}"#));

    assert!(
        output.contains(r"a\u{1b}[2Jb") && !output.contains('\u{1b}'),
        "{output:?}"
    );
}

#[test]
fn strict_counts_a_warning_as_an_error() {
    let file = temp_file(valid_node().replace("testnet", "tesnet"));

    for (strict, expected) in [(false, 0), (true, EXIT_INVALID)] {
        let mut args = default_args(vec![file.path().to_owned()]);
        args.strict = strict;
        assert_eq!(run(&args).0, ExitCode::from(expected), "strict: {strict}");

        // A missing file takes precedence.
        args.files.push(file.path().with_extension("missing.yaml"));
        assert_eq!(run(&args).0, ExitCode::from(EXIT_UNREADABLE), "strict: {strict}");
    }
}

#[test]
fn unrelated_stateful_set_is_reported_as_not_checked() {
    let set = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: a}\n";

    assert!(text_report(set).contains("StatefulSet a: not checked"));
}

#[test]
fn github_annotation_names_file_and_object() {
    let (reports, unreadable) = check(&[
        ("a,b.yaml".to_owned(), invalid_node()),
        ("c.yaml".to_owned(), "a: [".to_owned()),
    ]);

    let mut out = Vec::new();
    report::write_github_annotations(&reports, &unreadable, &mut out).unwrap();

    let output = String::from_utf8(out).unwrap();
    let field_error = "::error file=a%2Cb.yaml,title=StellarNode a::spec.validatorConfig.peerPort: 11626";
    assert!(output.starts_with(field_error), "{output}");
    let parse_error = "::error::c.yaml: neither YAML nor JSON: line 1";
    assert!(output.contains(parse_error), "{output}");
}

/// Returns `count` StellarNodes with the same `quorumSet`, which lists all of them as `core-1`, `core-2` and so on.
fn shared_quorum_group(count: u8) -> String {
    let mut text = "[[HOME_DOMAINS]]\nHOME_DOMAIN='x.org'\nQUALITY='MEDIUM'\n".to_owned();
    for number in 1..=count {
        let key = stellar_strkey::ed25519::PublicKey([number; 32]).to_string();
        text += &format!(
            "[[VALIDATORS]]\nNAME='core-{number}'\nHOME_DOMAIN='x.org'\nPUBLIC_KEY='{}'\nHISTORY='curl {number}'\n",
            key.as_str()
        );
    }
    let node = |number: u8| {
        let config = json!({ "seedSecretRef": format!("seed-{number}"), "homeDomain": "x.org", "quorumSet": text });
        json!({
            "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": format!("validator-{number}") },
            "spec": { "nodeType": "Validator", "network": "Ours ; 2026", "version": "26.1.0", "validatorConfig": config },
        })
        .to_string()
    };
    (1..=count).map(node).collect()
}

#[test]
fn shared_quorum_set_counts_each_validator_once() {
    for report in reports_for(&shared_quorum_group(4)) {
        assert_eq!(report.errors, []);
        let tolerance = report.tolerance.unwrap();
        assert_eq!((tolerance.validators, tolerance.failures), (4, 1));
    }
}

/// stellar-core adds the node to its own set, and refuses a set of only two. So the two entries suffice only if neither
/// is the node itself. `check` suspects an entry if two nodes share the set, and is sure if it has the node's name.
#[test]
fn too_small_quorum_set_is_an_error_only_if_it_lists_the_node_by_name() {
    let pair = shared_quorum_group(2);
    let start = "spec.validatorConfig.quorumSet: a validator that is listed in this quorum set";
    for report in reports_for(&pair) {
        assert_eq!(report.errors, []);
        let matching = report.warnings.iter().filter(|warning| warning.starts_with(start));
        assert_eq!(matching.count(), 1, "{:?}", report.warnings);
    }

    let first_node = pair.split_inclusive("}}").next().unwrap();
    assert_eq!(error_fields(first_node), [NO_FIELDS]);

    let listed_by_name = first_node.replace("core-1", "validator-1");
    assert_eq!(error_fields(&listed_by_name), [["spec.validatorConfig.quorumSet"]]);
}

#[test]
fn report_is_truncated_when_object_has_many_errors() {
    let output = text_report(&node_with_spec(&format!("sidecars: [{}]", "{},".repeat(15_000))));

    assert!(output.len() < 20_000, "{} bytes", output.len());
    assert!(output.contains("more problems"), "{output}");
}

/// Runs the command on a directory with these files, given as name and content.
fn run_on_directory(files: &[(&str, &str)]) -> (ExitCode, String) {
    let directory = tempfile::tempdir().unwrap();
    for (name, content) in files {
        std::fs::write(directory.path().join(name), content).unwrap();
    }
    run(&default_args(vec![directory.path().to_owned()]))
}

#[test]
fn file_is_read_in_each_encoding_that_kubectl_reads() {
    let text = format!("\u{feff}# Mühle\n{}", valid_node()).replace('\n', "\r\n");
    let units = || text.encode_utf16();
    let windows_1252 = [b"# M\xfchle\n", valid_node().as_bytes()].concat();

    for (encoding, bytes) in [
        ("UTF-8", text.as_bytes().to_vec()),
        ("UTF-16LE", units().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16BE", units().flat_map(u16::to_be_bytes).collect()),
        ("Windows-1252", windows_1252),
    ] {
        let file = temp_file(bytes);

        let (code, output) = run(&default_args(vec![file.path().to_owned()]));

        assert_eq!(code, ExitCode::SUCCESS, "{encoding}: {output}");
        assert!(output.contains("a: fine"), "{encoding}: {output}");
    }
}

#[test]
fn directory_argument_checks_only_its_manifest_files() {
    let valid = valid_node();
    let invalid = node("b", "11626").replace("seed,", "other,");

    let (code, output) = run_on_directory(&[("a.yml", &valid), ("notes.txt", "["), ("empty.yaml", "")]);
    assert_eq!(code, ExitCode::SUCCESS, "{output}");

    let (code, output) = run_on_directory(&[("a.yml", &valid), ("b.yaml", &invalid)]);
    assert_eq!(code, EXIT_INVALID.into(), "{output}");
}

#[test]
fn input_without_objects_or_with_a_kustomization_is_unreadable() {
    let empty_file = temp_file("");
    let empty_file_args = default_args(vec![empty_file.path().to_owned()]);
    let valid = valid_node();
    let kustomization = [("a.yml", valid.as_str()), ("kustomization.yaml", "resources: [a.yml]")];

    for (case, (code, output), message) in [
        (
            "no manifest",
            run_on_directory(&[("notes.txt", "[")]),
            "no file that ends",
        ),
        ("empty file", run(&empty_file_args), "no object"),
        ("kustomization", run_on_directory(&kustomization), "kubectl kustomize"),
    ] {
        assert_eq!(code, EXIT_UNREADABLE.into(), "{case}: {output}");
        assert!(output.contains(message), "{case}: {output}");
    }
}

#[test]
fn wrong_kind_api_version_or_metadata_is_refused() {
    #[rustfmt::skip]
    let cases = [
        ("misspelt kind", "kind: StellarNode", "kind: Stellarnode", "kind"),
        ("no API group", "stellar.org/v1alpha1", "v1alpha1", "apiVersion"),
        ("misspelt API group", "stellar.org/", "Stellar.org/", "apiVersion"),
        ("no apiVersion", "apiVersion: stellar.org/v1alpha1\n", "", "apiVersion"),
        ("no name", "name: a", "namespace: b", "metadata.name"),
        ("numeric name", "name: a", "name: 1", "metadata.name"),
        ("invalid namespace", "name: a", "name: a, namespace: B", "metadata.namespace"),
        ("unknown field", "name: a", "name: a, lables: {b: c}", "metadata.lables"),
        ("labels as a list", "name: a", "name: a, labels: [b]", "metadata.labels"),
        ("invalid label", "name: a", "name: a, labels: {b: c d}", "metadata.labels[b]"),
        ("boolean annotation", "name: a", "name: a, annotations: {b: true}", "metadata.annotations[b]"),
    ];
    for (case, from, to, field) in cases {
        assert_eq!(error_fields(&valid_node().replace(from, to)), [[field]], "{case}");
    }
}

#[test]
fn generated_quorum_set_counts_only_validators_of_the_same_network() {
    let member = |name: &str, network: &str| {
        let text = node(name, "11625").replace("seed,", &format!("{name}, quorum: {{from: Group}},"));
        text.replace("testnet", network) + "---\n"
    };
    let ours = ["a", "b", "c", "d"].map(|name| member(name, "Ours ; 2026")).concat();

    let output = text_report(&(ours + &member("e", "Theirs ; 2026")));

    assert!(
        output.contains("a: the quorum set of 4 tolerates 1 failure"),
        "{output}"
    );
    assert!(
        output.contains("e: the quorum set of 1 tolerates no failure"),
        "{output}"
    );
}

#[test]
fn seed_pasted_into_a_field_is_reported_without_being_printed() {
    let seed = seeds::sample(7);

    for line in ["seedSecretRef: seed", "name: a", "network: testnet", "peerPort: 11625"] {
        let (field, _) = line.split_once(' ').unwrap();

        let output = text_report(&valid_node().replace(line, &format!("{field} {seed}")));

        assert!(output.contains("a secret seed"), "{field} {output}");
        assert!(!output.contains(&seed[..20]), "{field} {output}");
    }
}

#[test]
fn ineffective_setting_gets_a_warning_and_no_error() {
    let shell_variable = "history: {publish: Commands, commands: {get: a $B, put: a}}";
    #[rustfmt::skip]
    let cases = [
        ("unused archive", node_with_config("historyArchiveUrls: ['https://a.example.org']"), "unused without"),
        ("standalone mode", node_with_config("coreConfig: 'RUN_STANDALONE=true'"), "takes no part"),
        ("unknown key", node_with_config("coreConfig: 'PRIORITY_LIST=1'"), "is not a key of stellar-core"),
        ("shell variable", node_with_config(shell_variable), "no shell"),
        ("size without a unit", node_with_spec("storage: {size: '100'}"), "less than 1Mi"),
        ("memory in millibytes", node_with_spec("resources: {limits: {memory: 512m}}"), "less than 1Mi"),
    ];
    for (case, text, warning) in cases {
        let output = text_report(&text);

        assert!(output.contains(warning), "{case}: {output}");
        assert!(!output.contains("error:"), "{case}: {output}");
    }
}

/// A validator of a private network with a generated quorum set, and with these fields in its `validatorConfig`.
fn generated_quorum_node(number: usize, config_fields: &str) -> String {
    let node = node(
        &format!("v{number}"),
        &format!("11625, quorum: {{from: Group}}, {config_fields}"),
    );
    let node = node.replace("testnet", "Ours ; 2026").replace("'1'", "27.1.0");
    format!("---\n{}", node.replace("Ref: seed", &format!("Ref: seed-{number}")))
}

#[test]
fn malformed_upgrade_value_gets_its_unit_or_an_example() {
    for (upgrades, advice) in [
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
        let text = generated_quorum_node(1, &format!("upgrades: {{{upgrades}}}"));

        let output = text_report(&text);

        assert!(output.contains(advice), "{upgrades}: {output}");
        assert_eq!(error_fields(&text)[0].len(), 1, "{upgrades}: {output}");
    }
}

#[test]
fn number_with_a_suffix_gets_error_that_names_its_unit() {
    for (from, to, unit) in [
        ("from: Group", "from: Group, thresholdPercent: 67%", "percent"),
        (
            "nodeType:",
            "terminationGracePeriodSeconds: 30s\n  nodeType:",
            "seconds",
        ),
    ] {
        let output = text_report(&generated_quorum_node(1, "").replace(from, to));

        let expected = format!("is not a whole number of {unit}");
        assert!(output.contains(&expected), "{unit}: {output}");
    }
}

#[test]
fn new_validators_must_agree_on_accelerated_time() {
    let accelerated = "coreConfig: ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING=true";

    for count in [2, 6] {
        // Each bit of `mask` accelerates one validator.
        for mask in 0..1_usize << count {
            let config = |number: usize| if mask >> number & 1 == 1 { accelerated } else { "" };
            let nodes = (0..count).map(|number| generated_quorum_node(number, config(number)));

            let fields = error_fields(&nodes.collect::<String>()).concat();

            let all_agree = mask == 0 || mask.count_ones() as usize == count;
            assert_eq!(fields.is_empty(), all_agree, "{count} validators, mask {mask:b}");
        }
    }
}

#[test]
fn generated_quorum_set_allows_at_most_100_active_validators() {
    let hundred: String = (1..=100).map(|number| generated_quorum_node(number, "")).collect();
    let active = generated_quorum_node(101, "");
    let suspended = active.replace("nodeType:", "suspended: true\n  nodeType:");

    assert_eq!(error_fields(&format!("{hundred}{suspended}")).concat(), NO_FIELDS);
    assert_eq!(
        error_fields(&format!("{hundred}{active}"))[100],
        ["spec.validatorConfig.quorum"]
    );
}

#[test]
fn parent_directory_of_overlays_is_refused_with_and_without_kustomize() {
    let parent = tempfile::tempdir().unwrap();
    std::fs::create_dir(parent.path().join("overlay")).unwrap();
    std::fs::write(parent.path().join("overlay/Kustomization"), "").unwrap();

    let error = list_files(parent.path()).unwrap_err();
    assert!(error.to_string().contains("add -k"), "{error}");

    let error = render_kustomization(parent.path()).unwrap_err();
    assert!(error.to_string().contains("no kustomization.yaml"), "{error}");
}

#[test]
fn public_key_annotation_gets_warning_when_it_differs_from_seed() {
    let seed = Seed::random().unwrap();
    let other_seed = Seed::random().unwrap();
    let secret = format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: seed-1}}\nstringData: {{STELLAR_CORE_SEED: {}}}\n",
        seed.expose()
    );
    let advice = format!("does not match the validator's seed: set it to {}", seed.public_key());

    for (case, key, warns) in [
        ("matching key", seed.public_key(), false),
        ("another key", other_seed.public_key(), true),
        ("invalid key", "G", true),
    ] {
        let metadata = format!("name: v1, annotations: {{stellar.org/public-key: {key}}}");
        let node = generated_quorum_node(1, "").replace("name: v1", &metadata);

        let output = text_report(&format!("{secret}{node}"));

        assert_eq!(output.contains(&advice), warns, "{case}: {output}");
        // This is the warning about an unknown annotation.
        assert!(!output.contains("means nothing"), "{case}: {output}");
    }
}

#[test]
fn no_output_format_shows_a_part_of_a_seed() {
    let seed = seeds::sample(7);

    for template in [
        "kind: SEED".to_owned(),
        "SEED: 1\nSEED: 2".to_owned(),
        "kind: *SEED".to_owned(),
        "kind: StellarNode\napiVersion: SEED/v1".to_owned(),
        node_with_config("SEED: 1"),
        node_with_config("knownPeers: [SEED, SEED]"),
        node_with_config("coreConfig: 'SEED=1'"),
        node_with_config("history: {publish: Commands, commands: {get: 'a {SEED}', put: a}}"),
    ] {
        let file = temp_file(template.replace("SEED", &seed));
        let mut args = default_args(vec![file.path().to_owned()]);

        for format in [Output::Text, Output::Json, Output::Github] {
            args.output = format;
            let (_, output) = run(&args);
            assert!(!output.to_uppercase().contains(&seed[..12]), "{template}: {output}");
        }
    }
}

#[test]
fn duplicate_addresses_are_reported_unless_quorum_set_is_oversized() {
    // Each entry is a TOML table, and a text with more than 5,000 tables is not parsed.
    for (entries, is_reported) in [(2, true), (5001, false)] {
        let set = "[[VALIDATORS]]\nHOME_DOMAIN='a.org'\nPUBLIC_KEY='G'\nADDRESS='a'\n".repeat(entries);

        let output = text_report(&node_with_config(&format!("homeDomain: a.org, quorumSet: {set:?}")));

        assert_eq!(
            output.contains("have the same ADDRESS"),
            is_reported,
            "{entries}: {output}"
        );
    }
}
