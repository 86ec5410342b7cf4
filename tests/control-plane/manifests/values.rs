//! Each value of the chart has the documented effect, and unknown values are refused.

use serde_json::{Value, json};

use crate::rendering::{
    NAMESPACE, Objects, helm_template, manifest_path, of_kind, only_of_kind, operator_container, operator_environment,
    parse_objects, render_chart, run,
};

/// Renders the chart with these values. A key may be a path such as `watch.namespaces`.
fn render_with(values: &Value) -> Objects {
    let values = values.as_object().expect("values").iter();
    let set: Vec<String> = values.map(|(key, value)| format!("--set-json={key}={value}")).collect();
    let set: Vec<&str> = set.iter().map(String::as_str).collect();
    parse_objects(&render_chart(NAMESPACE, &set))
}

/// The error of `helm template`, which must fail with these arguments.
fn template_error(arguments: &[&str]) -> String {
    let output = helm_template(NAMESPACE, arguments);
    assert!(!output.success, "{arguments:?} were accepted");
    output.stderr
}

#[test]
fn chart_passes_lint() {
    run("helm", ["lint", "--strict", &manifest_path("chart")]).expect_success("helm lint");
}

#[test]
fn invalid_values_are_refused_by_name() {
    for (value, field) in [
        ("replica=3", "replica"),
        ("image.name=other", "name"),
        ("watch.allNamespace=true", "allNamespace"),
        ("replicas=0", "replicas"),
        ("replicas=two", "replicas"),
        ("certManager=true", "certManager"),
        ("watch.namespaces={Not A Name}", "namespaces"),
        ("watch.namespaces={one},watch.allNamespaces=true", "watch"),
        ("podLabels.number=1", "podLabels"),
        ("image.pullPolicy=Sometimes", "pullPolicy"),
        ("image.digest=latest", "digest"),
        ("webhookPort=0", "webhookPort"),
        ("podSecurity=none", "podSecurity"),
    ] {
        let error = template_error(&["--set", value]);

        let names_field = error.lines().any(|line| line.starts_with("- ") && line.contains(field));
        assert!(names_field, "{value}: {error}");
    }
}

#[test]
fn chart_refuses_kubernetes_older_than_1_32() {
    let error = template_error(&["--kube-version", "1.31.0"]);

    assert!(error.contains("1.32"), "{error}");
}

#[test]
fn disabling_a_feature_omits_only_its_objects() {
    for (switch, kinds) in [
        ("crds.install", vec!["CustomResourceDefinition"]),
        ("networkPolicy.enabled", vec!["NetworkPolicy"]),
        ("podDisruptionBudget.enabled", vec!["PodDisruptionBudget"]),
        (
            "admissionPolicy.enabled",
            vec!["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"],
        ),
    ] {
        let mut expected = render_with(&json!({}));
        expected.retain(|[kind, ..], _| !kinds.contains(&kind.as_str()));

        assert_eq!(render_with(&json!({ switch: false })), expected, "{switch}");
    }
}

#[test]
fn each_watched_namespace_gets_rights_and_webhooks() {
    let objects = render_with(&json!({ "watch.namespaces": ["one", "two"] }));

    assert_eq!(operator_environment(&objects)["WATCH_NAMESPACE"], "one,two");
    for kind in ["Role", "RoleBinding"] {
        let node_rights =
            of_kind(&objects, kind).filter(|object| object["metadata"]["name"] == "stellar-operator-nodes");
        let namespaces: Vec<&Value> = node_rights.map(|object| &object["metadata"]["namespace"]).collect();
        assert_eq!(namespaces, ["one", "two"], "{kind}");
    }
    for kind in ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"] {
        for webhook in only_of_kind(&objects, kind)["webhooks"].as_array().unwrap() {
            let selector = &webhook["namespaceSelector"]["matchExpressions"][0];
            assert_eq!(selector["operator"], "In", "{kind}");
            assert_eq!(selector["values"], json!(["one", "two"]), "{kind}");
        }
    }
}

