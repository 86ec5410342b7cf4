//! Tests that `import` carries over each port, address, file and program that the old validator depends on, or
//! reports it before the step that stops that validator. `hunter2` stands for a password, which must never be printed.

use serde_json::json;

use super::fixtures::{
    Manifests, PATHS, assert_contains, assert_contains_before_stop, assert_not_contains, core_config, core_config_of,
    import, import_case, try_import,
};
use crate::labels;

fn archive_with_put(command: &str) -> String {
    format!("[HISTORY.a]\nget='curl -sf https://a.example/{{0}} -o {{1}}'\nput='{command}'")
}

#[test]
fn import_notes_files_hosts_and_programs_of_the_old_machine() {
    let database = |rest: &str| format!("DATABASE='postgresql://{rest}'");
    #[rustfmt::skip]
    let cases = [
        ("root certificate", database("host=db.example password=hunter2 sslrootcert=/etc/ca.pem"),
            "sslrootcert of DATABASE needs /etc/ca.pem"),
        ("client key", database("me:hunter2@db.example/core?sslkey=client.key"), "needs client.key"),
        ("default root certificate", database("host=db.example sslmode=verify-ca"), "root.crt"),
        ("password file", database("host=db.example"), ".pgpass"),
        ("local database", database("host=db.example,localhost"), "DATABASE names localhost"),
        ("Docker's host", database("host=host.docker.internal"), "the host host.docker.internal"),
        ("service file", database("service=core"), "pg_service.conf"),
        ("local peer", "KNOWN_PEERS=['127.0.0.1:11635']".to_owned(), "KNOWN_PEERS names 127.0.0.1"),
        ("short peer name", "PREFERRED_PEERS=['core2']".to_owned(), "the host core2"),
        ("file in a setting", "PATH_TO_PROTOCOL_23_CORRUPTION_FILE='a.csv'".to_owned(), "needs a.csv"),
        ("upload script", archive_with_put("sh /opt/upload.sh {0} {1}"), "needs /opt/upload.sh"),
        ("CA file", archive_with_put("curl --cacert ca.pem -T {0} https://a.example/{1}"), "needs ca.pem"),
        ("key file", archive_with_put("curl --key /srv/my.key -T {0} https://a.example/{1}"), "needs /srv/my.key"),
        ("local archive", archive_with_put("curl -T {0} http://me:hunter2@localhost:9000/{1}"),
            "HISTORY.a names localhost"),
        ("local S3 endpoint", archive_with_put("aws --endpoint-url=http://[::1]:9000 s3 cp {0} s3://b/{1}"),
            "names [::1]"),
        ("AWS profile", archive_with_put("aws --profile mine s3 cp {0} s3://b/{1}"), "~/.aws"),
        ("Azure CLI", archive_with_put("az storage blob upload --account-key /hunter2 -f {0} -n {1}"), "needs az,"),
        ("program behind wrappers", archive_with_put("env TOKEN=hunter2 timeout 60 rclone copyto {0} a:{1}"),
            "needs rclone,"),
        ("program behind sshpass", archive_with_put("sshpass -p hunter2 scp {0} a.example:{1}"), "needs scp,"),
        ("AWS credentials", archive_with_put("aws s3api put-object --body {0} --key {1}"), "archive.env:1: AWS_"),
        ("password in a flag", archive_with_put("swift -K hunter2 upload a {0} --object-name {1}"),
            "HISTORY.a may hold a password"),
        ("password in a query", archive_with_put("curl -T {0} https://a.example/{1}?t=hunter2"), "may hold a password"),
        ("password in a path", archive_with_put("curl -T {0} https://a.example/hunter2Xy9Qw/{1}"),
            "may hold a password"),
    ];
    for (case, settings, note) in cases {
        let steps = import_case(case, &core_config(&settings)).steps;

        assert_contains_before_stop(case, &steps, note);
        assert_not_contains(case, &steps, "hunter2");
    }
}

#[test]
fn import_notes_program_that_reads_archive_of_another_validator() {
    let output = import(&core_config("").replace("curl -sf https://h5", "fetch https://h5"));

    output.assert_printed("needs fetch,");
}

#[test]
fn import_notes_no_dependency_or_password_for_plain_s3_command() {
    let output = import(&core_config(&archive_with_put("aws s3 cp --quiet {0} s3://b/{1}")));

    output.assert_not_printed(" needs ");
    output.assert_not_printed("password");
}

