//! Tells whether replacing a user-managed pod would lose its ledger.
//!
//! The ledger is kept only if the pod and the template store it in the same place on a PVC. The webhook's
//! [`AdmissionRecord`] names stellar-core's container.

use std::collections::BTreeMap;

use kube::ResourceExt as _;

use super::{pod_annotation, user_setting};
use crate::controller::model::user_managed::LedgerRetention;
use crate::kubernetes::core_container;
use crate::kubernetes::join::AdmissionRecord;
use crate::kubernetes::ledger_volume::MountedPvcs;
use crate::kubernetes::watched::{Pod, PodSpec, StatefulSet};
use crate::labels;

/// Determines whether a replacement pod would find the current pod's ledger. `LeftBehind` means that the ledger
/// survives, but on a PVC or `subPath` that the replacement does not use for its ledger.
///
/// The pod's own volumes are compared with the template's, because the pod can be older than the template, and even
/// older than the StatefulSet.
pub(super) fn ledger_retention(
    set: &StatefulSet,
    template_admission: &AdmissionRecord,
    pod: Option<&Pod>,
    pod_admission: Option<&AdmissionRecord>,
) -> LedgerRetention {
    // The user can name the ledger's volume in an annotation on the StatefulSet. A rollback or the removal of the join
    // label can delete that annotation. The first fallback is the pod's copy. The second is `hold_record`, in which the
    // webhook saves the settings of a protected StatefulSet.
    let ledger_volume = user_setting(set, labels::LEDGER_VOLUME)
        .or_else(|| pod_annotation(pod, labels::LEDGER_VOLUME))
        .cloned()
        .or_else(|| set.hold_record()?.ledger_volume);
    let ledger_volume = ledger_volume.as_deref();

    let template = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let next_pvcs = core_pvcs(&set.mounted_pvcs, template, template_admission);
    if !next_pvcs.persists_ledger(ledger_volume) {
        return LedgerRetention::Lost;
    }

    let Some(pod) = pod else { return LedgerRetention::Kept };
    let current_pvcs = core_pvcs(
        &pod.mounted_pvcs,
        pod.spec.as_ref(),
        pod_admission.unwrap_or(template_admission),
    );
    if !current_pvcs.persists_ledger(ledger_volume) {
        return LedgerRetention::Lost;
    }

    let pod_name = pod.name_any();
    if current_pvcs.ledger_locations(ledger_volume, &pod_name) == next_pvcs.ledger_locations(ledger_volume, &pod_name) {
        LedgerRetention::Kept
    } else {
        LedgerRetention::LeftBehind
    }
}

/// Returns the PVCs that stellar-core's container mounts in a pod or pod template.
fn core_pvcs(
    by_container: &BTreeMap<String, MountedPvcs>,
    spec: Option<&PodSpec>,
    admission: &AdmissionRecord,
) -> MountedPvcs {
    let containers = spec.map_or_default(|spec| spec.containers.iter());

    // The recorded name may not match, because the update that adds or removes the join label can rename the container.
    containers
        .clone()
        .find(|container| container.name == admission.container)
        .or_else(|| core_container::find(&containers, || admission.peer_port))
        .and_then(|core| by_container.get(&core.name).cloned())
        .unwrap_or_default()
}
