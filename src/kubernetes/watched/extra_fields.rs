//! What discovery reads of a guest beyond the fields of [`Pod`] and [`StatefulSet`]: its PVCs and its `minReadySeconds`.
//!
//! Those structs are public, so they cannot gain a field. They are parsed through the wider types of this file, which leave
//! notes among the annotations. A note exists only in memory: the API server refuses its name, so no object can bring one.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSetUpdateStrategy;
use k8s_openapi::api::core::v1::{ContainerPort, EnvVar, VolumeMount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kube::{Resource, ResourceExt as _};
use serde::Deserialize;
use serde_json::json;

use super::{
    ClaimTemplate, Container, Pod, PodSpec, PodStatus, PodTemplateSpec, StatefulSet, StatefulSetSpec,
    StatefulSetStatus, Volume, metadata, or_default,
};
use crate::kubernetes::ledger_volume::{self, MountedPvcs};
use crate::labels;

const CLAIMS: &str = "(claims)";
const MIN_READY: &str = "(minReadySeconds)";

pub(crate) fn is_synthetic_annotation(annotation: &str) -> bool {
    [CLAIMS, MIN_READY].contains(&annotation)
}

/// The PVCs of a container of a guest's pod, or of its StatefulSet's template.
pub(crate) fn mounted_pvcs(object: &impl Resource, container: &str) -> Option<MountedPvcs> {
    let mut all: BTreeMap<String, MountedPvcs> = serde_json::from_str(object.annotations().get(CLAIMS)?).ok()?;
    all.remove(container)
}

/// The `minReadySeconds` of a guest.
pub(crate) fn min_ready(set: &StatefulSet) -> Duration {
    let seconds = set.annotations().get(MIN_READY).and_then(|text| text.parse().ok());
    Duration::from_secs(seconds.unwrap_or_default())
}

#[derive(Deserialize)]
pub(super) struct WidePod {
    #[serde(default, deserialize_with = "metadata")]
    metadata: ObjectMeta,
    spec: Option<WidePodSpec>,
    status: Option<PodStatus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WidePodSpec {
    init_containers: Option<Vec<Container>>,
    #[serde(default, deserialize_with = "or_default")]
    containers: Vec<WideContainer>,
    volumes: Option<Vec<ledger_volume::Volume>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WideContainer {
    #[serde(default, deserialize_with = "or_default")]
    name: String,
    args: Option<Vec<String>>,
    env: Option<Vec<EnvVar>>,
    ports: Option<Vec<ContainerPort>>,
    #[serde(default, deserialize_with = "or_default")]
    volume_mounts: Vec<VolumeMount>,
}

#[derive(Deserialize)]
pub(super) struct WideSet {
    #[serde(default, deserialize_with = "metadata")]
    metadata: ObjectMeta,
    spec: Option<WideSetSpec>,
    status: Option<StatefulSetStatus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WideSetSpec {
    replicas: Option<i32>,
    selector: Option<LabelSelector>,
    #[serde(default, deserialize_with = "or_default")]
    template: WideTemplate,
    update_strategy: Option<StatefulSetUpdateStrategy>,
    volume_claim_templates: Option<Vec<ClaimTemplate>>,
    min_ready_seconds: Option<i32>,
}

#[derive(Default, Deserialize)]
struct WideTemplate {
    metadata: Option<ObjectMeta>,
    spec: Option<WidePodSpec>,
}

impl From<WidePod> for Pod {
    fn from(WidePod { metadata, spec, status }: WidePod) -> Self {
        let mut pod = Self {
            metadata,
            spec: None,
            status,
        };
        if let Some(spec) = &spec
            && pod.labels().contains_key(labels::JOINED)
        {
            pod.annotations_mut().insert(CLAIMS.to_owned(), spec.claims(&[]));
        }
        pod.spec = spec.map(WidePodSpec::narrow);
        pod
    }
}

impl From<WideSet> for StatefulSet {
    fn from(WideSet { metadata, spec, status }: WideSet) -> Self {
        let mut set = Self {
            metadata,
            spec: None,
            status,
        };
        let Some(spec) = spec else { return set };
        let templates = spec.volume_claim_templates.iter().flatten();
        let templates: Vec<&str> = templates.filter_map(|claim| claim.metadata.name.as_deref()).collect();
        let notes = [
            (CLAIMS, spec.template.spec.as_ref().map(|pod| pod.claims(&templates))),
            (MIN_READY, spec.min_ready_seconds.map(|seconds| seconds.to_string())),
        ];
        set.spec = Some(StatefulSetSpec {
            replicas: spec.replicas,
            selector: spec.selector.unwrap_or_default(),
            template: PodTemplateSpec {
                metadata: spec.template.metadata,
                spec: spec.template.spec.map(WidePodSpec::narrow),
            },
            update_strategy: spec.update_strategy,
            volume_claim_templates: spec.volume_claim_templates,
        });
        if set.joined_peer_list().is_some() {
            let notes = notes
                .into_iter()
                .filter_map(|(name, text)| Some((name.to_owned(), text?)));
            set.annotations_mut().extend(notes);
        }
        set
    }
}

impl WidePodSpec {
    /// The note with the PVCs of each container that has any.
    fn claims(&self, claim_templates: &[&str]) -> String {
        let storage = ledger_volume::storage_by_volume(self.volumes.as_deref().unwrap_or_default(), claim_templates);
        let all = self
            .containers
            .iter()
            .map(|one| (&one.name, MountedPvcs::new(&one.volume_mounts, &storage)));
        let all: BTreeMap<_, _> = all.filter(|(_, claims)| !claims.is_empty()).collect();
        json!(all).to_string()
    }

    fn narrow(self) -> PodSpec {
        let container = |wide: WideContainer| Container {
            name: wide.name,
            args: wide.args,
            env: wide.env,
            ports: wide.ports,
        };
        let volume = |wide: ledger_volume::Volume| Volume {
            name: wide.name.unwrap_or_default(),
            csi: wide.csi,
        };
        PodSpec {
            init_containers: self.init_containers,
            containers: self.containers.into_iter().map(container).collect(),
            volumes: self.volumes.map(|all| all.into_iter().map(volume).collect()),
        }
    }
}
