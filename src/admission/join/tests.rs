//! Tests how the webhook admits a user-managed StatefulSet, which joins a peer list through the label
//! `stellar.org/join`, and how it removes its additions when the label is removed.
//!
//! [`user_set`] has the containers `core` and `exporter` (port 9473). The webhook appends the sidecar `health` (11628).

use proptest::prelude::*;

use super::fixtures::{
    POD_ANNOTATIONS, POD_LABELS, POD_SPEC, SET_ANNOTATIONS, admit_create, admit_update, annotate, check_set, merge_at,
    mounted_at, try_admit_update, update_warnings, user_set, with_changed_template, without_join_label, without_pvc,
};
use super::*;

/// Returns what the webhook recorded about the pod when it admitted the StatefulSet.
fn record(stored: &Value) -> AdmissionRecord {
    read_record(&stored.into()).unwrap()
}

#[test]
fn core_container_and_ports_are_detected_unless_annotations_name_them() {
    #[derive(Clone, Copy, Debug, PartialEq)]
    struct Detected<'a> {
        container: &'a str,
        peer_port: u16,
        command_port: u16,
        added_port: bool,
        has_pvc: bool,
    }
    let usual = Detected {
        container: "core",
        peer_port: 11625,
        command_port: 11626,
        added_port: false,
        has_pvc: true,
    };
    let exporter = Detected {
        container: "exporter",
        peer_port: 7000,
        command_port: 7001,
        added_port: true,
        has_pvc: false,
    };
    let ports = format!("{POD_SPEC}/containers/0/ports");
    // SDF's chart calls the HTTP (command) port `core`, and the peer port `core-peer`. Names win over numbers.
    let named_ports = json!([{ "name": "core", "containerPort": 80 }, { "name": "core-peer", "containerPort": 11626 }]);
    let annotations =
        json!({ labels::CORE_CONTAINER_NAME: "exporter", labels::PEER_PORT: "7000", labels::COMMAND_PORT: "7001" });

    #[rustfmt::skip]
    let cases = [
        ("SDF's chart", "/spec", json!({}), usual),
        ("no ports", &ports, json!([]), Detected { added_port: true, ..usual }),
        ("named ports", &ports, named_ports, Detected { peer_port: 11626, command_port: 80, ..usual }),
        ("annotated StatefulSet", SET_ANNOTATIONS, annotations.clone(), exporter),
        ("annotated template", POD_ANNOTATIONS, annotations, exporter),
    ];
    for (case, path, value, expected) in cases {
        let stored = admit_create(&merge_at(user_set(), path, &value));

        let record = record(&stored);
        let detected = Detected {
            container: &record.container,
            peer_port: record.peer_port,
            command_port: record.command_port,
            added_port: record.added_port,
            has_pvc: record.has_claim,
        };
        assert_eq!(detected, expected, "{case}");
        assert!(check_set(&stored).passes(), "{case}");

        let sidecar = template::find_sidecar(&stored).expect(case);
        let info_url = format!("http://127.0.0.1:{}/info", expected.command_port);
        assert_eq!(sidecar["args"][2], info_url, "{case}");
        // The sidecar is an ordinary container, without probes.
        assert!(!sidecar.to_string().contains("Probe"), "{case}: {sidecar}");
        assert!(sidecar["restartPolicy"].is_null(), "{case}: {sidecar}");
    }
}

#[test]
fn validation_warns_when_annotation_contradicts_named_port() {
    let ports = json!([{ "name": "peer", "containerPort": 31625 }, { "name": "command", "containerPort": 31626 }]);
    let set = merge_at(user_set(), &format!("{POD_SPEC}/containers/0/ports"), &ports);

    #[rustfmt::skip]
    let cases = [
        ("peer port", SET_ANNOTATIONS, labels::PEER_PORT, "11625", Some("port 31625 differs from port 11625")),
        ("on the template", POD_ANNOTATIONS, labels::PEER_PORT, "11625", Some("port 31625 differs from port 11625")),
        ("command port", SET_ANNOTATIONS, labels::COMMAND_PORT, "11626", Some("port 31626 differs from port 11626")),
        ("same port", SET_ANNOTATIONS, labels::PEER_PORT, "31625", None),
    ];
    for (case, path, annotation, value, expected) in cases {
        let stored = admit_create(&merge_at(set.clone(), path, &json!({ annotation: value })));

        let verdict = check_set(&stored);

        assert!(verdict.passes(), "{case}: {verdict:?}");
        let warning = verdict.warnings.iter().find(|warning| warning.contains(annotation));
        assert_eq!(warning.is_some(), expected.is_some(), "{case}: {verdict:?}");
        if let (Some(warning), Some(expected)) = (warning, expected) {
            assert!(warning.contains(expected), "{case}: {warning}");
        }
    }
}

