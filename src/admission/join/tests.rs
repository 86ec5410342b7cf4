use proptest::prelude::*;

use super::fixtures::{
    LABELS, OF_PODS, OWN, POD, admit, admit_create, admit_update, chart_stateful_set, merge_at, mounted_at,
    without_join_label,
};
use super::*;

#[test]
fn stellar_core_and_its_ports_are_found_unless_annotations_name_them() {
    let ports = format!("{POD}/containers/0/ports");
    let named =
        json!({ labels::CORE_CONTAINER_NAME: "exporter", labels::PEER_PORT: "7000", labels::COMMAND_PORT: "7001" });
    for (path, value, expected) in [
        ("/spec", json!({}), ("core", 11625, 11626, false, true)),
        (&ports, json!([]), ("core", 11625, 11626, true, true)),
        (
            &ports,
            json!([{ "name": "core", "containerPort": 80 }, { "name": "core-peer", "containerPort": 11626 }]),
            ("core", 11626, 80, false, true),
        ),
        (OWN, named.clone(), ("exporter", 7000, 7001, true, false)),
        (OF_PODS, named, ("exporter", 7000, 7001, true, false)),
    ] {
        let stored = admit_create(&merge_at(chart_stateful_set("a"), path, &value));
        let found = read_record(&(&stored).into()).unwrap();
        assert_eq!(
            (
                &*found.container,
                found.peer_port,
                found.command_port,
                found.added_port,
                found.has_claim
            ),
            expected
        );
        let sidecar = template::find_sidecar(&stored).unwrap();
        assert_eq!(sidecar["args"][2], format!("http://127.0.0.1:{}/info", expected.2));
        assert!(!sidecar.to_string().contains("Probe") && sidecar["restartPolicy"].is_null());
        assert!(check(&(&stored).into()).passes());
    }
}

#[test]
fn validation_warns_when_annotation_contradicts_named_port() {
    let ports = json!([{ "name": "peer", "containerPort": 31625 }, { "name": "command", "containerPort": 31626 }]);
    let set = merge_at(chart_stateful_set("a"), &format!("{POD}/containers/0/ports"), &ports);

    for (case, place, annotation, value, expected) in [
        (
            "peer port",
            OWN,
            labels::PEER_PORT,
            "11625",
            Some("port 31625 differs from port 11625"),
        ),
        (
            "on the template",
            OF_PODS,
            labels::PEER_PORT,
            "11625",
            Some("port 31625 differs from port 11625"),
        ),
        (
            "command port",
            OWN,
            labels::COMMAND_PORT,
            "11626",
            Some("port 31626 differs from port 11626"),
        ),
        ("same port", OWN, labels::PEER_PORT, "31625", None),
    ] {
        let stored = admit_create(&merge_at(set.clone(), place, &json!({ annotation: value })));

        let verdict = check(&(&stored).into());

        assert!(verdict.passes(), "{case}: {verdict:?}");
        let warning = verdict.warnings.iter().find(|warning| warning.contains(annotation));
        assert_eq!(warning.is_some(), expected.is_some(), "{case}: {verdict:?}");
        if let (Some(warning), Some(expected)) = (warning, expected) {
            assert!(warning.contains(expected), "{case}: {warning}");
        }
    }
}

#[test]
fn what_cannot_work_is_refused_at_its_field() {
    let exporter = format!("{POD}/containers/1");
    for (path, value, expected) in [
        ("/spec/replicas", json!(2), "spec.replicas: 2 pods"),
        (
            "/spec/ordinals/start",
            json!(3),
            "spec.ordinals.start: the operator needs the pods to be numbered from 0",
        ),
        (
            LABELS,
            json!({ labels::JOIN: "My_List" }),
            "labels[stellar.org/join]: \"My_List\" is not a valid name",
        ),
        (
            LABELS,
            json!({ labels::JOIN: "" }),
            "labels[stellar.org/join]: \"\" is not a valid name",
        ),
        (
            "/metadata/labels",
            json!({ labels::JOIN: "other" }),
            "remove one of the two",
        ),
        (
            OF_PODS,
            json!({ labels::PEER_PORT: "70000" }),
            "[stellar.org/peer-port]: \"70000\" is not a port",
        ),
        (
            OF_PODS,
            json!({ labels::PEER_PORT: "11626" }),
            "stellar-core's HTTP port",
        ),
        (OWN, json!({ labels::PEER_PORT: "9473" }), "container \"exporter\""),
        (
            OWN,
            json!({ labels::COMMAND_PORT: "11628" }),
            "[stellar.org/command-port]: 11628 is already",
        ),
        (
            OWN,
            json!({ labels::CORE_CONTAINER_NAME: "none" }),
            "no container \"none\"",
        ),
        (
            &exporter,
            json!({ "ports": [{ "containerPort": 11628 }] }),
            "container \"exporter\" declares it",
        ),
        (&exporter, json!({ "name": "health" }), "containers[1].name"),
        (
            &exporter,
            json!({ "args": vec![""; MAX_COPIED_VALUES] }),
            "more than 5000 values",
        ),
        (
            POD,
            json!({ "containers": [{ "name": "a" }, { "name": "b" }] }),
            "cannot tell which container",
        ),
    ] {
        let errors = check(&(&merge_at(chart_stateful_set("a"), path, &value)).into()).errors;
        assert!(
            errors.len() == 1 && errors[0].to_string().contains(expected),
            "{expected}: {errors:?}"
        );
    }
}

