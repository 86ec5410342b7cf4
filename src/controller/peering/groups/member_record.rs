//! Decides whether a validator is a member of its peer list, and at which address.
//!
//! A change of members restarts validators, so membership is stable (rule R5). Once an active validator has a
//! [`MemberRecord`], it stays a member even without a pod. The record's `joined` is when the membership began, and
//! `since` is when the address last changed.

use jiff::Timestamp;

use crate::controller::model::options::{AddressMode, Options};
use crate::controller::model::records::MemberRecord;
use crate::controller::model::snapshot::{Pod, Validator};
use crate::controller::model::times::is_credible;
use crate::labels;
use crate::peers::NodeId;

/// Returns the validator's updated membership record, or `None` if the validator is not a member.
pub(crate) fn membership(validator: &Validator, now: Timestamp, options: &Options) -> Option<MemberRecord> {
    let should_run = validator.is_wanted();
    if !should_run {
        return None;
    }

    // The record is stored on the StatefulSet, and mirrored in the status in case the StatefulSet is deleted.
    let previous = validator
        .workload
        .as_ref()
        .and_then(|workload| workload.member.as_ref())
        .or(validator.mirror.as_ref());
    let mode = address_mode(validator, options);
    let is_already_member = previous.is_some();
    if !is_already_member && !may_become_member(validator, mode, options) {
        return None;
    }

    let pod = validator.pod.as_ref();
    let (address, port) = match mode {
        AddressMode::PodIp => match pod.and_then(|pod| pod.address(validator.spec_port)) {
            Some(address_and_port) => address_and_port,
            None => return previous.map(|record| mark_address_lost(record, now)),
        },
        AddressMode::Dns => {
            let port = match pod {
                Some(pod) => pod.port.unwrap_or(validator.spec_port),
                None => previous.map_or(validator.spec_port, |record| record.port),
            };
            (dns_address(validator, &options.cluster_domain, port), port)
        }
    };

    let since = match previous {
        Some(record) if record.address == address => record.since,
        _ => now,
    };
    Some(MemberRecord {
        joined: previous.map_or(now, |record| record.joined),
        port,
        address,
        since,
        lost: None,
        never_voted: previous.is_none_or(|record| record.never_voted) && !validator.is_voting(),
    })
}

/// Returns `true` if a validator that is not yet a member is ready to become one.
fn may_become_member(validator: &Validator, mode: AddressMode, options: &Options) -> bool {
    let pod = validator.pod.as_ref();
    let serves_peer_port = pod.is_some_and(Pod::serves_peer_port);
    let responds_to_probes = pod.is_some_and(|pod| pod.serves_peer_port() && pod.answers);
    if options.probe_before_listing && !responds_to_probes {
        return false;
    }

    match mode {
        AddressMode::PodIp => serves_peer_port,
        // A DNS name is known before the pod exists, so the validator can be listed in advance.
        AddressMode::Dns => validator.workload.is_some(),
    }
}

/// Returns the record of a member that no longer has a pod IP, noting when that was first seen.
fn mark_address_lost(record: &MemberRecord, now: Timestamp) -> MemberRecord {
    let lost_at = record.lost.filter(|lost_at| is_credible(*lost_at, now)).unwrap_or(now);
    MemberRecord {
        lost: Some(lost_at),
        ..record.clone()
    }
}

/// Returns how the validator is addressed in peer lists.
///
/// A user-managed node is always listed by IP. Pods accept a DNS name only if it belongs to a Service that the operator
/// has created, and a user-managed node has no such Service.
pub(crate) fn address_mode(validator: &Validator, options: &Options) -> AddressMode {
    if validator.is_user_managed() {
        AddressMode::PodIp
    } else {
        options.address_mode
    }
}

pub(crate) fn dns_address(validator: &Validator, domain: &str, port: u16) -> String {
    let NodeId { namespace, name } = &validator.id;
    format!("{}.svc.{domain}:{port}", labels::pod_host(name, namespace))
}
