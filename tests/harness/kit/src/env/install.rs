//! Installs the shipped manifests for one test, with its own namespace, port and cluster-scoped names.

use std::path::Path;
use std::sync::{Once, OnceLock};

use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, PostParams,
};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};
use stellar_k8s::labels;

use crate::paths::scratch;
use crate::{Cluster, root};

/// Stand for a test's namespace and port in the manifests that all tests of this process share.
const NAMESPACE: &str = "namespace-of-a-test";
const ADDRESS: &str = "127.0.0.1:0";
/// Seconds that the API server waits for a webhook: the most that it allows. After the shipped 2 s, it would store
/// objects without their defaults on a busy machine.
const LONGEST_REVIEW: u8 = 30;

/// The name of the cluster-scoped objects of this namespace's install.
pub(crate) fn cluster_scoped_name(namespace: &str) -> String {
    format!("stellar-operator-{namespace}")
}

/// Applies the CRD once for all tests of this process: a test that changes it puts it back.
pub(crate) fn crd(cluster: &Cluster) {
    static APPLIED: Once = Once::new();
    APPLIED.call_once(|| {
        let crd = root().join("manifests/crd").display().to_string();
        let apply = ["apply", "--server-side", "--force-conflicts", "-k", crd.as_str()];
        cluster.kubectl(&apply, "").expect_success("the CRD");
        cluster
            .wait_until_established(labels::CRD_NAME)
            .expect_success("the CRD is established");
    });
}

/// Creates the namespace and applies `manifests/overlays/local` in it. Through one connection: a kubectl process for
/// each step would cost more than the step.
pub(crate) async fn operator(cluster: &Cluster, client: &Client, namespace: &str, port: u16) {
    let object = json!({
        "apiVersion": "v1",
        "kind": "Namespace",
        // The labels of the shipped Namespace.
        "metadata": { "name": namespace, "labels": { "pod-security.kubernetes.io/enforce": "restricted" } },
    });
    let object = serde_json::from_value(object).expect("a namespace");
    let namespaces = Api::<Namespace>::all(client.clone());
    let created = namespaces.create(&PostParams::default(), &object).await;
    created.expect("the namespace");
    for object in manifests(cluster, namespace, port) {
        let apply = PatchParams::apply("kubectl");
        let applied = api(client, &object)
            .patch(&object.name_any(), &apply, &Patch::Apply(&object))
            .await;
        applied.unwrap_or_else(|error| panic!("{}: {error}", object.name_any()));
    }
}

/// Lets the API server wait longer for the webhooks of an install than the shipped limits allow.
pub(crate) async fn allow_slow_reviews(cluster: &Cluster, client: &Client, namespace: &str) {
    for object in manifests(cluster, namespace, 0) {
        let Some(webhooks) = object.data["webhooks"].as_array() else {
            continue;
        };
        let write = |place: usize| json!({ "op": "replace", "path": format!("/webhooks/{place}/timeoutSeconds"), "value": LONGEST_REVIEW });
        let writes = (0..webhooks.len()).map(write).collect();
        let patch = Patch::<()>::Json(serde_json::from_value(writes).expect("a patch"));
        let patched = api(client, &object)
            .patch(&object.name_any(), &PatchParams::default(), &patch)
            .await;
        patched.expect("the limits are changed");
    }
}