#[test]
fn admission_replaces_no_pod_that_would_lose_its_ledger() {
    let fleeting = merge_at(chart_stateful_set("a"), "/spec/volumeClaimTemplates", &json!([]));
    let plain = without_join_label(fleeting.clone());
    let claimed = json!([{ "name": "ledger", "persistentVolumeClaim": { "claimName": "mine" } }]);
    let volumes = format!("{POD}/volumes");
    for (path, value, is_allowed) in [
        ("/spec", json!({}), false),
        (OWN, json!({ labels::ACCEPT_DATA_LOSS: "no" }), false),
        (OF_PODS, json!({ labels::ACCEPT_DATA_LOSS: "true" }), true),
        ("/spec/replicas", json!(0), true),
        ("/spec/updateStrategy/type", json!("OnDelete"), true),
        (&volumes, claimed.clone(), true),
    ] {
        let [new, old] = [&fleeting, &plain].map(|set| merge_at(set.clone(), path, &value));
        assert_eq!(admit(&new, Some(&old), "").is_ok(), is_allowed, "{path} {value}");
    }
    assert!(
        admit(&merge_at(fleeting, &volumes, &claimed), Some(&plain), "").is_err(),
        "a new claim saves nothing"
    );
    let joined = admit_create(&merge_at(plain, "/metadata/labels", &json!({ labels::JOIN: "list" })));
    assert!(admit(&without_join_label(joined.clone()), Some(&joined), "").is_err());
}

#[test]
fn leaving_loses_no_ledger_unasked_wherever_the_label_stood() {
    let stored = admit_create(&merge_at(
        chart_stateful_set("a"),
        "/spec/volumeClaimTemplates",
        &json!([]),
    ));
    let refusal = admit(&without_join_label(stored.clone()), Some(&stored), "").unwrap_err();
    assert!(refusal.message.contains("accept-data-loss"), "{refusal}");
    let refusal = admit(
        &chart_stateful_set("a"),
        Some(&without_join_label(strip_additions(
            &stored,
            read_record(&(&stored).into()).as_ref(),
        ))),
        "",
    )
    .unwrap_err();
    assert!(refusal.message.contains("create it again"), "{refusal}");
}

#[test]
fn a_request_can_withdraw_the_acceptance_of_a_loss() {
    let fleeting = merge_at(chart_stateful_set("a"), "/spec/volumeClaimTemplates", &json!([]));
    let stored = admit_create(&merge_at(fleeting, OWN, &json!({ labels::ACCEPT_DATA_LOSS: "true" })));
    for (value, is_allowed) in [(None, true), (Some("false"), false)] {
        let sent = merge_at(
            without_join_label(stored.clone()),
            OWN,
            &json!({ labels::ACCEPT_DATA_LOSS: value }),
        );
        assert_eq!(admit(&sent, Some(&stored), "").is_ok(), is_allowed, "{value:?}");
    }
}

#[test]
fn only_the_volume_of_the_ledger_counts_as_its_claim() {
    for (claimed, fleeting, named, expected) in [
        ("/var/lib/stellar", "/rendered", None, true),
        ("/mnt/disk1/stellar-core/", "/tmp", None, true),
        ("/mnt/one", "/tmp", None, false),
        ("/keys", "/tmp", None, false),
        ("/var/cache", "/tmp", None, false),
        ("/var/cache/stellar", "/tmp", None, false),
        ("/var/lib/stellar/keys", "/tmp", None, false),
        ("/prometheus-data", "/tmp", None, false),
        ("/data", "/scratch/db", None, false),
        ("/data", "/tmp", Some("absent"), false),
        ("/var/lib/stellar", "/var/lib/stellar/logs", None, true),
        ("/var/log/stellar", "/tmp", None, false),
        ("/data/history", "/tmp", None, false),
        ("/mnt/one", "/var/lib/stellar", None, false),
        ("/data", "/data/buckets", None, false),
        ("/mnt/one", "/mnt/two", None, false),
        ("/mnt/one", "/mnt/two", Some("ledger"), true),
        ("/data", "/mnt/two", Some("other"), false),
    ] {
        let mounts = json!([{ "name": "ledger", "mountPath": claimed }, { "name": "other", "mountPath": fleeting }]);
        let set = merge_at(
            chart_stateful_set("a"),
            &format!("{POD}/containers/0/volumeMounts"),
            &mounts,
        );
        let set = merge_at(set, POD, &json!({ "volumes": [{ "name": "other", "emptyDir": {} }] }));
        let stored = admit_create(&merge_at(set, OWN, &json!({ "stellar.org/ledger-volume": named })));
        assert_eq!(
            read_record(&(&stored).into()).unwrap().has_claim,
            expected,
            "{claimed} {fleeting}"
        );
    }
}