#[test]
fn unsupported_stateful_set_is_refused_with_exactly_one_error() {
    let exporter = format!("{POD_SPEC}/containers/1");
    #[rustfmt::skip]
    let cases = [
        ("two replicas", "/spec/replicas", json!(2), "spec.replicas: 2 pods"),
        ("ordinals start at 3", "/spec/ordinals/start", json!(3),
            "spec.ordinals.start: the operator needs the pods to be numbered from 0"),
        ("invalid list name", POD_LABELS, json!({ labels::JOIN: "My_List" }),
            "labels[stellar.org/join]: \"My_List\" is not a valid name"),
        ("empty list name", POD_LABELS, json!({ labels::JOIN: "" }),
            "labels[stellar.org/join]: \"\" is not a valid name"),
        ("two different lists", "/metadata/labels", json!({ labels::JOIN: "other" }), "remove one of the two"),
        ("port out of range", POD_ANNOTATIONS, json!({ labels::PEER_PORT: "70000" }),
            "[stellar.org/peer-port]: \"70000\" is not a port"),
        ("HTTP port as peer port", POD_ANNOTATIONS, json!({ labels::PEER_PORT: "11626" }), "stellar-core's HTTP port"),
        ("exporter's port as peer port", SET_ANNOTATIONS, json!({ labels::PEER_PORT: "9473" }),
            "container \"exporter\""),
        ("sidecar's port as command port", SET_ANNOTATIONS, json!({ labels::COMMAND_PORT: "11628" }),
            "[stellar.org/command-port]: 11628 is already"),
        ("unknown container", SET_ANNOTATIONS, json!({ labels::CORE_CONTAINER_NAME: "none" }), "no container \"none\""),
        ("exporter has the sidecar's port", &exporter, json!({ "ports": [{ "containerPort": 11628 }] }),
            "container \"exporter\" declares it"),
        ("exporter has the sidecar's name", &exporter, json!({ "name": "health" }), "containers[1].name"),
        ("huge template", &exporter, json!({ "args": vec![""; MAX_COPIED_VALUES] }), "more than 5000 values"),
        ("no core container", POD_SPEC, json!({ "containers": [{ "name": "a" }, { "name": "b" }] }),
            "cannot tell which container"),
    ];
    for (case, path, value, message) in cases {
        let errors = check_set(&merge_at(user_set(), path, &value)).errors;

        assert_eq!(errors.len(), 1, "{case}: {errors:?}");
        assert!(errors[0].to_string().contains(message), "{case}: {errors:?}");
    }
}

#[test]
fn joining_or_leaving_is_refused_when_pod_replacement_would_lose_ledger() {
    let joining = without_pvc(user_set());
    let unjoined = without_join_label(joining.clone());
    let volumes = format!("{POD_SPEC}/volumes");
    let pvc_volumes = json!([{ "name": "ledger", "persistentVolumeClaim": { "claimName": "mine" } }]);

    #[rustfmt::skip]
    let cases = [
        ("no PVC", "/spec", json!({}), false),
        ("loss not accepted", SET_ANNOTATIONS, json!({ labels::ACCEPT_DATA_LOSS: "no" }), false),
        ("loss accepted", POD_ANNOTATIONS, json!({ labels::ACCEPT_DATA_LOSS: "true" }), true),
        ("no pod", "/spec/replicas", json!(0), true),
        ("pod is not replaced", "/spec/updateStrategy/type", json!("OnDelete"), true),
        ("standalone PVC", &volumes, pvc_volumes.clone(), true),
    ];
    for (case, path, value, is_allowed) in cases {
        let [new, old] = [&joining, &unjoined].map(|set| merge_at(set.clone(), path, &value));

        assert_eq!(try_admit_update(&new, &old).is_ok(), is_allowed, "{case}");
    }

    // A PVC that the same request adds does not contain the running pod's ledger.
    assert!(try_admit_update(&merge_at(joining, &volumes, &pvc_volumes), &unjoined).is_err());

    // Leaving also replaces the pod, even if the label was on the StatefulSet itself.
    let joined = admit_create(&merge_at(
        unjoined,
        "/metadata/labels",
        &json!({ labels::JOIN: "list" }),
    ));
    assert!(try_admit_update(&without_join_label(joined.clone()), &joined).is_err());
}

