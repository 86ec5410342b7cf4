//! Renders manifests with kustomize and helm, and finds objects in the result.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use test_kit::Output;

pub(crate) const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// The namespace that the overlays name.
pub(crate) const NAMESPACE: &str = "stellar";

/// Objects by kind, namespace and name.
pub(crate) type Objects = BTreeMap<[String; 3], Value>;

/// The path of a file below `manifests`.
pub(crate) fn manifest_path(file: &str) -> String {
    format!("{ROOT}/manifests/{file}")
}

/// Runs a program. Helm gets its own directories, so that it does not write into the user's home.
pub(crate) fn run<I: AsRef<OsStr>>(program: &str, arguments: impl IntoIterator<Item = I>) -> Output {
    let mut command = Command::new(program);
    for variable in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"] {
        command.env(variable, Path::new(env!("CARGO_TARGET_TMPDIR")).join("helm"));
    }
    let output = command.args(arguments).output();
    let output = output.unwrap_or_else(|error| panic!("{program}: {error}; run this with: make e2e"));
    Output {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Runs `kubectl kustomize` on a directory below `manifests`.
pub(crate) fn kustomize(directory: &str) -> String {
    run("kubectl", ["kustomize", &manifest_path(directory)]).expect_success(directory)
}

/// Runs `kubectl kustomize` on the first kustomization below a heading of the documentation. It expects the project
/// in the directory `stellar-operator`.
pub(crate) fn documented_kustomization(page: &str, heading: &str) -> String {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    std::os::unix::fs::symlink(ROOT, directory.path().join("stellar-operator")).expect("a link to the project");

    let text = std::fs::read_to_string(format!("{ROOT}/docs/{page}")).expect("the documentation");
    let (_, section) = text.split_once(heading).expect("the section");
    let (_, rest) = section.split_once("```yaml\n").expect("a kustomization");
    let (kustomization, _) = rest.split_once("```").expect("the end of the block");
    std::fs::write(directory.path().join("kustomization.yaml"), kustomization).expect("written");

    run("kubectl", ["kustomize".as_ref(), directory.path().as_os_str()]).expect_success("kustomize")
}

/// Runs `helm template` for the chart in a namespace, with arguments such as `--set`.
pub(crate) fn helm_template(namespace: &str, arguments: &[&str]) -> Output {
    let chart = manifest_path("chart");
    let command = ["template", "operator", chart.as_str(), "--namespace", namespace];
    run("helm", command.iter().chain(arguments))
}

/// Runs `helm template`, which must succeed; returns the manifests.
pub(crate) fn render_chart(namespace: &str, arguments: &[&str]) -> String {
    helm_template(namespace, arguments).expect_success("helm template")
}

/// Parses the objects in a YAML text; a duplicate fails the test.
pub(crate) fn parse_objects(yaml: &str) -> Objects {
    let documents: Vec<Value> =
        stellar_k8s::util::yaml::from_documents(yaml, serde_saphyr::Options::default()).expect("YAML");
    let mut objects = Objects::new();
    for object in documents.into_iter().filter(|document| !document.is_null()) {
        let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let metadata = &object["metadata"];
        let key = [
            string(&object["kind"]),
            string(&metadata["namespace"]),
            string(&metadata["name"]),
        ];
        assert!(!objects.contains_key(&key), "duplicate object: {key:?}");
        objects.insert(key, object);
    }
    objects
}

/// The CRD and an overlay of `manifests/overlays`.
pub(crate) fn crd_and_overlay(name: &str) -> Objects {
    let mut objects = parse_objects(&kustomize("crd"));
    objects.extend(parse_objects(&kustomize(&format!("overlays/{name}"))));
    objects
}

/// Fails the test unless there is exactly one object of this kind.
pub(crate) fn only_of_kind<'a>(objects: &'a Objects, kind: &'a str) -> &'a Value {
    let found: Vec<&Value> = of_kind(objects, kind).collect();
    match found.as_slice() {
        [object] => object,
        others => panic!("expected one {kind}, found {}", others.len()),
    }
}

/// All objects of a kind.
pub(crate) fn of_kind<'a>(objects: &'a Objects, kind: &'a str) -> impl Iterator<Item = &'a Value> {
    let is_kind = move |([found, ..], _): &(&[String; 3], &Value)| found == kind;
    objects.iter().filter(is_kind).map(|(_, object)| object)
}

pub(crate) fn operator_container(objects: &Objects) -> &Value {
    &only_of_kind(objects, "Deployment")["spec"]["template"]["spec"]["containers"][0]
}

/// The environment variables of the operator's container with a literal value.
pub(crate) fn operator_environment(objects: &Objects) -> BTreeMap<&str, &str> {
    let variables = operator_container(objects)["env"].as_array().expect("variables").iter();
    variables
        .filter_map(|variable| Some((variable["name"].as_str()?, variable["value"].as_str()?)))
        .collect()
}