#[test]
fn pod_settings_reach_the_deployment() {
    let objects = render_with(&json!({
        "image": { "repository": "registry.example.org/operator", "tag": "1", "pullPolicy": "Always" },
        "imagePullSecrets": [{ "name": "pull" }],
        "replicas": 3,
        "extraArgs": ["--restart", "unlinked"],
        "logLevel": "debug",
        "logFormat": "json",
        "resources": { "requests": null, "limits": { "memory": "1Gi" } },
        "podLabels": { "team": "a", "sidecar.istio.io/inject": "true" },
        "podAnnotations": { "note": "b" },
        "priorityClassName": "high",
        "nodeSelector": { "disk": "fast" },
        "tolerations": [{ "key": "late", "operator": "Exists" }],
        "affinity": { "nodeAffinity": {} },
    }));

    let deployment = &only_of_kind(&objects, "Deployment")["spec"];
    assert_eq!(deployment["replicas"], 3);
    // The user's values are added to the opt-outs from service meshes, and can override them.
    let labels = json!({
        "app.kubernetes.io/name": "stellar-operator",
        "istio.io/dataplane-mode": "none",
        "sidecar.istio.io/inject": "true",
        "team": "a",
    });
    let metadata = json!({ "labels": labels, "annotations": { "linkerd.io/inject": "disabled", "note": "b" } });
    assert_eq!(deployment["template"]["metadata"], metadata);

    let pod = &deployment["template"]["spec"];
    assert_eq!(pod["imagePullSecrets"][0]["name"], "pull");
    assert_eq!(pod["priorityClassName"], "high");
    assert_eq!(pod["nodeSelector"], json!({ "disk": "fast" }));
    assert_eq!(pod["tolerations"], json!([{ "key": "late", "operator": "Exists" }]));
    assert_eq!(pod["affinity"], json!({ "nodeAffinity": {} }));

    let container = operator_container(&objects);
    assert_eq!(container["image"], "registry.example.org/operator:1");
    assert_eq!(container["imagePullPolicy"], "Always");
    assert_eq!(container["args"], json!(["run", "--restart", "unlinked"]));
    assert_eq!(container["resources"], json!({ "limits": { "memory": "1Gi" } }));

    let environment = operator_environment(&objects);
    assert_eq!(environment["RUST_LOG"], "debug");
    assert_eq!(environment["LOG_FORMAT"], "json");
    assert_eq!(environment["OPERATOR_IMAGE"], "registry.example.org/operator:1");
}

#[test]
fn custom_webhook_and_probe_ports_are_used_throughout() {
    let objects = render_with(&json!({ "webhookPort": 10250, "probePort": 10251 }));

    let environment = operator_environment(&objects);
    assert_eq!(environment["WEBHOOK_LISTEN"], "[::]:10250");
    assert_eq!(environment["PROBE_LISTEN"], "[::]:10251");
    let ports = json!([{ "name": "webhook", "containerPort": 10250 }, { "name": "probes", "containerPort": 10251 }]);
    assert_eq!(operator_container(&objects)["ports"], ports);

    // The Service and the NetworkPolicy refer to the ports by name.
    let service =
        of_kind(&objects, "Service").find(|service| service["metadata"]["name"] == "stellar-operator-webhook");
    assert_eq!(
        service.expect("the webhook's Service")["spec"]["ports"][0]["targetPort"],
        "webhook"
    );
    let allowed = json!([{ "port": "webhook" }, { "port": "probes" }]);
    assert_eq!(
        only_of_kind(&objects, "NetworkPolicy")["spec"]["ingress"][0]["ports"],
        allowed
    );
}

fn deployment_spec(values: &Value) -> Value {
    only_of_kind(&render_with(values), "Deployment")["spec"].clone()
}

#[test]
fn host_network_sets_dns_policy_and_disables_surge() {
    let spec = deployment_spec(&json!({ "hostNetwork": true }));

    let pod = &spec["template"]["spec"];
    assert_eq!(pod["hostNetwork"], true);
    assert_eq!(pod["dnsPolicy"], "ClusterFirstWithHostNet");
    // A new pod cannot bind the host's ports while the old pod runs.
    assert_eq!(
        spec["strategy"]["rollingUpdate"],
        json!({ "maxUnavailable": 1, "maxSurge": 0 })
    );
}

#[test]
fn explicit_dns_policy_is_kept_with_host_network() {
    let spec = deployment_spec(&json!({ "hostNetwork": true, "dnsPolicy": "Default" }));

    assert_eq!(spec["template"]["spec"]["dnsPolicy"], "Default");
}

#[test]
fn dns_policy_is_unset_by_default() {
    assert_eq!(
        deployment_spec(&json!({}))["template"]["spec"]["dnsPolicy"],
        Value::Null
    );
}