#[test]
fn leaving_without_a_pvc_gets_advice_to_accept_data_loss() {
    let stored = admit_create(&without_pvc(user_set()));

    let error = try_admit_update(&without_join_label(stored.clone()), &stored).unwrap_err();

    assert!(error.message.contains("accept-data-loss"), "{error}");
}

#[test]
fn joining_while_adding_a_claim_template_gets_advice_to_recreate() {
    let joined = admit_create(&without_pvc(user_set()));
    let unjoined = without_join_label(strip_additions(&joined, Some(&record(&joined))));

    let error = try_admit_update(&user_set(), &unjoined).unwrap_err();

    assert!(error.message.contains("create it again"), "{error}");
}

#[test]
fn stored_accept_data_loss_applies_unless_request_sets_it_to_false() {
    let stored = admit_create(&annotate(
        without_pvc(user_set()),
        &json!({ labels::ACCEPT_DATA_LOSS: "true" }),
    ));

    for (value, is_allowed) in [(None, true), (Some("false"), false)] {
        let leaving = annotate(
            without_join_label(stored.clone()),
            &json!({ labels::ACCEPT_DATA_LOSS: value }),
        );

        assert_eq!(try_admit_update(&leaving, &stored).is_ok(), is_allowed, "{value:?}");
    }
}

#[test]
fn ledger_counts_as_persistent_only_when_paths_or_annotation_indicate_the_pvc() {
    // The pod mounts the PVC `ledger` and the emptyDir `other`. An annotation may name the ledger's volume.
    // Without it, the PVC's path needs a word such as `stellar` or `data`, and otherwise only neutral words such as
    // `var`. The emptyDir's path must not suggest the ledger too. See `MountedPvcs::persists_ledger`.
    for (pvc_path, empty_dir_path, annotation, is_persistent) in [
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
        let mounts =
            json!([{ "name": "ledger", "mountPath": pvc_path }, { "name": "other", "mountPath": empty_dir_path }]);
        let set = merge_at(user_set(), &format!("{POD_SPEC}/containers/0/volumeMounts"), &mounts);
        let set = merge_at(
            set,
            POD_SPEC,
            &json!({ "volumes": [{ "name": "other", "emptyDir": {} }] }),
        );

        let stored = admit_create(&annotate(set, &json!({ "stellar.org/ledger-volume": annotation })));

        let case = format!("PVC at {pvc_path}, emptyDir at {empty_dir_path}, annotation {annotation:?}");
        assert_eq!(record(&stored).has_claim, is_persistent, "{case}");
    }
}

#[test]
fn change_in_detected_ledger_volume_does_not_change_the_spec() {
    let name_volume = |set: &Value| annotate(set.clone(), &json!({ labels::LEDGER_VOLUME: "ledger" }));

    for protect in ["true", "false"] {
        let manifest = annotate(mounted_at(user_set(), "/mnt/one"), &json!({ labels::PROTECT: protect }));
        // An earlier release assumed that a sole PVC contains the ledger, whatever its path.
        let from_earlier_release = annotate(
            admit_create(&name_volume(&manifest)),
            &json!({ labels::LEDGER_VOLUME: null }),
        );

        for (release, stored) in [("earlier", from_earlier_release), ("current", admit_create(&manifest))] {
            for (update, request) in [
                ("replace", manifest.clone()),
                ("no change", stored.clone()),
                ("volume named", name_volume(&stored)),
            ] {
                let new = admit_update(&request, &stored);

                let case = format!("protect={protect}, {release} release, {update}");
                assert_eq!(new["spec"], stored["spec"], "{case}");
                assert!(check_set(&new).passes(), "{case}");
            }
        }
    }
}

