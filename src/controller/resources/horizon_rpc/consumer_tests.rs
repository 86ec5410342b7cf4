use super::*;
use crate::controller::model::options::PodSecurity;
use crate::controller::model::upstream::{NoUpstream, needs_upstream};
use crate::crd::CompleteNode;

const NETWORK: &str = "Orchard ; 2026";

fn key(number: u8) -> String {
    stellar_strkey::ed25519::PublicKey([number; 32])
        .to_string()
        .as_str()
        .to_owned()
}

fn node(name: &str, mut rest: Value, more: &Value) -> CompleteNode {
    json_patch::merge(
        &mut rest,
        &json!({
            "metadata": { "name": name, "namespace": "stellar", "uid": name },
            "spec": { "network": NETWORK, "version": "27.0.0" },
        }),
    );
    json_patch::merge(&mut rest, more);
    serde_json::from_value(rest).unwrap()
}

/// Validators with a generated quorum set of all of them.
fn validators(count: u8, more: &Value) -> Vec<StellarNode> {
    let set = json!({ "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": (1..=count).map(key).collect::<Vec<_>>() });
    let one = |number: u8| {
        let validator = json!({
            "spec": { "nodeType": "Validator", "validatorConfig": { "quorum": { "from": "Group" } } },
            "status": { "peers": { "publicKey": key(number), "quorum": set } },
        });
        node(&format!("v{number}"), validator, more).base
    };
    (1..=count).map(one).collect()
}

fn rpc(config: &Value) -> CompleteNode {
    node(
        "rpc",
        json!({ "spec": { "nodeType": "SorobanRpc", "sorobanConfig": config } }),
        &json!({}),
    )
}

fn built(node: &CompleteNode, validators: &[StellarNode]) -> HorizonRpcObjects {
    built_after(None, node, validators)
}

fn built_after(
    before: Option<&HorizonRpcObjects>,
    node: &CompleteNode,
    validators: &[StellarNode],
) -> HorizonRpcObjects {
    let stored = before.map(|before| serde_json::from_value(before.deployment.clone()).unwrap());
    let settings = BuildSettings {
        operator_image: "operator".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        pod_security: PodSecurity::default(),
    };
    build(
        node.into(),
        &Upstream::for_consumer(&node.base, validators.iter()).unwrap(),
        stored.as_ref(),
        &settings,
    )
    .unwrap()
}

fn captive(objects: &HorizonRpcObjects) -> Value {
    let text = objects.config_map.as_ref().unwrap()["data"][labels::CAPTIVE_CORE_KEY]
        .as_str()
        .unwrap();
    assert_eq!(
        core_config::unlisted_keys(text),
        [""; 0],
        "both programs exit at a key that they do not know"
    );
    json!(text.parse::<toml::Table>().unwrap())
}

fn template(objects: &HorizonRpcObjects) -> &Value {
    &objects.deployment["spec"]["template"]
}

fn variable<'a>(objects: &'a HorizonRpcObjects, name: &str) -> Vec<&'a Value> {
    let all = template(objects)["spec"]["containers"][0]["env"]
        .as_array()
        .unwrap()
        .iter();
    all.filter(|one| one["name"] == name).map(|one| &one["value"]).collect()
}

#[test]
fn it_gets_peers_quorum_set_and_archives_and_no_label_of_the_group() {
    let objects = built(&rpc(&json!({})), &validators(4, &json!({})));
    let config = captive(&objects);
    assert_eq!(
        config["PREFERRED_PEERS"][3],
        "v4-0.v4-headless.stellar.svc.cluster.local:11625"
    );
    assert_eq!(
        config["QUORUM_SET"],
        json!({ "THRESHOLD_PERCENT": 67, "VALIDATORS": [key(1), key(2), key(3), key(4)] })
    );
    assert!(
        config["HISTORY"]["peers"]["get"]
            .as_str()
            .unwrap()
            .contains("-L --max-redirs 1 http://127.0.0.1:11629/peers/{0}")
    );
    assert_eq!(
        variable(&objects, "HISTORY_ARCHIVE_URLS"),
        ["http://127.0.0.1:11629/peers"]
    );
    assert_eq!(
        template(&objects)["spec"]["initContainers"][1]["startupProbe"]["httpGet"]["path"],
        "/checkpoint"
    );
    assert_eq!(template(&objects)["metadata"]["labels"].get(labels::PEERS), None);
}