/// The objects of an install.
fn manifests(cluster: &Cluster, namespace: &str, port: u16) -> Vec<DynamicObject> {
    static RENDERED: OnceLock<String> = OnceLock::new();
    let rendered = RENDERED.get_or_init(|| {
        let directory = scratch().join(format!("install-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("a directory");
        render(&directory);
        let path = directory.display().to_string();
        let text = cluster
            .kubectl(&["kustomize", &path], "")
            .expect_success("the manifests render");
        let _ = std::fs::remove_dir_all(&directory);
        let objects: Vec<Value> = serde_saphyr::from_multiple(&text).expect("YAML");
        Value::from(objects).to_string()
    });
    let ours = rendered.replace(NAMESPACE, namespace);
    let ours = ours.replace(ADDRESS, &format!("127.0.0.1:{port}"));
    serde_json::from_str(&ours).expect("objects")
}

/// The API of an object's kind.
fn api(client: &Client, object: &DynamicObject) -> Api<DynamicObject> {
    let types = object.types.as_ref().expect("a kind");
    let kind = GroupVersionKind::try_from(types).expect("a version");
    let resource = ApiResource::from_gvk(&kind);
    match &object.metadata.namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    }
}

/// Writes the kustomization of an install.
fn render(directory: &Path) {
    let up = up(directory);
    let url = |kind: &str, path: &str, webhooks: usize| {
        let value = json!({ "url": format!("https://{ADDRESS}{path}") });
        let write = |place: usize| json!({ "op": "replace", "path": format!("/webhooks/{place}/clientConfig"), "value": value });
        json!({ "target": { "kind": kind }, "patch": (0..webhooks).map(write).collect::<Value>().to_string() })
    };
    let kustomization = json!({
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "namespace": NAMESPACE,
        "resources": [format!("{up}/manifests/overlays/local")],
        "patches": [
            url("MutatingWebhookConfiguration", "/mutate", 2),
            url("ValidatingWebhookConfiguration", "/validate", 3),
        ],
        "transformers": [
            "suffix.yaml",
            format!("{up}/manifests/transformers/one-namespace"),
            format!("{up}/manifests/transformers/names"),
        ],
    });
    let shipped = root().join("manifests/overlays/namespace/suffix.yaml");
    let suffix = std::fs::read_to_string(shipped).expect("the shipped suffix");
    let ours = suffix.replace("suffix: -stellar", &format!("suffix: -{NAMESPACE}"));
    assert_ne!(ours, suffix, "the shipped suffix is -stellar");
    // JSON is YAML.
    std::fs::write(directory.join("kustomization.yaml"), kustomization.to_string()).expect("the kustomization");
    std::fs::write(directory.join("suffix.yaml"), ours).expect("the suffix");
}

/// The relative path from `directory`, which is below the target directory, to the root of the project: kustomize
/// accepts no absolute paths.
fn up(directory: &Path) -> String {
    let root = root().canonicalize().expect("the project is there");
    let directory = directory.canonicalize().expect("the directory is there");
    let common = directory
        .ancestors()
        .find(|ancestor| root.starts_with(ancestor))
        .expect("the file system has a root");
    let steps = directory
        .strip_prefix(common)
        .expect("an ancestor")
        .components()
        .count();
    let down = root.strip_prefix(common).expect("an ancestor");
    let mut way = vec![".."; steps].join("/");
    if !down.as_os_str().is_empty() {
        way = format!("{way}/{}", down.display());
    }
    way
}

/// Removes an install without waiting until the namespace is empty.
pub(crate) async fn remove(cluster: &Cluster, client: &Client, namespace: &str) {
    let mut objects = manifests(cluster, namespace, 0);
    objects.retain(|object| object.metadata.namespace.is_none());
    // First the webhooks: while they exist, no new object is admitted.
    objects.sort_by_key(|object| {
        !object
            .types
            .iter()
            .any(|types| types.kind.ends_with("WebhookConfiguration"))
    });
    let (delete, all) = (DeleteParams::background(), ListParams::default());
    for object in objects {
        let _ = api(client, &object).delete(&object.name_any(), &delete).await;
    }
    // Kubernetes deletes the pods of a namespace first. Their controllers would try to replace them until the end.
    let sets = Api::<StatefulSet>::namespaced(client.clone(), namespace);
    let _ = sets.delete_collection(&delete, &all).await;
    let deployments = Api::<Deployment>::namespaced(client.clone(), namespace);
    let _ = deployments.delete_collection(&delete, &all).await;
    let _ = Api::<Namespace>::all(client.clone()).delete(namespace, &delete).await;
}
