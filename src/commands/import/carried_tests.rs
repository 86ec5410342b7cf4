//! Each port, address, file and program of the old validator is carried over, or named before the step that stops it.

use serde_json::json;

use super::import_tests::{config, import, run};
use super::volumes_tests::{Old, PATHS};
use crate::labels;

fn put(command: &str) -> String {
    format!("[HISTORY.a]\nget='curl -sf https://a.example/{{0}} -o {{1}}'\nput='{command}'")
}

#[test]
fn what_only_the_old_machine_has_is_named() {
    let database = |rest: &str| format!("DATABASE='postgresql://{rest}'");
    for (settings, words) in [
        (
            database("host=db.example password=hunter2 sslrootcert=/etc/ca.pem"),
            "sslrootcert of DATABASE needs /etc/ca.pem",
        ),
        (
            database("me:hunter2@db.example/core?sslkey=client.key"),
            "needs client.key",
        ),
        (database("host=db.example sslmode=verify-ca"), "root.crt"),
        (database("host=db.example"), ".pgpass"),
        (database("host=db.example,localhost"), "DATABASE names localhost"),
        (database("host=host.docker.internal"), "the host host.docker.internal"),
        (database("service=core"), "pg_service.conf"),
        (
            "KNOWN_PEERS=['127.0.0.1:11635']".to_owned(),
            "KNOWN_PEERS names 127.0.0.1",
        ),
        ("PREFERRED_PEERS=['core2']".to_owned(), "the host core2"),
        ("PATH_TO_PROTOCOL_23_CORRUPTION_FILE='a.csv'".to_owned(), "needs a.csv"),
        (put("sh /opt/upload.sh {0} {1}"), "needs /opt/upload.sh"),
        (put("curl --cacert ca.pem -T {0} https://a.example/{1}"), "needs ca.pem"),
        (
            put("curl --key /srv/my.key -T {0} https://a.example/{1}"),
            "needs /srv/my.key",
        ),
        (
            put("curl -T {0} http://me:hunter2@localhost:9000/{1}"),
            "HISTORY.a names localhost",
        ),
        (
            put("aws --endpoint-url=http://[::1]:9000 s3 cp {0} s3://b/{1}"),
            "names [::1]",
        ),
        (put("aws --profile mine s3 cp {0} s3://b/{1}"), "~/.aws"),
        (
            put("az storage blob upload --account-key /hunter2 -f {0} -n {1}"),
            "needs az,",
        ),
        (
            put("env TOKEN=hunter2 timeout 60 rclone copyto {0} a:{1}"),
            "needs rclone,",
        ),
        (put("sshpass -p hunter2 scp {0} a.example:{1}"), "needs scp,"),
        (put("aws s3api put-object --body {0} --key {1}"), "archive.env:1: AWS_"),
        (
            put("swift -K hunter2 upload a {0} --object-name {1}"),
            "HISTORY.a may hold a password",
        ),
        (
            put("curl -T {0} https://a.example/{1}?t=hunter2"),
            "may hold a password",
        ),
        (
            put("curl -T {0} https://a.example/hunter2Xy9Qw/{1}"),
            "may hold a password",
        ),
    ] {
        let written = import(&config(0, &settings));
        written.says_before_stop(words);
        written.omits("hunter2");
    }
    import(&config(0, "").replace("curl -sf https://h5", "fetch https://h5")).says("needs fetch,");
    let usual = import(&config(0, &put("aws s3 cp --quiet {0} s3://b/{1}")));
    usual.omits(" needs ");
    usual.omits("password");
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
        let written = import(&config(0, &put(command)));

        let note = format!("HISTORY.a names {host}, which will point to the new pod");
        assert!(written.said.contains(&note), "{command}: {}", written.said);
        written.omits("hunter2");
    }
}

#[test]
fn import_notes_short_host_name_when_url_has_no_scheme() {
    let written = import(&config(0, &put("curl -T {0} archive:8090/{1}")));

    written.says("HISTORY.a names the host archive:");
}

#[test]
fn import_notes_no_host_when_command_uses_only_remote_addresses() {
    for command in [
        "curl --retry 0 --max-time 127.5 -T {0} a.example/localhost/{1}",
        "curl -u me:1234 -T staging/{0} https://127.example/{1}",
        "aws s3 cp {0} s3://bucket/{1}",
        "rclone copyto {0} remote:bucket/{1}",
    ] {
        let written = import(&config(0, &put(command)));

        assert!(!written.said.contains("HISTORY.a names"), "{command}: {}", written.said);
    }
}

#[test]
fn a_file_of_the_old_pod_is_mounted_again_or_named() {
    for (path, is_kept) in [
        ("/config/up.sh", false),
        ("/ledger/up.sh", false),
        ("/made/up.sh", false),
        ("/kept/up.sh", true),
    ] {
        let settings = PATHS.to_owned() + &put(&format!("sh {path} {{0}} {{1}}"));
        let written = Old::new(&settings, &["disk:/ledger", "made:/made", "kept:/kept"])
            .with_volume(json!({ "name": "made", "emptyDir": {} }))
            .with_volume(json!({ "name": "kept", "configMap": { "name": "scripts" } }))
            .import();
        assert_eq!(
            written.said.contains(&format!("needs {path}")),
            !is_kept,
            "{}",
            written.said
        );
    }
}

