//! Tests that the settings of the old pod still mean the same in the new one.

use serde_json::{Value, json};

use super::fixtures::{Manifests, PATHS, assert_contains, assert_not_contains, core_config, try_import};

/// The containers are `core` and `exporter`. The ledger is on `disk`, and the operator reserves the name `tmp`.
fn old_pod() -> Manifests {
    let manifests = Manifests::new(PATHS, &["disk:/ledger", "spare:/spare", "tmp:/scratch"]);
    let mut manifests = manifests.with_volume(json!({ "name": "tmp", "emptyDir": {} }));
    let exporter = json!({ "name": "exporter", "image": "exporter:1" });
    manifests.pod()["containers"].as_array_mut().unwrap().push(exporter);
    manifests
}

fn with_env(env: Value) -> Manifests {
    let mut manifests = old_pod();
    manifests.pod()["containers"][0]["env"] = env;
    manifests
}

#[test]
fn annotations_get_the_new_names_of_containers_and_volumes() {
    let apparmor = "container.apparmor.security.beta.kubernetes.io";
    let mut manifests = old_pod();
    manifests.set["spec"]["template"]["metadata"]["annotations"] = json!({
        format!("{apparmor}/core"): "runtime/default",
        format!("{apparmor}/exporter"): "runtime/default",
        "backup.velero.io/backup-volumes": "disk, spare,tmp,injected",
        "backup.velero.io/backup-volumes-excludes": "settings",
        "pre.hook.backup.velero.io/container": "core",
        "ad.datadoghq.com/core.logs": "[]",
        "team": "a",
    });

    let output = manifests.import();

    let expected = json!({
        format!("{apparmor}/stellar-core"): "runtime/default",
        "backup.velero.io/backup-volumes": "data,own-tmp,injected",
        "pre.hook.backup.velero.io/container": "stellar-core",
        "ad.datadoghq.com/core.logs": "[]",
        "team": "a",
    });
    assert_eq!(output.spec()["podAnnotations"], expected);
    output.assert_printed("backup-volumes-excludes");
    output.assert_printed("ad.datadoghq.com/core.logs seems to name");
    output.assert_not_printed("team seems");
}

#[test]
fn variables_read_the_resources_of_containers_that_exist() {
    let memory_of = |name: &str, container: &str| {
        let reference = json!({ "containerName": container, "resource": "limits.memory" });
        json!({ "name": name, "valueFrom": { "resourceFieldRef": reference } })
    };

    let output = with_env(json!([memory_of("OWN", "core"), memory_of("OTHER", "exporter")])).import();

    assert_eq!(output.spec()["env"], json!([memory_of("OWN", "stellar-core")]));
    output.assert_printed("OTHER");
}

#[test]
fn variable_with_a_password_keeps_its_value() {
    for (value, expected) in [
        ("http://me:$(WORD)@egress", "http://me:walnut@egress"),
        ("http://$(WORD):hunter2@$(WORD)", "http://walnut:hunter2@walnut"),
        (
            "http://me:hunter2$$(WORD)$$$@egress",
            "http://me:hunter2$(WORD)$$@egress",
        ),
        ("http://me:hunter2$(OTHER)@egress", "http://me:hunter2$(OTHER)@egress"),
    ] {
        let env = json!([{ "name": "WORD", "value": "walnut" }, { "name": "https_proxy", "value": value }]);

        let output = with_env(env).import();

        // Evaluate the variables in order, as the kubelet does.
        let mut values: Vec<(String, String)> = Vec::new();
        for variable in output.spec()["env"].as_array().unwrap() {
            let text = match variable["valueFrom"]["secretKeyRef"]["key"].as_str() {
                Some(file) => output.read(&format!("secrets/{file}")),
                None => values
                    .iter()
                    .fold(variable["value"].as_str().unwrap().to_owned(), |text, (name, value)| {
                        text.replace(&format!("$({name})"), value)
                    }),
            };
            values.push((variable["name"].as_str().unwrap().to_owned(), text));
        }
        assert_eq!(values.last().unwrap(), &("https_proxy".to_owned(), expected.to_owned()));
        assert_not_contains(value, &output.read("node.yaml"), "hunter2");
        assert_eq!(
            output.steps.contains("no earlier variable"),
            value.contains("OTHER"),
            "{value}"
        );
    }
}