#[test]
fn a_new_verdict_on_the_ledgers_volume_replaces_no_pod() {
    let named = json!({ labels::LEDGER_VOLUME: "ledger" });
    for protect in ["true", "false"] {
        let written = merge_at(
            mounted_at(chart_stateful_set("a"), "/mnt/one"),
            OWN,
            &json!({ labels::PROTECT: protect }),
        );
        // An earlier release took any only PVC for that of the ledger.
        let trusted = merge_at(
            admit_create(&merge_at(written.clone(), OWN, &named)),
            OWN,
            &json!({ labels::LEDGER_VOLUME: null }),
        );
        for stored in [trusted, admit_create(&written)] {
            for sent in [written.clone(), stored.clone(), merge_at(stored.clone(), OWN, &named)] {
                let new = admit_update(&sent, &stored);
                assert_eq!(new["spec"], stored["spec"]);
                assert!(check(&(&new).into()).passes());
            }
        }
    }
}

#[test]
fn the_sidecar_gets_the_resources_and_the_pull_secret_of_the_annotations() {
    let wishes = json!({
        "stellar.org/sidecar-resources": "memory=128Mi, cpu=100m", "stellar.org/sidecar-pull-secret": "mirror",
    });
    for own in [json!(null), json!([{ "name": "mirror" }])] {
        let written = merge_at(
            merge_at(chart_stateful_set("a"), OF_PODS, &wishes),
            POD,
            &json!({ "imagePullSecrets": own }),
        );
        let (stored, amount) = (admit_create(&written), json!({ "cpu": "100m", "memory": "128Mi" }));
        let resources = &template::find_sidecar(&stored).unwrap()["resources"];
        assert_eq!(*resources, json!({ "requests": amount, "limits": amount }));
        assert_eq!(
            stored.pointer(POD).unwrap()["imagePullSecrets"],
            json!([{ "name": "mirror" }])
        );
        assert_eq!(
            admit_update(&without_join_label(stored.clone()), &stored),
            without_join_label(written)
        );
    }
    for bad in ["100m", "cpu=much", "memory=128", "memory=16Mi", "cpu=0", "disk=1Gi"] {
        let set = merge_at(
            chart_stateful_set("a"),
            OWN,
            &json!({ "stellar.org/sidecar-resources": bad }),
        );
        assert!(!check(&(&set).into()).passes(), "{bad}");
    }
}

#[test]
fn a_change_that_does_not_do_what_it_seems_to_gets_a_warning() {
    let stored = admit_create(&chart_stateful_set("a"));
    let sidecar = format!("{POD}/containers/2/resources/limits/cpu");
    for (path, value, words) in [
        (
            OF_PODS,
            json!({ labels::PAUSE_RESTARTS: "true" }),
            "on the StatefulSet itself",
        ),
        (OF_PODS, json!({ "a": "b" }), "replaces the pod at once"),
        (OF_PODS, json!({ labels::PEER_PORT: "700" }), "below 1024"),
        (&sidecar, json!("1"), "stellar.org/sidecar-resources"),
        (LABELS, json!({ labels::JOIN: "true" }), "names a list"),
    ] {
        let set = merge_at(stored.clone(), path, &value);
        let mutation = mutate(&(&set).into(), Some(&(&stored).into()), &Sidecar::default()).unwrap();
        let warnings = [mutation.warnings, check(&(&set).into()).warnings].concat();
        assert!(warnings.concat().contains(words), "{words}: {warnings:?}");
    }
}

#[test]
fn a_value_that_means_off_joins_no_list() {
    for value in ["false", "no", "off", "0", "none", "disabled"] {
        let errors =
            check(&(&merge_at(chart_stateful_set("a"), LABELS, &json!({ labels::JOIN: value }))).into()).errors;
        assert!(
            errors.iter().any(|one| one.message.contains("remove the label")),
            "{value}"
        );
    }
}

#[test]
fn admission_locks_out_no_pod_that_was_stored_without_it() {
    for path in ["/spec/replicas", "/spec/ordinals/start"] {
        let stored = merge_at(chart_stateful_set("a"), path, &json!(3));
        let restarted = merge_at(stored.clone(), OF_PODS, &json!({ "a": "b" }));
        assert!(admit(&restarted, Some(&stored), "").is_err(), "{path}");
    }
}