#[test]
fn only_another_quorum_set_replaces_its_pods() {
    let node = rpc(&json!({}));
    let before = built(&node, &validators(4, &json!({})));
    let mut group = validators(4, &json!({}));
    group[3].spec.suspended = true;
    let suspended = built(&node, &group);
    assert_ne!(suspended.config_map, before.config_map);
    assert_eq!(template(&suspended), template(&before));
    assert_ne!(template(&built(&node, &validators(5, &json!({})))), template(&before));
}

#[test]
fn a_server_with_a_volume_keeps_its_pod_while_its_quorum_set_serves() {
    let with_volume = |version: &str| {
        let spec = json!({ "nodeType": "SorobanRpc", "sorobanConfig": {}, "storage": { "size": "1Gi" } });
        node(
            "rpc",
            json!({ "spec": spec }),
            &json!({ "spec": { "version": version } }),
        )
    };
    let (lasting, upgraded, without) = (with_volume("27.0.0"), with_volume("27.1.0"), rpc(&json!({})));
    for (before, after, count, trusted) in [
        (&lasting, &lasting, 5, 4),
        (&lasting, &lasting, 3, 4),
        (&lasting, &lasting, 7, 7),
        (&lasting, &upgraded, 5, 5),
        (&without, &without, 5, 5),
    ] {
        let before = built(before, &validators(4, &json!({})));
        let after = built_after(Some(&before), after, &validators(count, &json!({})));
        let config = captive(&after);
        assert_eq!(
            config["QUORUM_SET"]["VALIDATORS"],
            json!((1..=trusted).map(key).collect::<Vec<_>>())
        );
        assert_eq!(config["PREFERRED_PEERS"].as_array().unwrap().len(), usize::from(count));
        assert_eq!(template(&after) == template(&before), trusted == 4, "{count}");
    }
}

#[test]
fn explicit_settings_win() {
    let group = validators(4, &json!({}));
    let own_set = format!("[QUORUM_SET]\nVALIDATORS=['{}']\n", key(9));
    let config = captive(&built(&rpc(&json!({ "captiveCoreConfig": own_set })), &group));
    assert_eq!(
        (&config["QUORUM_SET"]["VALIDATORS"], config.get("FAILURE_SAFETY")),
        (&json!([key(9)]), None)
    );

    let given = json!({ "captiveCoreConfig": "PREFERRED_PEERS=['a:1']", "historyArchiveUrls": ["http://archive"] });
    let objects = built(&rpc(&given), &group);
    let config = captive(&objects);
    assert_eq!(
        (&config["PREFERRED_PEERS"], config.get("HISTORY")),
        (&json!(["a:1"]), None)
    );
    assert_eq!(variable(&objects, "HISTORY_ARCHIVE_URLS"), ["http://archive"]);
    assert_eq!(
        template(&objects)["spec"]["initContainers"].as_array().unwrap().len(),
        1
    );

    let both = json!({ "captiveCoreConfig": own_set, "historyArchiveUrls": ["http://archive"] });
    assert!(!needs_upstream(&rpc(&both).base.spec));
}