#[test]
fn validator_with_an_own_image_is_imported_although_it_mentions_a_captive_core() {
    let mut manifests = with_env(json!([{ "name": "ENABLE_CAPTIVE_CORE", "value": "false" }]));
    manifests.pod()["containers"].as_array_mut().unwrap().truncate(1);
    manifests.pod()["containers"][0]["image"] = json!("example.org/own:27.1.0");

    assert_eq!(manifests.import().spec()["nodeType"], "Validator");
}

#[test]
fn image_of_horizon_is_refused_although_its_config_validates() {
    let mut manifests = Manifests::usual();
    manifests.pod()["containers"][0]["image"] = json!("stellar/stellar-horizon:27.0.0");

    let error = try_import(&[&manifests.text()], &[]).unwrap_err();

    assert_contains("image", &error, "runs the captive core");
}

#[test]
fn possible_reference_to_the_old_container_gets_a_note() {
    let path = "metadata.annotations['container.apparmor.security.beta.kubernetes.io/core']";
    let mut manifests = with_env(json!([
        { "name": "PROFILE", "valueFrom": { "fieldRef": { "fieldPath": path } } },
        { "name": "ATTRIBUTES", "value": "team=a,k8s.container.name=core" },
        { "name": "UNRELATED", "value": "hardcore" },
    ]));
    manifests.set["spec"]["template"]["metadata"]["annotations"] = json!({ "fluentbit.io/parser-core": "json" });

    let output = manifests.import();

    for setting in ["PROFILE", "ATTRIBUTES", "fluentbit.io/parser-core"] {
        output.assert_printed(&format!("{setting} seems to name"));
    }
    output.assert_not_printed("UNRELATED seems");
}

#[test]
fn captive_core_never_becomes_a_validator() {
    for (case, container) in [
        ("image", json!({ "image": "stellar/stellar-horizon:27.0.0" })),
        (
            "command",
            json!({ "command": ["sh", "-c", "exec /usr/bin/stellar-rpc"] }),
        ),
        (
            "flag",
            json!({ "args": ["--captive-core-config-path=/config/stellar-core.cfg"] }),
        ),
        (
            "variable",
            json!({ "env": [{ "name": "CAPTIVE_CORE_CONFIG_PATH", "value": "/config" }] }),
        ),
        ("container's name", json!({ "name": "horizon" })),
        ("ingestion", json!({ "env": [{ "name": "INGEST", "value": "true" }] })),
        (
            "ConfigMap",
            json!({ "envFrom": [{ "configMapRef": { "name": "env" } }] }),
        ),
    ] {
        let mut manifests = Manifests::usual();
        let data = json!({ "CAPTIVE_CORE_CONFIG_PATH": "/config" });
        manifests
            .others
            .push(json!({ "kind": "ConfigMap", "metadata": { "name": "env" }, "data": data }));
        manifests.pod()["containers"][0]["image"] = json!("example.org/own:27.1.0");
        let config = core_config(PATHS).replace("NODE_IS_VALIDATOR=true", "");
        manifests.config_map["data"]["stellar-core.cfg"] = json!(config);
        let plain = try_import(&[&manifests.text()], &[]).err().unwrap_or_default();
        json_patch::merge(&mut manifests.pod()["containers"][0], &container);

        let error = try_import(&[&manifests.text()], &[]).unwrap_err();

        assert_contains(case, &error, "runs the captive core");
        assert_not_contains(case, &plain, "runs the captive core");
    }
}