#[test]
fn import_notes_local_host_in_archive_command_however_it_is_written() {
    for (command, host) in [
        ("curl -T {0} 127.0.0.1:8090/{1}", "127.0.0.1"),
        ("curl -T {0} localhost/archive/{1}", "localhost"),
        ("curl -T {0} me:hunter2@LOCALHOST:8090/{1}", "LOCALHOST"),
        ("curl -T {0} \"HTTP://0.0.0.0:8090/{1}\"", "0.0.0.0"),
        ("curl -T {0} --url=[::1]:8090/{1}", "[::1]"),
        ("curl -T {0} ftp://127.1/{1}", "127.1"),
        ("curl -x localhost:3128 -T {0} https://a.example/{1}", "localhost"),
        (
            "curl --resolve a.example:80:127.0.0.1 -T {0} a.example/{1}",
            "127.0.0.1",
        ),
        ("aws --endpoint-url 127.0.0.2:9000 s3 cp {0} s3://b/{1}", "127.0.0.2"),
        ("scp {0} me@localhost:/srv/{1}", "localhost"),
        ("rsync {0} rsync://localhost/archive/{1}", "localhost"),
    ] {
        let output = import(&core_config(&archive_with_put(command)));

        let note = format!("HISTORY.a names {host}, which will point to the new pod");
        assert_contains(command, &output.steps, &note);
        assert_not_contains(command, &output.steps, "hunter2");
    }
}

#[test]
fn import_notes_short_host_name_when_url_has_no_scheme() {
    let output = import(&core_config(&archive_with_put("curl -T {0} archive:8090/{1}")));

    output.assert_printed("HISTORY.a names the host archive:");
}

#[test]
fn import_notes_no_host_when_command_uses_only_remote_addresses() {
    for command in [
        "curl --retry 0 --max-time 127.5 -T {0} a.example/localhost/{1}",
        "curl -u me:1234 -T staging/{0} https://127.example/{1}",
        "aws s3 cp {0} s3://bucket/{1}",
        "rclone copyto {0} remote:bucket/{1}",
    ] {
        let output = import(&core_config(&archive_with_put(command)));

        assert_not_contains(command, &output.steps, "HISTORY.a names");
    }
}

#[test]
fn import_notes_script_unless_new_pod_mounts_it_again() {
    for (case, path, is_noted) in [
        ("beside the config", "/config/up.sh", true),
        ("on the ledger volume", "/ledger/up.sh", true),
        ("in an emptyDir", "/made/up.sh", true),
        ("in another ConfigMap", "/kept/up.sh", false),
    ] {
        let settings = PATHS.to_owned() + &archive_with_put(&format!("sh {path} {{0}} {{1}}"));
        let old = Manifests::new(&settings, &["disk:/ledger", "made:/made", "kept:/kept"])
            .with_volume(json!({ "name": "made", "emptyDir": {} }))
            .with_volume(json!({ "name": "kept", "configMap": { "name": "scripts" } }));

        let steps = import_case(case, &old.text()).steps;

        assert_eq!(steps.contains(&format!("needs {path}")), is_noted, "{case}:\n{steps}");
    }
}

#[test]
fn import_notes_services_ports_and_names_that_stop_reaching_the_pod() {
    let mut old = Manifests::usual().with_volume(json!({ "name": "spare", "emptyDir": {} }));
    old.set["spec"]["serviceName"] = json!("all");
    old.set["metadata"]["labels"][labels::JOIN] = json!("our-peers");
    old.set["spec"]["template"]["metadata"]["labels"][labels::INSTANCE] = json!("prod");
    old.pod()["hostNetwork"] = json!(true);
    old.pod()["containers"][0]["env"] = json!([{ "name": "PW", "value": "a" }]);
    old.pod()["containers"][0]["ports"] = json!([
        { "name": "p2p", "containerPort": 11625, "hostPort": 31625 },
        { "name": "peer", "containerPort": 7000 },
    ]);

    // The operator sets the instance label itself, so the new pod loses the old value.
    let lost_label = json!({ labels::INSTANCE: "prod" });
    let kept_label = json!({ "app": "old" });
    for (name, selector, target_port) in [
        ("a", &lost_label, json!(11625)),
        ("b", &kept_label, json!("p2p")),
        ("c", &kept_label, json!(11626)),
        ("fine", &kept_label, json!(11625)),
    ] {
        let spec = json!({ "selector": selector, "ports": [{ "port": 1, "targetPort": target_port }] });
        let service = json!({ "kind": "Service", "metadata": { "name": name }, "spec": spec });
        old.others.push(service);
    }
    let selector = json!({ "matchExpressions": [{ "key": labels::INSTANCE, "operator": "In", "values": ["prod"] }] });
    let policy = json!({ "kind": "NetworkPolicy", "metadata": { "name": "p" }, "spec": { "podSelector": selector } });
    old.others.push(policy);

    let output = old.import();

    for note in [
        "Service a will not select the new pod: replace its selector by statefulset.kubernetes.io/pod-name: old-0",
        "Service b has the targetPort \"p2p\"",
        "Service c will have no backend",
        "NetworkPolicy p will not select",
        "lacks app.kubernetes.io/instance=prod",
        "hostPort 31625",
        "hostNetwork is not carried over",
        "declares the peer port 7000",
        "old-0.all.stellar.svc stops resolving",
        "the volume \"spare\"",
        "PW may hold a password",
    ] {
        assert_contains_before_stop("steps", &output.steps, note);
    }
    output.assert_not_printed("Service fine");
    assert_eq!(output.validator_field("knownPeersRef")["name"], "our-peers");
}

