//! Tests the settings with which Horizon, RPC or their captive core would exit at startup, or be open to other pods.

use serde_json::{Value, json};

use crate::admission::context::NoContext;
use crate::admission::fixtures::{horizon, validate, with_value};
use crate::admission::validate::validate_stored;
use crate::admission::verdict::Verdict;

const PORT_VARIABLE: &str = "STELLAR_CAPTIVE_CORE_HTTP_QUERY_PORT";
const THREADS_VARIABLE: &str = "STELLAR_CAPTIVE_CORE_HTTP_QUERY_THREAD_POOL_SIZE";

#[derive(Debug, PartialEq)]
enum Outcome {
    Accepted,
    Warned,
    Refused,
}
use Outcome::{Accepted, Refused, Warned};

fn rpc_with(config: &str) -> Value {
    let settings = json!({ "captiveCoreConfig": config });
    let spec =
        json!({ "nodeType": "SorobanRpc", "network": "testnet", "version": "27.0.0", "sorobanConfig": settings });
    with_value(horizon(), "/spec", &spec)
}

fn horizon_with(config: &str) -> Value {
    with_value(horizon(), "/spec/horizonConfig/captiveCoreConfig", &json!(config))
}

fn with_variable(node: Value, name: &str, value: &str) -> Value {
    with_value(node, "/spec/env", &json!([{ "name": name, "value": value }]))
}

/// Sets the variables in `text`, which has the form `NAME=VALUE NAME=VALUE`. The value `secret` refers to a Secret.
fn with_variables(node: Value, text: &str) -> Value {
    let variables = text.split(' ').map(|variable| match variable.split_once('=').unwrap() {
        (name, "secret") => json!({ "name": name, "valueFrom": { "secretKeyRef": { "name": "a", "key": "b" } } }),
        (name, value) => json!({ "name": name, "value": value }),
    });
    with_value(node, "/spec/env", &variables.collect())
}

/// Returns how the creation of `node` ends, and asserts that any error or warning names `setting`.
#[track_caller]
fn outcome(case: &str, node: &Value, setting: &str) -> Outcome {
    let Verdict { errors, warnings, .. } = validate(node, None, &NoContext);

    let (outcome, message) = match (&errors[..], &warnings[..]) {
        ([], []) => return Accepted,
        ([], [warning]) => (Warned, warning),
        ([error], []) => (Refused, &error.message),
        _ => panic!("{case}: expected one message in {errors:?} and {warnings:?}"),
    };
    assert!(message.contains(setting), "{case}: {message}");
    outcome
}

/// RPC has its own value for each setting of the captive core's query server, from a variable or a default. If the
/// webhook cannot know that value, it only warns.
#[test]
fn query_server_setting_is_refused_when_it_differs_from_rpc() {
    let other_port = rpc_with("HTTP_QUERY_PORT=11630");
    let two_threads = rpc_with("QUERY_THREAD_POOL_SIZE=2");
    let from_secret = json!([{ "name": PORT_VARIABLE, "valueFrom": { "secretKeyRef": { "name": "a", "key": "b" } } }]);

    #[rustfmt::skip]
    let cases = [
        ("other port", other_port.clone(), Refused),
        ("port 0", rpc_with("HTTP_QUERY_PORT=0"), Refused),
        ("other number of ledgers", rpc_with("QUERY_SNAPSHOT_LEDGERS=5"), Refused),
        ("RPC's defaults", rpc_with("HTTP_QUERY_PORT=11628\nQUERY_SNAPSHOT_LEDGERS=4"), Accepted),
        ("variable agrees", with_variable(other_port.clone(), PORT_VARIABLE, "11630"), Accepted),
        ("variable differs", with_variable(two_threads.clone(), THREADS_VARIABLE, "4"), Refused),
        ("default depends on the machine", two_threads, Warned),
        ("variable from a Secret", with_value(other_port.clone(), "/spec/env", &from_secret), Warned),
        ("RPC has a config file", with_variable(other_port.clone(), "SOROBAN_RPC_CONFIG_PATH", "/a"), Warned),
        ("RPC without a query server", with_value(other_port, "/spec/version", &json!("22.1.5")), Accepted),
        ("Horizon", horizon_with("HTTP_QUERY_PORT=11630\nQUERY_THREAD_POOL_SIZE=2"), Accepted),
        ("stellar-core's HTTP port", horizon_with("HTTP_QUERY_PORT=11626"), Refused),
        ("Horizon's API port", horizon_with("HTTP_QUERY_PORT=8000"), Refused),
    ];
    for (case, node, expected) in cases {
        assert_eq!(outcome(case, &node, "QUERY"), expected, "{case}");
    }
}

