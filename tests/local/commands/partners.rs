//! `status` and `peers quorum` for validators that trust others outside the cluster, or that share a machine.

use serde_json::{Value, json};
use test_kit::Validators;

use crate::recorded_cluster::RecordedCluster;
use crate::status::assert_screen;

/// Returns the healthy cluster, whose four validators also trust `p1` to `p3`. Five of the seven form a quorum.
///
/// `p1` has the same home domain as the four. The validators receive no votes from the first `missing_count` partners.
async fn cluster_with_partners(network: &str, missing_count: usize) -> RecordedCluster {
    let cluster = RecordedCluster::start("healthy").await;
    let partners = Validators::new(3);
    let partner_keys = [1, 2, 3].map(|number| json!(partners.public_key(number)));
    let entry = |number: usize, domain: &str| {
        let key = partners.public_key(number);
        format!("[[VALIDATORS]]\nNAME='p{number}'\nHOME_DOMAIN='{domain}'\nPUBLIC_KEY='{key}'\n")
    };
    let third = format!("NODE_NAMES=['{} p3']\n", partners.public_key(3));
    let quorum_set = third + &entry(1, "a.example") + &entry(2, "b.example");

    let mut content = cluster.content();
    let mut keys = partner_keys.to_vec();
    for node in content.objects.iter_mut().filter(|node| node["kind"] == "StellarNode") {
        node["spec"]["network"] = json!(network);
        if node["spec"]["nodeType"] == "Validator" {
            keys.push(node["status"]["peers"]["publicKey"].clone());
            let config = json!({ "quorumSet": quorum_set, "quorum": null, "homeDomain": "a.example" });
            json_patch::merge(&mut node["spec"]["validatorConfig"], &config);
        }
    }
    content.quorum_report = json!({ "set": { "t": 5, "v": keys }, "missing": partner_keys[..missing_count] });
    drop(content);
    cluster
}

const PRIVATE: &str = "Standalone Network ; February 2017";

#[tokio::test]
async fn outside_validators_get_rows_and_count_in_the_verdict() {
    #[rustfmt::skip]
    let cases = [
        (0, "Healthy: 7 of 7 validators vote, and 2 can fail.", "p2 voting - - b.example"),
        (1, "Degraded: 6 of 7 validators vote, and 1 can fail.", "p1 not heard - - a.example"),
        (2, "Degraded: 5 of 7 validators vote, and no other can fail.", "p3 voting - - outside"),
    ];
    for (missing_count, verdict, row) in cases {
        let cluster = cluster_with_partners(PRIVATE, missing_count).await;

        let screen = assert_screen(verdict, verdict, "NAME", async || cluster.on_terminal("status").await.1).await;

        println!("{screen}");
        let has_row = |line: &str| line.split_whitespace().eq(row.split(' '));
        assert!(screen.lines().any(has_row), "{screen}");
        assert!(screen.lines().all(|line| line.len() <= 80), "{screen}");
        assert_eq!(screen.contains("NotHeard"), missing_count > 0, "{screen}");
        let can_fail = format!("\"canFail\": {}", 2 - missing_count);
        let first_row = async || cluster.piped("peers quorum -o json").await.split('}').take(1).collect();
        assert_screen("peers quorum", "[", &can_fail, first_row).await;
    }
}

#[tokio::test]
async fn public_network_shows_the_own_organisation_and_counts_the_others() {
    let cluster = cluster_with_partners("testnet", 0).await;

    let count = "Trusted  2 of 2 validators of other organisations vote\n";
    let screen = assert_screen("testnet", "", count, async || cluster.piped("status").await).await;

    assert!(screen.contains("\np1 ") && !screen.contains("p2"), "{screen}");
}

#[tokio::test]
async fn line_names_each_machine_whose_loss_would_halt_the_network() {
    for (machines, expected) in [
        (["a", "b", "c", "d"], None),
        (["a", "a", "b", "c"], Some("Machine  losing a would halt the network")),
        (
            ["a", "a", "b", "b"],
            Some("Machine  losing a or b would halt the network"),
        ),
    ] {
        let cluster = RecordedCluster::start("healthy").await;
        for (number, machine) in (1..).zip(machines) {
            let placement = json!({ "spec": { "nodeName": machine } });
            cluster
                .content()
                .patch(&format!("Pod/validator-{number}-0"), &placement);
        }

        let screen = cluster.piped("status").await;

        assert_eq!(
            screen.lines().find(|line| line.starts_with("Machine")),
            expected,
            "{screen}"
        );
    }
}

#[tokio::test]
async fn json_has_the_verdict_and_exactly_the_documented_fields() {
    let cluster = cluster_with_partners(PRIVATE, 1).await;
    let verdict = r#""verdict": "Degraded""#;

    let text = assert_screen("json", "{", verdict, async || cluster.piped("status -o json").await).await;

    let status: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(status["canFail"], 1, "{text}");
    assert_eq!(status["problems"][0]["node"], "p1", "{text}");
    assert_eq!(status["rows"][0]["state"], "voting", "{text}");

    let mut fields = Vec::new();
    for (prefix, object) in [
        ("", &status),
        ("problems[].", &status["problems"][0]),
        ("rows[].", &status["rows"][0]),
    ] {
        fields.extend(object.as_object().unwrap().keys().map(|name| format!("{prefix}{name}")));
    }
    let page = std::fs::read_to_string(test_kit::root().join("docs/commands.md")).unwrap();
    let section = page.split("### JSON").nth(1).unwrap().split("\n#").next().unwrap();
    let cells = section
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let mut documented: Vec<&str> = cells.collect();
    fields.sort();
    documented.sort_unstable();
    assert_eq!(fields, documented);
}

#[tokio::test]
async fn long_domain_is_shortened_in_the_table_but_not_in_json() {
    let cluster = cluster_with_partners(PRIVATE, 0).await;
    let domain = "stellar.payments.subsidiary.of.a.large.partner.example";
    for node in &mut cluster.content().objects {
        if let Some(Value::String(quorum_set)) = node.pointer_mut("/spec/validatorConfig/quorumSet") {
            *quorum_set = quorum_set.replace("b.example", domain);
        }
    }

    let screen = assert_screen("table", "Healthy", "…", async || {
        cluster.on_terminal("status").await.1
    })
    .await;
    let json = cluster.piped("status -o json").await;

    assert!(screen.lines().all(|line| line.chars().count() <= 80), "{screen}");
    assert!(json.contains(domain), "{json}");
}

#[tokio::test]
async fn public_network_names_no_missing_validator_of_another_organisation() {
    let cluster = cluster_with_partners("testnet", 2).await;

    let count = "Trusted  1 of 2 validators of other organisations vote\n";
    let screen = assert_screen("testnet", "", count, async || cluster.piped("status").await).await;

    assert!(screen.contains("p1") && !screen.contains("p2"), "{screen}");
}