#[test]
fn sidecar_gets_resources_and_pull_secret_from_annotations() {
    let annotations = json!({
        "stellar.org/sidecar-resources": "memory=128Mi, cpu=100m", "stellar.org/sidecar-pull-secret": "mirror",
    });
    let annotated = merge_at(user_set(), POD_ANNOTATIONS, &annotations);
    let amounts = json!({ "cpu": "100m", "memory": "128Mi" });
    let mirror = json!([{ "name": "mirror" }]);

    for (case, user_secrets) in [("no pull secret", &Value::Null), ("same pull secret", &mirror)] {
        let manifest = merge_at(
            annotated.clone(),
            POD_SPEC,
            &json!({ "imagePullSecrets": user_secrets }),
        );

        let stored = admit_create(&manifest);

        let resources = &template::find_sidecar(&stored).unwrap()["resources"];
        assert_eq!(*resources, json!({ "requests": amounts, "limits": amounts }), "{case}");
        assert_eq!(stored.pointer(POD_SPEC).unwrap()["imagePullSecrets"], mirror, "{case}");

        // Leaving removes the pull secret only if the webhook added it.
        let after_leaving = admit_update(&without_join_label(stored.clone()), &stored);
        assert_eq!(after_leaving, without_join_label(manifest), "{case}");
    }
}

#[test]
fn invalid_sidecar_resources_annotation_is_refused() {
    // Invalid syntax, amounts that are too small, and an unknown resource.
    for value in ["100m", "cpu=much", "memory=128", "memory=16Mi", "cpu=0", "disk=1Gi"] {
        let set = annotate(user_set(), &json!({ "stellar.org/sidecar-resources": value }));

        assert!(!check_set(&set).passes(), "{value}");
    }
}

#[test]
fn update_with_a_surprising_effect_gets_a_warning() {
    let stored = admit_create(&user_set());
    let sidecar_cpu = format!("{POD_SPEC}/containers/2/resources/limits/cpu");

    #[rustfmt::skip]
    let cases = [
        ("pause on the template", POD_ANNOTATIONS, json!({ labels::PAUSE_RESTARTS: "true" }),
            "on the StatefulSet itself"),
        ("template change", POD_ANNOTATIONS, json!({ "a": "b" }), "replaces the pod at once"),
        ("privileged port", POD_ANNOTATIONS, json!({ labels::PEER_PORT: "700" }), "below 1024"),
        ("edited sidecar", &sidecar_cpu, json!("1"), "stellar.org/sidecar-resources"),
        ("label used as a switch", POD_LABELS, json!({ labels::JOIN: "true" }), "names a list"),
    ];
    for (case, path, value, expected) in cases {
        let set = merge_at(stored.clone(), path, &value);

        let warnings = [update_warnings(&set, &stored), check_set(&set).warnings].concat();

        assert!(warnings.concat().contains(expected), "{case}: {warnings:?}");
    }
}

#[test]
fn join_label_value_that_means_off_is_refused() {
    for value in ["false", "no", "off", "0", "none", "disabled"] {
        let errors = check_set(&merge_at(user_set(), POD_LABELS, &json!({ labels::JOIN: value }))).errors;

        assert!(
            errors.iter().any(|error| error.message.contains("remove the label")),
            "{value}: {errors:?}"
        );
    }
}

#[test]
fn template_change_is_refused_when_unsupported_pods_were_stored_without_webhook() {
    for path in ["/spec/replicas", "/spec/ordinals/start"] {
        let stored = merge_at(user_set(), path, &json!(3));

        let result = try_admit_update(&with_changed_template(stored.clone()), &stored);

        assert!(result.is_err(), "{path}");
    }
}

#[test]
fn sidecar_is_added_or_upgraded_only_when_template_changes() {
    let sidecar_image = |set: &Value| template::find_sidecar(set).map(|sidecar| sidecar["image"].clone());

    for (case, stored) in [("no sidecar", user_set()), ("old sidecar", admit_create(&user_set()))] {
        let new_metadata = admit_update(&annotate(stored.clone(), &json!({ "a": "b" })), &stored);
        let new_template = admit_update(&with_changed_template(stored.clone()), &stored);

        // `admit_update` acts as an upgraded operator, whose image is `next`.
        assert_eq!(sidecar_image(&new_metadata), sidecar_image(&stored), "{case}");
        assert_eq!(sidecar_image(&new_template), Some(json!("next")), "{case}");
    }
}