#[test]
fn stored_captive_core_setting_only_gets_warning() {
    for (key, value) in [("HTTP_QUERY_PORT", "11630"), ("PUBLIC_HTTP_PORT", "true")] {
        let stored = rpc_with(&format!("{key}={value}"));
        let suspended = with_value(stored.clone(), "/spec/suspended", &json!(true));

        let verdict = validate(&suspended, Some(&stored), &NoContext);

        assert!(verdict.passes(), "{key}: {verdict:?}");
        assert!(verdict.warnings.concat().contains(key), "{key}: {verdict:?}");
        assert!(validate_stored(&(&stored).into()).passes(), "{key}");
    }
}

#[test]
fn command_port_of_a_captive_core_cannot_be_made_public() {
    for node_with in [rpc_with, horizon_with] {
        for (config, is_refused) in [
            ("PUBLIC_HTTP_PORT=true", true),
            ("public_http_port = true", true),
            ("PUBLIC_HTTP_PORT=false", false),
            ("# PUBLIC_HTTP_PORT=true", false),
        ] {
            let errors = validate(&node_with(config), None, &NoContext).errors;

            let names_key = errors
                .iter()
                .any(|error| error.message.contains("PUBLIC_HTTP_PORT=true"));
            assert_eq!(names_key, is_refused, "{config}: {errors:?}");
        }
    }
}

#[test]
fn admin_port_gets_warning_when_other_pods_can_reach_it() {
    let rpc = || rpc_with("");

    for (node, variable, expected) in [
        (horizon(), "ADMIN_PORT=6061", Warned),
        (horizon(), "ADMIN_PORT=secret", Warned),
        (horizon(), "ADMIN_PORT=$(OTHER)", Warned),
        (horizon(), "ADMIN_PORT=0", Accepted),
        (horizon(), "ADMIN_PORT=8000", Refused),
        (horizon(), "ADMIN_PORT=11625", Refused),
        (rpc(), "ADMIN_ENDPOINT=0.0.0.0:6061", Warned),
        (rpc(), "ADMIN_ENDPOINT=:6061", Warned),
        (rpc(), "ADMIN_ENDPOINT=localhost:6061", Accepted),
        (rpc(), "ADMIN_ENDPOINT=[::1]:6061", Accepted),
        (rpc(), "ADMIN_ENDPOINT=", Accepted),
        (rpc(), "ADMIN_ENDPOINT=127.0.0.1:11626", Refused),
    ] {
        let node = with_variables(node, variable);

        assert_eq!(outcome(variable, &node, "ADMIN_"), expected, "{variable}");
    }
}