#[test]
fn only_a_changed_template_gets_a_sidecar_or_a_newer_one() {
    let image = |set: &Value| template::find_sidecar(set).map(|sidecar| sidecar["image"].clone());
    for stored in [chart_stateful_set("a"), admit_create(&chart_stateful_set("a"))] {
        let [annotated, restarted] =
            [OWN, OF_PODS].map(|path| admit_update(&merge_at(stored.clone(), path, &json!({ "a": "b" })), &stored));
        assert_eq!(
            (image(&annotated), image(&restarted)),
            (image(&stored), Some(json!("next")))
        );
    }
}

#[test]
fn only_an_annotation_corrects_the_port_that_an_earlier_release_chose() {
    let mistaken = admit_create(&merge_at(
        chart_stateful_set("a"),
        OWN,
        &json!({ labels::COMMAND_PORT: "8000" }),
    ));
    let stored = merge_at(mistaken, OWN, &json!({ labels::COMMAND_PORT: null }));
    for (name, port) in [("other", 8000), (labels::COMMAND_PORT, 11626)] {
        let new = admit_update(&merge_at(stored.clone(), OWN, &json!({ name: "11626" })), &stored);
        assert_eq!(read_record(&(&new).into()).unwrap().command_port, port);
    }
}

#[test]
fn a_replace_keeps_the_annotations_of_the_operator() {
    let restarted = merge_at(
        admit_create(&chart_stateful_set("a")),
        OF_PODS,
        &json!({ labels::RESTART: "1", labels::RESTARTS: "2" }),
    );
    let stored = merge_at(restarted, OWN, &json!({ labels::MEMBER: "3", labels::STANDING: "4" }));
    assert_eq!(admit_update(&chart_stateful_set("a"), &stored), stored);
    assert_eq!(
        admit_update(&without_join_label(stored.clone()), &stored),
        without_join_label(chart_stateful_set("a"))
    );
}

#[test]
fn the_label_means_nothing_on_a_stateful_set_of_the_operator() {
    let built = |set| {
        merge_at(
            set,
            "/metadata/labels",
            &json!({ labels::MANAGED_BY: labels::OPERATOR }),
        )
    };
    assert!(!applies_to(&(&built(chart_stateful_set("a"))).into(), None));
    let stored = admit_create(&chart_stateful_set("a"));
    assert_eq!(
        admit_update(&built(stored.clone()), &stored)["spec"],
        stored["spec"],
        "a handover restarts nothing"
    );
}

proptest! {
    #[test]
    fn admission_repeats_nothing_and_can_be_undone(choices: [bool; 6]) {
        let core = format!("{POD}/containers/0");
        let changes = [
            (&*core, json!({ "ports": null })),
            (&core, json!({ "env": [{ "name": "A", "value": "b" }] })),
            (&core, json!({ "env": [crate::admission::additions::known_peers_env("stellar-peers")] })),
            (POD, json!({ "volumes": null })),
            (OF_PODS, json!({ labels::PEER_PORT: "7000" })),
            ("/metadata/labels", json!({ labels::JOIN: "stellar-peers" })),
        ];
        let chosen = changes.iter().zip(choices).filter(|(_, is_chosen)| *is_chosen);
        let written = chosen.fold(chart_stateful_set("a"), |set, ((path, value), _)| merge_at(set, path, value));
        let stored = admit_create(&written);
        prop_assert!(template::find_sidecar(&stored).is_some());
        for again in [admit_create(&stored), admit_update(&stored, &stored), admit_update(&written, &stored)] {
            prop_assert_eq!(&again, &stored);
        }
        prop_assert_eq!(admit_update(&without_join_label(stored.clone()), &stored), without_join_label(written));
    }

    #[test]
    fn a_field_of_any_type_gives_a_patch_that_applies(
        path in proptest::sample::select(vec![
            "/metadata", "/metadata/labels", OWN, "/spec", "/spec/template", "/spec/template/metadata", OF_PODS, POD,
            "/spec/template/spec/volumes", "/spec/template/spec/containers/0", "/spec/template/spec/containers/0/env",
        ]),
        value in proptest::sample::select(vec![json!(null), json!(1), json!("a"), json!([]), json!([1])]),
    ) {
        let stored = admit_create(&chart_stateful_set("a"));
        for broken in [chart_stateful_set("a"), stored.clone()].map(|set| merge_at(set, path, &value)) {
            for (new, old) in [(&broken, &stored), (&stored, &broken)] {
                prop_assert!(admit(new, Some(old), "").err().is_none_or(|error| error.field.starts_with("spec.template")));
            }
        }
    }
}