#[test]
fn image_digest_applies_to_operator_and_sidecars() {
    let digest = format!("sha256:{}", "0a".repeat(32));
    let image = json!({ "repository": "registry.example.org/operator", "tag": "1", "digest": digest });

    // A parent chart sets `enabled` and `global`, so the schema must allow them.
    let objects = render_with(&json!({ "image": image, "enabled": true, "global": { "team": "a" } }));

    let expected = format!("registry.example.org/operator@{digest}");
    assert_eq!(operator_container(&objects)["image"], expected);
    assert_eq!(operator_environment(&objects)["OPERATOR_IMAGE"], expected);
}

#[test]
fn dashboard_can_be_disabled_while_monitoring_is_enabled() {
    let dashboard_count = |dashboard: bool| {
        let objects = render_with(&json!({ "monitoring": { "enabled": true, "dashboard": dashboard } }));
        of_kind(&objects, "ConfigMap")
            .filter(|object| object["metadata"]["labels"]["grafana_dashboard"] == "1")
            .count()
    };

    assert_eq!(dashboard_count(true), 1);
    assert_eq!(dashboard_count(false), 0);
}

#[test]
fn common_labels_reach_every_object_and_pod_but_no_selector() {
    let mut values = json!({ "monitoring": { "enabled": true }, "certManager": { "enabled": true } });
    let plain = render_with(&values);
    values["commonLabels"] = json!({ "team": "a", "app.kubernetes.io/name": "other" });
    let labelled = render_with(&values);

    assert_eq!(plain.len(), labelled.len());
    for (key, object) in &labelled {
        let mut expected = plain[key].clone();
        expected["metadata"]["labels"]["team"] = json!("a");
        if object["kind"] == "Deployment" {
            expected["spec"]["template"]["metadata"]["labels"]["team"] = json!("a");
        }
        assert_eq!(*object, expected, "{key:?}");
    }
}

#[test]
fn monitoring_labels_are_added_to_monitors_and_rules() {
    let objects = render_with(&json!({ "monitoring": { "enabled": true, "labels": { "release": "prometheus" } } }));

    for kind in ["ServiceMonitor", "PodMonitor", "PrometheusRule"] {
        assert_ne!(of_kind(&objects, kind).count(), 0, "{kind}");
        for object in of_kind(&objects, kind) {
            let labels = &object["metadata"]["labels"];
            assert_eq!(labels["release"], "prometheus", "{kind}");
            assert_eq!(labels["app.kubernetes.io/name"], "stellar-operator", "{kind}");
        }
    }
}

#[test]
fn alerts_link_to_the_configured_runbook_url() {
    let objects =
        render_with(&json!({ "monitoring": { "enabled": true, "runbooks": "https://example.org/operations" } }));

    let rules = only_of_kind(&objects, "PrometheusRule")["spec"]["groups"][0]["rules"].clone();
    for rule in rules.as_array().unwrap() {
        let runbook = rule["annotations"]["runbook_url"].as_str().unwrap();
        assert!(
            runbook.starts_with("https://example.org/operations#stellar"),
            "{runbook}"
        );
    }
}

#[test]
fn program_knows_every_environment_variable_of_the_deployment() {
    let help = run(env!("CARGO_BIN_EXE_stellar-operator"), ["run", "--help"]).expect_success("--help");
    let all_features = json!({
        "watch": { "allNamespaces": true }, "certManager": { "enabled": true }, "podSecurity": "platform",
        "webhookPort": 1, "probePort": 2, "logFormat": "json",
    });

    for objects in [
        render_with(&all_features),
        render_with(&json!({ "watch.namespaces": ["one"] })),
    ] {
        for variable in operator_container(&objects)["env"].as_array().unwrap() {
            let help_entry = format!("[env: {}=", variable["name"].as_str().unwrap());
            assert!(help.contains(&help_entry), "--help lacks {help_entry}");
        }
    }
}

#[test]
fn command_of_helm_test_pod_succeeds() {
    let objects = render_with(&json!({}));
    // A local directory replaces the pod's ConfigMap volume.
    let directory = tempfile::tempdir().unwrap();
    for (file, text) in only_of_kind(&objects, "ConfigMap")["data"].as_object().unwrap() {
        std::fs::write(directory.path().join(file), text.as_str().unwrap()).unwrap();
    }
    let container = &only_of_kind(&objects, "Pod")["spec"]["containers"][0];
    let mount_path = container["volumeMounts"][0]["mountPath"].as_str().unwrap();
    let local_path = directory.path().display().to_string();
    let arguments = container["args"].as_array().unwrap().iter();
    let arguments = arguments.map(|argument| argument.as_str().unwrap().replace(mount_path, &local_path));

    run(env!("CARGO_BIN_EXE_stellar-operator"), arguments).expect_success("the sample passes `check`");
}