#[test]
fn variables_are_refused_only_if_the_server_would_exit() {
    let rpc = || rpc_with("");
    let few_events = || with_value(rpc(), "/spec/sorobanConfig/maxEventsPerRequest", &json!(50));

    #[rustfmt::skip]
    let cases = [
        (horizon(), "TLS_CERT=/tls/tls.crt TLS_KEY=secret", Accepted),
        (horizon(), "TLS_CERT=/tls/tls.crt", Refused),
        (horizon(), "TLS_KEY=/tls/tls.key TLS_CERT=", Refused),
        (horizon(), "BEHIND_CLOUDFLARE=true BEHIND_AWS_LOAD_BALANCER=1", Refused),
        (horizon(), "BEHIND_CLOUDFLARE=false BEHIND_AWS_LOAD_BALANCER=true", Accepted),
        (horizon(), "SKIP_TXMETA=TRUE EMIT_VERBOSE_META=true", Refused),
        (rpc(), "DEFAULT_EVENTS_LIMIT=1000", Accepted),
        (rpc(), "DEFAULT_EVENTS_LIMIT=10000", Accepted),
        (rpc(), "DEFAULT_EVENTS_LIMIT=10001", Refused),
        (few_events(), "DEFAULT_EVENTS_LIMIT=51", Refused),
        (few_events(), "DEFAULT_EVENTS_LIMIT=secret", Accepted),
        (rpc(), "DEFAULT_EVENTS_LIMIT=1k", Refused),
        (rpc(), "DEFAULT_EVENTS_LIMIT=-1", Refused),
        (rpc(), "DEFAULT_EVENTS_LIMIT=+1", Refused),
        (rpc(), "DEFAULT_EVENTS_LIMIT=$(LIMIT)", Accepted),
        (rpc(), "MAX_LEDGERS_LIMIT=", Refused),
        (rpc(), "MAX_LEDGERS_LIMIT=many SOROBAN_RPC_CONFIG_PATH=/a", Refused),
        (rpc(), "DEFAULT_LEDGERS_LIMIT=201", Refused),
        (rpc(), "DEFAULT_LEDGERS_LIMIT=201 MAX_LEDGERS_LIMIT=300", Accepted),
        (rpc(), "DEFAULT_LEDGERS_LIMIT=201 SOROBAN_RPC_CONFIG_PATH=/a", Accepted),
        (rpc(), "MAX_TRANSACTIONS_LIMIT=49", Refused),
    ];
    for (node, variables, expected) in cases {
        let (first_name, _) = variables.split_once('=').unwrap();

        let actual = outcome(variables, &with_variables(node, variables), first_name);

        assert_eq!(actual, expected, "{variables}");
    }
}

#[test]
fn log_file_gets_warning_when_it_cannot_be_created() {
    let in_var_log = rpc_with("LOG_FILE_PATH='/var/log/captive/core.log'");
    let with_mount = |source: Value, is_read_only: bool| {
        let mut volume = json!({ "name": "logs" });
        json_patch::merge(&mut volume, &source);
        let mount = json!({ "name": "logs", "mountPath": "/var/log/captive", "readOnly": is_read_only });
        let node = with_value(in_var_log.clone(), "/spec/volumes", &json!([volume]));
        with_value(node, "/spec/volumeMounts", &json!([mount]))
    };

    #[rustfmt::skip]
    let cases = [
        ("RPC", in_var_log.clone(), Warned),
        ("Horizon", horizon_with("LOG_FILE_PATH='/core.log'"), Warned),
        ("no file", rpc_with("LOG_FILE_PATH=''"), Accepted),
        ("on the volume", rpc_with("LOG_FILE_PATH='/data/core.log'"), Accepted),
        ("writable mount", with_mount(json!({ "emptyDir": {} }), false), Accepted),
        ("read-only mount", with_mount(json!({ "emptyDir": {} }), true), Warned),
        ("ConfigMap", with_mount(json!({ "configMap": { "name": "a" } }), false), Warned),
        ("variable for the captive core", with_variable(horizon(), "CAPTIVE_CORE_LOG_PATH", "/core.log"), Warned),
        ("variable for Horizon", with_variable(horizon(), "LOG_FILE", "/var/log/horizon.log"), Warned),
        ("relative variable", with_variable(horizon(), "LOG_FILE", "horizon.log"), Accepted),
    ];
    for (case, node, expected) in cases {
        assert_eq!(outcome(case, &node, "LOG_"), expected, "{case}");
    }
}