#[test]
fn each_way_to_the_old_pod_stays_or_is_named() {
    let mut old = Old::usual().with_volume(json!({ "name": "spare", "emptyDir": {} }));
    let (lost, kept) = (json!({ labels::INSTANCE: "prod" }), json!({ "app": "old" }));
    old.set["spec"]["serviceName"] = json!("all");
    old.set["metadata"]["labels"][labels::JOIN] = json!("our-peers");
    old.set["spec"]["template"]["metadata"]["labels"][labels::INSTANCE] = json!("prod");
    old.pod()["hostNetwork"] = json!(true);
    old.pod()["containers"][0]["env"] = json!([{ "name": "PW", "value": "a" }]);
    old.pod()["containers"][0]["ports"] = json!([{ "name": "p2p", "containerPort": 11625, "hostPort": 31625 }, { "name": "peer", "containerPort": 7000 }]);
    for (name, selector, target) in [
        ("a", &lost, json!(11625)),
        ("b", &kept, json!("p2p")),
        ("c", &kept, json!(11626)),
        ("fine", &kept, json!(11625)),
    ] {
        let spec = json!({ "selector": selector, "ports": [{ "port": 1, "targetPort": target }] });
        old.others
            .push(json!({ "kind": "Service", "metadata": { "name": name }, "spec": spec }));
    }
    let selector = json!({ "matchExpressions": [{ "key": labels::INSTANCE, "operator": "In", "values": ["prod"] }] });
    old.others
        .push(json!({ "kind": "NetworkPolicy", "metadata": { "name": "p" }, "spec": { "podSelector": selector } }));
    let written = old.import();
    for words in [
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
        written.says_before_stop(words);
    }
    written.omits("Service fine");
    assert_eq!(written.config("knownPeersRef")["name"], "our-peers");
}

#[test]
fn old_objects_go_only_where_nothing_else_needs_them() {
    let mut old = Old::usual();
    old.set["metadata"]["annotations"]["meta.helm.sh/release-name"] = json!("quay");
    old.import().says("delete configmap old ");
    old.config_map["data"]["ca.pem"] = json!("");
    let written = old.import();
    written.says_before_stop("ca.pem");
    written.omits("delete configmap");

    // The operator needs these two names.
    old.set["spec"]["serviceName"] = json!("old-headless");
    old.config_map["metadata"]["name"] = json!("old-config");
    old.pod()["volumes"][0]["configMap"]["name"] = json!("old-config");
    old.import()
        .says("delete pod/old-0 configmap/old-config service/old-headless ");
    let other = json!({ "kind": "Pod", "spec": old.pod() });
    old.others.push(other);
    assert!(run(&[&old.text()], &[]).err().unwrap().contains("other pods read"));
}

#[test]
fn the_container_is_that_of_the_webhook_or_the_only_candidate() {
    let own = json!({ "name": "main", "image": "own:27.1.0" });
    for (fields, annotation, is_found) in [
        (json!({}), None, true),
        (json!({ "name": "main" }), None, true),
        (
            json!({ "name": "main", "image": "own:27.1.0", "ports": [{ "containerPort": 11625 }] }),
            None,
            true,
        ),
        (own.clone(), Some("main"), true),
        (own, None, false),
        (json!({}), Some("absent"), false),
    ] {
        let mut old = Old::usual();
        let mut core = old.pod()["containers"][0].take();
        json_patch::merge(&mut core, &fields);
        old.pod()["containers"] =
            json!([{ "name": "reloader", "image": "reloader:1", "volumeMounts": [core["volumeMounts"][0]] }, core]);
        old.set["metadata"]["annotations"][labels::CORE_CONTAINER_NAME] = json!(annotation);
        match run(&[&old.text()], &[]) {
            Ok(written) => assert!(is_found && written.spec()["version"] == "27.1.0", "{fields}"),
            Err(error) => assert!(!is_found && error.contains(labels::CORE_CONTAINER_NAME), "{error}"),
        }
    }
}

#[test]
fn the_config_is_the_file_that_the_command_names() {
    for args in [
        json!(["run", "--conf", "/config/live.cfg"]),
        json!(["exec core --conf=/config/live.cfg\n"]),
    ] {
        let mut old = Old::usual();
        old.config_map["data"]["live.cfg"] = json!(config(3, PATHS));
        old.pod()["containers"][0]["args"] = args;
        assert_eq!(old.import().config("homeDomain"), "o1.example");
    }
}

#[test]
fn a_workload_takes_the_config_of_its_running_pod() {
    for (kind, stop) in [
        ("StatefulSet", "delete pod/old-0 "),
        ("Deployment", "delete deployment/old --cascade=foreground"),
    ] {
        let mut old =
            Old::usual().with_volume(json!({ "name": "disk", "persistentVolumeClaim": { "claimName": "mine" } }));
        old.set["kind"] = json!(kind);
        let alone = old.set.to_string();
        assert!(run(&[&alone], &[]).err().unwrap().contains("kubectl exec"));
        let written = run(&[&alone, &config(0, PATHS)], &[]).unwrap();
        written.says_before_stop("get pvc mine");
        written.says(stop);

        old.set["metadata"] = json!({ "name": "second", "namespace": "other" });
        import(&format!("{}---\n{}", Old::usual().text(), old.set)).says(&format!(
            "not imported: no usable stellar-core config was found for the {kind} \"second\""
        ));
    }
}
