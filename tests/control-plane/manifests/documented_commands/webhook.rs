//! The examples of the README and of docs/webhook.md, compared with what a running install does.

use regex::Regex;
use serde_json::Value;
use test_kit::{DEFAULT_TIMEOUT, Validators, wait_for};

use super::page::{Section, Shell};
use super::{overlay, tries, types};
use crate::deployed::Deployed;

const PAGE: &str = "docs/webhook.md";
const CREATE: &str = "kubectl create --namespace stellar -f -";

/// The object of a `diff` block, without and with its `+` lines.
fn before_and_after(section: &Section) -> [String; 2] {
    let block = section.block("\n+");
    [&[' '][..], &[' ', '+']].map(|signs| {
        let lines = block.lines().filter_map(|line| line.strip_prefix(signs));
        lines.collect::<Vec<_>>().join("\n")
    })
}

/// The annotations and the spec that the API server would store.
fn admitted(object: &str) -> [Value; 2] {
    let stored = tries(&format!("{CREATE} --dry-run=server -o json"), object).expect_success(object);
    let mut stored: Value = serde_json::from_str(&stored).expect("JSON");
    [stored["metadata"]["annotations"].take(), stored["spec"].take()]
}

/// Types each `$` line of a section, and expects the lines below it. Line breaks and IP addresses may differ.
fn assert_transcript(section: &Section) {
    let address = Regex::new(r"\d+(\.\d+){3}").expect("a pattern");
    let plain = |text: &str| {
        address
            .replace_all(text, "IP")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    for exchange in section.block("$ ").split("$ ").skip(1) {
        let (command, shown) = exchange.split_once('\n').expect("its output");
        let output = tries(command, "");
        assert_eq!(plain(&format!("{}{}", output.stdout, output.stderr)), plain(shown));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_show_what_the_webhook_and_the_loop_do() {
    let _deployed = Deployed::of(overlay());
    let shell = Shell::new();
    shell.types(&Section::of("docs/install.md", "## A namespace that already runs pods").block("kubectl label"));
    shell.follows(&Section::of(PAGE, "# The admission webhook"));
    let readme = Section::of("README.md", "## What it does");
    let [node, mutated_node] = before_and_after(&readme);
    let of_page = before_and_after(&Section::of(PAGE, "### To a validator's StellarNode"));
    assert_eq!(of_page, [node.as_str(), &mutated_node]);
    let [set, mutated_set] = before_and_after(&Section::of(PAGE, "### To a StatefulSet"));
    let (admitted_node, admitted_set) = (admitted(&node), admitted(&set));

    let validators = Validators::new(2);
    for number in 1..=2 {
        tries(CREATE, &validators.secret(number).to_string()).expect_success("a seed");
        tries(CREATE, &node.replace("validator-1", &Validators::name(number))).expect_success("a validator");
    }
    tries(CREATE, &set).expect_success("the StatefulSet");
    wait_for("the list to have both validators", DEFAULT_TIMEOUT, async || {
        let list = "kubectl get configmap stellar-peers --namespace stellar -o jsonpath={.data.KNOWN_PEERS}";
        (tries(list, "").stdout.lines().count() == 2).then_some(())
    })
    .await;
    assert_transcript(&readme);
    assert_transcript(&Section::of(PAGE, "## What it refuses"));

    // While it is down.
    types("kubectl delete deployment stellar-operator --namespace stellar --cascade=foreground");
    types("kubectl annotate stellarnode validator-1 --namespace stellar stellar.org/pause-restarts=true");
    types("kubectl annotate statefulset my-core --namespace stellar --overwrite stellar.org/peer-port=11626");
    let scaled = tries("kubectl scale statefulset my-core --namespace stellar --replicas=2", "");
    assert!(scaled.stderr.contains("a validator has one pod"), "{}", scaled.stderr);
    types("kubectl delete stellarnode/validator-1 statefulset/my-core --namespace stellar");
    let refused = tries(CREATE, &node).stderr;
    assert!(refused.contains("failed calling webhook"), "{refused}");

    // Without the webhook, only the `+` lines give the same objects. So the pages show all that it adds.
    types("kubectl delete validatingwebhookconfigurations stellar-operator-stellar");
    wait_for(
        "the API server to stop calling the webhook",
        DEFAULT_TIMEOUT,
        async || {
            tries(&format!("{CREATE} --dry-run=server"), &node)
                .success
                .then_some(())
        },
    )
    .await;
    for (written, shown, expected) in [(node, mutated_node, admitted_node), (set, mutated_set, admitted_set)] {
        assert_ne!(admitted(&written), expected);
        assert_eq!(admitted(&shown), expected);
    }
}