#[test]
fn accelerated_time_is_set_in_all_places_and_a_given_variable_stays() {
    let keys = "ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING=true\nTESTING_SOROBAN_HIGH_LIMIT_OVERRIDE=true";
    let group = validators(1, &json!({ "spec": { "validatorConfig": { "coreConfig": keys } } }));
    let horizon = json!({ "spec": { "nodeType": "Horizon", "horizonConfig": { "databaseSecretRef": "db" } } });
    let objects = built(&node("api", horizon.clone(), &json!({})), &group);
    assert_eq!(captive(&objects)["TESTING_SOROBAN_HIGH_LIMIT_OVERRIDE"], true);
    assert_eq!(variable(&objects, "CHECKPOINT_FREQUENCY"), ["8"]);
    assert_eq!(variable(&objects, RATE_LIMIT), ["0"]);
    assert!(
        variable(&objects, "HISTORY_RETENTION_COUNT").is_empty(),
        "no default prunes a database"
    );

    let env = json!([{ "name": RATE_LIMIT, "value": "9" }, { "name": "CHECKPOINT_FREQUENCY", "value": "9" }]);
    let objects = built(&node("api", horizon, &json!({ "spec": { "env": env } })), &group);
    assert_eq!(
        [
            variable(&objects, RATE_LIMIT),
            variable(&objects, "CHECKPOINT_FREQUENCY")
        ],
        [["9"], ["9"]]
    );
}

#[test]
fn whom_it_follows() {
    let by_hand = json!({ "spec": { "validatorConfig": { "quorum": null } } });
    let list = |name: &str| json!({ "spec": { "validatorConfig": { "knownPeersRef": { "name": name } } } });
    for (group, expected) in [
        (validators(4, &json!({})), Ok((67, 4))),
        (validators(3, &by_hand), Ok((51, 3))),
        (validators(3, &list("other")), Ok((67, 3))),
        (
            [validators(3, &list("other")), validators(2, &json!({}))].concat(),
            Ok((67, 2)),
        ),
        (
            [validators(3, &list("one")), validators(2, &list("other"))].concat(),
            Err(NoUpstream::SeveralGroups),
        ),
        (
            validators(4, &json!({ "status": { "peers": { "quorum": null } } })),
            Err(NoUpstream::NotYet),
        ),
        (
            validators(4, &json!({ "spec": { "suspended": true } })),
            Err(NoUpstream::NotYet),
        ),
        (
            validators(4, &json!({ "spec": { "network": "Another" } })),
            Err(NoUpstream::NoGroup),
        ),
        (
            validators(4, &json!({ "metadata": { "namespace": "other" } })),
            Err(NoUpstream::NoGroup),
        ),
    ] {
        let found = Upstream::for_consumer(&rpc(&json!({})).base, group.iter());
        assert_eq!(
            found.map(|one| (one.quorum_set.threshold_percent, one.quorum_set.validators.len())),
            expected
        );
    }
}

/// A LimitRange with a minimum above their defaults refuses the whole pod.
#[test]
fn the_sidecars_have_the_helper_resources_of_the_spec() {
    let amount = json!({ "cpu": "100m", "memory": "128Mi" });
    let resources = json!({ "requests": amount, "limits": amount });
    let horizon = |resources: &Value| {
        let config = json!({ "databaseSecretRef": "db", "helperResources": resources });
        let spec = json!({ "spec": { "nodeType": "Horizon", "horizonConfig": config } });
        node("horizon", spec, &json!({}))
    };
    for server in [rpc(&json!({ "helperResources": resources })), horizon(&resources)] {
        let deployment = built(&server, &validators(4, &json!({}))).deployment;
        let sidecars = &deployment["spec"]["template"]["spec"]["initContainers"];
        assert_eq!([&sidecars[0]["resources"], &sidecars[1]["resources"]], [&resources; 2]);
    }
    for wrong in [json!({ "limits": { "cpu": "much" } }), json!({ "limits": [] })] {
        let error = check_admission((&horizon(&wrong)).into()).unwrap_err().to_string();
        assert!(error.contains("spec.horizonConfig.helperResources.limits"), "{error}");
    }
}