#[test]
fn recorded_command_port_changes_only_when_its_annotation_is_set() {
    // An earlier release detected the wrong port, so the record has 8000 although no annotation says so.
    let with_wrong_port = admit_create(&annotate(user_set(), &json!({ labels::COMMAND_PORT: "8000" })));
    let stored = annotate(with_wrong_port, &json!({ labels::COMMAND_PORT: null }));

    for (annotation, expected_port) in [("other", 8000), (labels::COMMAND_PORT, 11626)] {
        let new = admit_update(&annotate(stored.clone(), &json!({ annotation: "11626" })), &stored);

        assert_eq!(record(&new).command_port, expected_port, "{annotation}");
    }
}

#[test]
fn operator_annotations_survive_a_replace_and_are_removed_on_leaving() {
    let restart_annotations = json!({ labels::RESTART: "1", labels::RESTARTS: "2" });
    let restarted = merge_at(admit_create(&user_set()), POD_ANNOTATIONS, &restart_annotations);
    let stored = annotate(restarted, &json!({ labels::MEMBER: "3", labels::STANDING: "4" }));

    let after_replace = admit_update(&user_set(), &stored);
    let after_leaving = admit_update(&without_join_label(stored.clone()), &stored);

    assert_eq!(after_replace, stored);
    assert_eq!(after_leaving, without_join_label(user_set()));
}

#[test]
fn join_label_is_ignored_on_operator_managed_stateful_set() {
    let operator_managed = |set| {
        merge_at(
            set,
            "/metadata/labels",
            &json!({ labels::MANAGED_BY: labels::OPERATOR }),
        )
    };
    assert!(!applies_to(&(&operator_managed(user_set())).into(), None));

    // When a StellarNode adopts a joined StatefulSet, the pod must not restart.
    let stored = admit_create(&user_set());
    let adopted = admit_update(&operator_managed(stored.clone()), &stored);
    assert_eq!(adopted["spec"], stored["spec"]);
}

proptest! {
    #[test]
    fn admission_is_idempotent_and_leaving_restores_the_manifest(choices: [bool; 6]) {
        let core = format!("{POD_SPEC}/containers/0");
        let changes = [
            (&*core, json!({ "ports": null })),
            (&core, json!({ "env": [{ "name": "A", "value": "b" }] })),
            (&core, json!({ "env": [crate::admission::additions::known_peers_env("stellar-peers")] })),
            (POD_SPEC, json!({ "volumes": null })),
            (POD_ANNOTATIONS, json!({ labels::PEER_PORT: "7000" })),
            ("/metadata/labels", json!({ labels::JOIN: "stellar-peers" })),
        ];
        let chosen = changes.iter().zip(choices).filter(|(_, is_chosen)| *is_chosen);
        let manifest = chosen.fold(user_set(), |set, ((path, value), _)| merge_at(set, path, value));

        let stored = admit_create(&manifest);

        prop_assert!(template::find_sidecar(&stored).is_some());
        for readmitted in [admit_create(&stored), admit_update(&stored, &stored), admit_update(&manifest, &stored)] {
            prop_assert_eq!(&readmitted, &stored);
        }
        let after_leaving = admit_update(&without_join_label(stored.clone()), &stored);
        prop_assert_eq!(after_leaving, without_join_label(manifest));
    }

    #[test]
    fn field_of_wrong_type_gives_a_valid_patch_or_a_template_error(
        path in proptest::sample::select(vec![
            "/metadata", "/metadata/labels", SET_ANNOTATIONS,
            "/spec", "/spec/template", "/spec/template/metadata", POD_ANNOTATIONS, POD_SPEC,
            "/spec/template/spec/volumes", "/spec/template/spec/containers/0", "/spec/template/spec/containers/0/env",
        ]),
        value in proptest::sample::select(vec![json!(null), json!(1), json!("a"), json!([]), json!([1])]),
    ) {
        let stored = admit_create(&user_set());
        for malformed in [user_set(), stored.clone()].map(|set| merge_at(set, path, &value)) {
            for (new, old) in [(&malformed, &stored), (&stored, &malformed)] {
                let error = try_admit_update(new, old).err();
                prop_assert!(error.is_none_or(|error| error.field.starts_with("spec.template")));
            }
        }
    }
}