#[test]
fn steps_delete_old_objects_only_when_nothing_else_needs_them() {
    let mut old = Manifests::usual();
    old.set["metadata"]["annotations"]["meta.helm.sh/release-name"] = json!("quay");
    old.import().assert_printed("delete configmap old ");

    // A ConfigMap with a second file stays.
    old.config_map["data"]["ca.pem"] = json!("");
    let output = old.import();
    assert_contains_before_stop("second file", &output.steps, "ca.pem");
    output.assert_not_printed("delete configmap");

    // Objects are deleted anyway if the operator needs their names.
    old.set["spec"]["serviceName"] = json!("old-headless");
    old.config_map["metadata"]["name"] = json!("old-config");
    old.pod()["volumes"][0]["configMap"]["name"] = json!("old-config");
    let output = old.import();
    output.assert_printed("delete pod/old-0 configmap/old-config service/old-headless ");

    // The import fails if another pod mounts such a ConfigMap.
    let other_pod = json!({ "kind": "Pod", "spec": old.pod() });
    old.others.push(other_pod);
    let error = try_import(&[&old.text()], &[]).unwrap_err();
    assert!(error.contains("other pods read"), "{error}");
}

#[test]
fn core_container_is_found_by_name_image_port_or_annotation() {
    let unrecognisable = json!({ "name": "main", "image": "own:27.1.0" });
    #[rustfmt::skip]
    let cases = [
        ("by name", json!({}), None, true),
        ("by image", json!({ "name": "main" }), None, true),
        ("by peer port", json!({ "name": "main", "image": "own:27.1.0", "ports": [{ "containerPort": 11625 }] }), None,
            true),
        ("by annotation", unrecognisable.clone(), Some("main"), true),
        ("no hint", unrecognisable, None, false),
        ("annotation names no container", json!({}), Some("absent"), false),
    ];
    for (case, core_patch, annotation, is_found) in cases {
        let mut old = Manifests::usual();
        let mut core = old.pod()["containers"][0].take();
        json_patch::merge(&mut core, &core_patch);
        let reloader = json!({ "name": "reloader", "image": "reloader:1", "volumeMounts": [core["volumeMounts"][0]] });
        old.pod()["containers"] = json!([reloader, core]);
        old.set["metadata"]["annotations"][labels::CORE_CONTAINER_NAME] = json!(annotation);

        let result = try_import(&[&old.text()], &[]);

        if is_found {
            assert_eq!(result.expect(case).spec()["version"], "27.1.0", "{case}");
        } else {
            assert_contains(case, &result.expect_err(case), labels::CORE_CONTAINER_NAME);
        }
    }
}

#[test]
fn import_reads_the_config_that_the_conf_flag_names() {
    let cases = [
        ("separate arguments", json!(["run", "--conf", "/config/live.cfg"])),
        ("shell script", json!(["exec core --conf=/config/live.cfg\n"])),
    ];
    for (case, args) in cases {
        let mut old = Manifests::usual();
        // Validator 3 belongs to o1.example, whereas the default config is for o0.example.
        old.config_map["data"]["live.cfg"] = json!(core_config_of(3, PATHS));
        old.pod()["containers"][0]["args"] = args;

        let output = import_case(case, &old.text());

        assert_eq!(output.validator_field("homeDomain"), "o1.example", "{case}");
    }
}

#[test]
fn workload_without_config_map_needs_its_config_as_a_second_file() {
    for (kind, stop_command) in [
        ("StatefulSet", "delete pod/old-0 "),
        ("Deployment", "delete deployment/old --cascade=foreground"),
    ] {
        let volume = json!({ "name": "disk", "persistentVolumeClaim": { "claimName": "mine" } });
        let mut workload = Manifests::usual().with_volume(volume).set;
        workload["kind"] = json!(kind);

        let error = try_import(&[&workload.to_string()], &[]).expect_err(kind);
        assert_contains(kind, &error, "kubectl exec");

        let output = try_import(&[&workload.to_string(), &core_config(PATHS)], &[]).expect(kind);
        assert_contains_before_stop(kind, &output.steps, "get pvc mine");
        assert_contains(kind, &output.steps, stop_command);

        // Beside a complete StatefulSet, the workload is skipped with a note.
        workload["metadata"] = json!({ "name": "second", "namespace": "other" });
        let output = import_case(kind, &format!("{}---\n{workload}", Manifests::usual().text()));
        let note = format!("not imported: no usable stellar-core config was found for the {kind} \"second\"");
        assert_contains(kind, &output.steps, &note);
    }
}
