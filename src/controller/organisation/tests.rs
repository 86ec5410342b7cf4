use std::sync::Arc;

use super::*;
use crate::controller::discovery::decide::{Plan, make_plan};
use crate::controller::model::conditions::PodBlocked;
use crate::controller::model::options::Options;
use crate::controller::model::roster::Details;
use crate::controller::model::snapshot::{Blocked, PublishedBudget, SlotLease};
use crate::controller::observe::observed::Observed;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::rollout::plan::Step;
use crate::controller::samples::{at, list_id, member, pod_mut, slot, snapshot, workload_mut};
use crate::crd::Network;
use crate::labels;
use crate::pod_messages::maintenance::MaintenanceReport;

const PRIVATE: &str = "Ours ; 2026";

fn key(name: char) -> String {
    format!("G{}", name.to_ascii_uppercase())
}

/// What one operator sees of an organisation whose validators have names of one letter.
pub(crate) struct Cluster(pub(crate) Observed);

impl Cluster {
    /// It runs the validators `here`. All vote, and the first has a changed spec. It has no spacing.
    pub(crate) fn new(network: &str, here: &str, members: &str) -> Self {
        let validators = here.chars().map(|name| {
            let mut validator = member(&name.to_string(), &format!("10.0.0.{}", u32::from(name)));
            (validator.network, validator.public_key) = (Network::parse(network), Some(key(name)));
            validator.spec_hash = Some(if here.starts_with(name) { "new" } else { "old" }.to_owned());
            workload_mut(&mut validator).spec_hash = Some("old".to_owned());
            pod_mut(&mut validator).voting_since = Some(at(10));
            pod_mut(&mut validator).list = Some(labels::DEFAULT_PEERS_CONFIG_MAP.to_owned());
            validator
        });
        let mut observed = Observed::from(snapshot(validators.collect()));
        let affiliation = OrgMembership {
            desired_members: Arc::new(
                members
                    .chars()
                    .map(|name| (key(name), format!("core-{name}")))
                    .collect(),
            ),
            monitored_keys: Some(members.chars().map(key).collect()),
            ..OrgMembership::default()
        };
        for validator in &observed.snapshot.validators {
            observed.roster.get_mut(&validator.id).organisation = Some(affiliation.clone());
        }
        observed.spacing = Spacing::NONE;
        Self(observed)
    }

    /// The pod of the first validator reports this ledger, and that all others are present but `absent`.
    pub(super) fn reports(&mut self, ledger: u32, absent: &[(char, Presence)]) -> &mut Self {
        let own = self.validator(0).public_key.clone();
        let keys = self.affiliation().monitored_keys.clone().unwrap();
        let others = keys.into_iter().filter(|key| Some(key) != own.as_ref());
        let mut colleagues: BTreeMap<_, _> = others.map(|key| (key, Presence::Present)).collect();
        colleagues.extend(absent.iter().map(|(name, presence)| (key(*name), *presence)));
        self.answers(Some(MaintenanceReport {
            ledger: Some(ledger),
            colleagues,
            ..MaintenanceReport::default()
        }))
    }

    pub(super) fn answers(&mut self, answer: Option<MaintenanceReport>) -> &mut Self {
        self.details().polled.maintenance = answer.into();
        self
    }

    fn validator(&mut self, index: usize) -> &mut Validator {
        &mut self.0.snapshot.validators[index]
    }

    pub(super) fn affiliation(&mut self) -> &mut OrgMembership {
        self.details().organisation.as_mut().unwrap()
    }

    fn details(&mut self) -> &mut Details {
        self.0.roster.get_mut(&self.0.snapshot.validators[0].id)
    }

    /// Why the organisation holds the first validator; empty if it may go.
    pub(super) fn holds(&self) -> String {
        self.holds_for(Cause::SpecChanged)
    }

    fn holds_for(&self, cause: Cause) -> String {
        let guard = OrganisationGuard::new(&self.0.snapshot, &self.0.roster, self.0.spacing);
        let first = &self.0.snapshot.validators[0];
        match guard
            .check_members(first, cause, &[])
            .or_else(|| guard.check_timing(first, cause))
        {
            Some(objection) if objection.may_be_overridden => format!("{} (may be overridden)", objection.message),
            objection => objection.map(|objection| objection.message).unwrap_or_default(),
        }
    }

    fn plan(&self) -> Plan {
        make_plan(&self.0, &Options::default())
    }

    /// Stores what a plan says, as the status writer would.
    fn store(&mut self) {
        let mut statuses = self.plan().organisations.statuses;
        for id in self.0.snapshot.validators.iter().map(|one| &one.id) {
            let affiliation = self.0.roster.get_mut(id).organisation.as_mut().unwrap();
            affiliation.stored_status = statuses.remove(id).unwrap_or_default();
        }
    }

    fn with_slots(&mut self, slots: Vec<Slot>) {
        let network = self.validator(0).network.short_hash().to_owned();
        let lease = SlotLease {
            readable: true,
            slots,
            ..SlotLease::default()
        };
        self.0.snapshot.slots.insert(network, lease);
    }

    /// The evictions that the group's budget is to allow, and whether it is strict. No slot closes it.
    fn budget(&mut self) -> (u32, bool) {
        self.validator(0).spec_hash = Some("old".to_owned());
        let (plan, list) = (self.plan(), list_id("stellar"));
        let most = plan.budgets.iter().find_map(|step| match step {
            BudgetStep::Write {
                id, max_unavailable, ..
            } if *id == list => Some(*max_unavailable),
            _ => None,
        });
        (most.unwrap(), plan.strict_budgets.contains(&list))
    }
}

type Change = fn(&mut Cluster);

/// An empty `expected` means that the validator may go.
fn assert_holds(what: &str, cluster: &Cluster, expected: &str) {
    let reason = cluster.holds();
    assert!(
        reason.contains(expected) && reason.is_empty() == expected.is_empty(),
        "{what}: {reason}"
    );
}

#[test]
fn alone_in_its_cluster_it_goes_early_in_its_window_while_the_others_take_part() {
    let cases: [(&str, Change, &str); 12] = [
        ("its first ledger", |it| _ = it.reports(48, &[]), ""),
        ("its fourth", |it| _ = it.reports(51, &[]), ""),
        ("its fifth", |it| _ = it.reports(52, &[]), "covers ledgers 84 to 87"),
        (
            "another's window",
            |it| _ = it.reports(36, &[]),
            "covers ledgers 48 to 51",
        ),
        (
            "one is missing",
            |it| _ = it.reports(48, &[('c', Presence::Missing)]),
            "waiting for core-c of the same organisation, which is not taking part in consensus, or is not connected",
        ),
        (
            "another list",
            |it| _ = it.reports(48, &[('a', Presence::OtherMembers)]),
            "core-a may be configured with different organisation members",
        ),
        ("a new leader", |_| {}, "has not been polled"),
        ("a blocked port", |it| _ = it.answers(None), "does not answer"),
        (
            "an earlier release",
            |it| it.affiliation().monitored_keys = None,
            "earlier release",
        ),
        (
            "a spec that drops them",
            |it| it.reports(48, &[]).affiliation().desired_members = Arc::default(),
            "changes the members of the organisation",
        ),
        (
            "it does not vote",
            |it| pod_mut(it.validator(0)).voting_since = None,
            "",
        ),
        (
            "it only looks unready",
            |it| pod_mut(it.reports(36, &[]).validator(0)).voting_since = None,
            "restart window",
        ),
    ];
    for network in ["mainnet", PRIVATE] {
        for (what, change, expected) in cases {
            let mut cluster = Cluster::new(network, "b", "abc");
            change(&mut cluster);
            assert_holds(what, &cluster, expected);
        }
    }
}

#[test]
fn across_operators_a_template_waits_for_a_spaced_window_and_for_steady_colleagues() {
    for network in ["mainnet", PRIVATE] {
        for (ledger, missed, expected) in [
            (
                48,
                None,
                "264 to 267, and opens in about 18 min at 5 s per ledger (may be overridden)",
            ),
            (264, None, ""),
            (264, Some(136), ""),
            (264, Some(138), "266 to 267"),
            (
                264,
                Some(140),
                "660 to 663, and opens in about 33 min at 5 s per ledger (core-c was missing at ledger 140)",
            ),
        ] {
            let mut cluster = Cluster::new(network, "b", "abc");
            cluster.0.spacing = Spacing::default();
            let mut report = cluster
                .reports(ledger, &[])
                .details()
                .polled
                .maintenance
                .report()
                .unwrap()
                .clone();
            report.missed.extend(missed.map(|at| (key('c'), at)));
            assert_holds("a template", cluster.answers(Some(report)), expected);
            assert_eq!(cluster.holds_for(Cause::PeersChanged), "");
            pod_mut(cluster.answers(None).validator(0)).voting_since = None;
            assert_holds("it does not vote", &cluster, "");
        }
    }
}

/// The spec of the first validator changed at second 500, and it stopped voting at second 600.
fn stopped_while_waiting(network: &str, here: &str) -> Cluster {
    let mut cluster = Cluster::new(network, here, "abc");
    cluster.0.spacing = Spacing::default();
    let validator = cluster.answers(None).validator(0);
    validator.changed = Some(at(500));
    (pod_mut(validator).voting_since, pod_mut(validator).silent_since) = (None, Some(at(600)));
    cluster
}

/// A write to the first StellarNode at second 700, after which it is to have this template.
fn write(cluster: &mut Cluster, template: Option<&str>) {
    cluster.store();
    let validator = cluster.validator(0);
    (validator.changed, validator.spec_hash) = (Some(at(700)), template.map(str::to_owned));
    cluster.store();
}

#[test]
fn a_validator_that_stops_voting_skips_its_turn_only_for_a_repair() {
    fn loses_pod(validator: &mut Validator, second: i64) {
        validator.pod = None;
        workload_mut(validator).member.as_mut().unwrap().lost = Some(at(second));
    }
    let cases: [(&str, Change, bool); 13] = [
        ("it lost its quorum", |_| {}, true),
        (
            "it is being evicted",
            |it| pod_mut(it.validator(0)).silent_since = None,
            true,
        ),
        ("it was evicted", |it| loses_pod(it.validator(0), 600), true),
        ("a later change", |it| write(it, Some("repaired")), false),
        ("a label", |it| write(it, Some("new")), true),
        ("a request to restart", |it| write(it, Some("new.1")), true),
        (
            "a second request, and no changed spec",
            |it| {
                it.validator(0).spec_hash = Some("old.1".to_owned());
                write(it, Some("old.2"));
            },
            false,
        ),
        (
            "an invalid spec that is taken back",
            |it| {
                write(it, None);
                write(it, Some("new"));
            },
            true,
        ),
        ("a change without a pod", |it| loses_pod(it.validator(0), 400), false),
        (
            "it never joined",
            |it| workload_mut(it.validator(0)).member = None,
            false,
        ),
        (
            "it never voted",
            |it| workload_mut(it.validator(0)).member.as_mut().unwrap().never_voted = true,
            false,
        ),
        ("drift", |it| it.validator(0).spec_hash = Some("old".to_owned()), false),
        ("no spacing", |it| it.0.spacing = Spacing::NONE, false),
    ];
    for (network, here, is_spaced) in [
        ("mainnet", "b", true),
        ("mainnet", "abc", true),
        (PRIVATE, "b", true),
        (PRIVATE, "abc", false),
    ] {
        for (what, change, waits) in cases {
            let mut cluster = stopped_while_waiting(network, here);
            change(&mut cluster);
            assert_holds(
                what,
                &cluster,
                if waits && is_spaced { "until it votes again" } else { "" },
            );
            assert_eq!(cluster.holds_for(Cause::NotLinked), "");
        }
    }
}

#[test]
fn a_waiting_spec_is_on_record_from_before_the_stop_until_it_is_applied() {
    let mut cluster = Cluster::new("mainnet", "abc", "abc");
    cluster.0.spacing = Spacing::default();
    cluster.store();
    let validator = cluster.validator(0);
    (pod_mut(validator).voting_since, pod_mut(validator).silent_since) = (None, Some(at(600)));
    validator.changed = Some(at(700));
    assert_holds("a stop and a label without a leader", &cluster, "until it votes again");
    workload_mut(cluster.validator(0)).spec_hash = Some("new".to_owned());
    assert_eq!(cluster.plan().organisations.statuses, BTreeMap::new());
}

#[test]
fn a_held_validator_that_does_not_come_back_needs_a_person() {
    for (passes, now, expected) in [
        (Some(false), 719, "Reconciling"),
        (Some(false), 720, "Stalled"),
        (Some(true), 720, "Reconciling"),
        (None, 1799, "Reconciling"),
        (None, 1800, "Stalled"),
    ] {
        let mut cluster = stopped_while_waiting("mainnet", "b");
        cluster.0.snapshot.now = at(now);
        pod_mut(cluster.validator(0)).blocked = passes.map(|passes| Blocked {
            reason: PodBlocked::ImagePullBackOff,
            message: "no such image".to_owned(),
            passes,
        });
        let progress = cluster.plan().reports.pop_first().unwrap().1.conditions.pop().unwrap();
        assert_eq!(progress.condition().as_str(), expected, "{passes:?} at {now}");
        assert!(progress.message.contains(labels::RESTART_ANYWAY), "{progress:?}");
    }
}

#[test]
fn a_person_can_give_the_change_to_a_validator_that_stopped_voting() {
    for has_pod in [true, false] {
        let mut cluster = stopped_while_waiting("mainnet", "b");
        cluster.validator(0).pod.take_if(|_| !has_pod);
        let slots = |cluster: &Cluster| cluster.plan().slots.into_values().next().unwrap();
        let reason = slots(&cluster).waiting.into_values().next().unwrap();
        cluster.details().restart_anyway = Some(reason.split_once("restart-anyway=").unwrap().1.to_owned());
        assert_eq!(slots(&cluster).write.unwrap().slots.len(), 1);
    }
}

#[test]
fn under_one_operator_a_template_waits_only_on_the_networks_of_sdf() {
    let waits = format!("until {}, when stellar/c", at(1001));
    for (network, ledgers, voting_since, expected) in [
        ("mainnet", 128, 232, ""),
        ("mainnet", 128, 233, waits.as_str()),
        ("testnet", 10, 941, &waits),
        ("mainnet", 0, 1001, ""),
        ("mainnet", 128, 9999, ""),
        (PRIVATE, 128, 999, ""),
    ] {
        let mut cluster = Cluster::new(network, "abc", "abc");
        cluster.0.spacing = Spacing { ledgers };
        pod_mut(cluster.validator(2)).voting_since = Some(at(voting_since));
        assert_holds(network, &cluster, expected);
        assert_eq!(cluster.plan().rollout.holds.is_empty(), expected.is_empty());
        assert_eq!(cluster.holds_for(Cause::PeersChanged), "");
    }
}

#[test]
fn validators_of_one_operator_need_no_report_and_no_window() {
    let delete: Change = |it| {
        it.store();
        it.0.snapshot.validators.pop();
        it.store();
    };
    let add_newcomer: Change = |it| {
        it.affiliation().monitored_keys.as_mut().unwrap().remove("GC");
        it.validator(2).pod = None;
    };
    let cases: [(&str, Change, &str, &str); 8] = [
        ("all vote", |_| {}, "", ""),
        ("outside of its window", |it| _ = it.reports(47, &[]), "", ""),
        (
            "an earlier release",
            |it| it.affiliation().monitored_keys = None,
            "",
            "",
        ),
        ("one is down", |it| it.validator(2).pod = None, "stellar/c", "stellar/c"),
        (
            "a stale Ready",
            |it| _ = it.reports(47, &[('c', Presence::Missing)]),
            "stellar/c",
            "stellar/c",
        ),
        (
            "one is suspended",
            |it| it.validator(2).suspended = true,
            "stellar/c",
            "",
        ),
        ("one is deleted", delete, "whether core-c", ""),
        ("a newcomer is on its way", add_newcomer, "", ""),
    ];
    for (what, change, on_mainnet, on_private) in cases {
        for (network, expected) in [("mainnet", on_mainnet), (PRIVATE, on_private)] {
            let mut cluster = Cluster::new(network, "abc", "abc");
            change(&mut cluster);
            assert_holds(what, &cluster, expected);
        }
    }
}

#[test]
fn a_stellar_node_of_another_namespace_counts_only_where_no_report_says_more() {
    let mut cluster = Cluster::new("mainnet", "abc", "abc");
    for index in [1, 2] {
        let other = cluster.validator(index);
        (other.id.namespace, other.list.namespace) = ("tenant".to_owned(), "tenant".to_owned());
    }
    assert_holds("no report", &cluster, "");
    assert_holds(
        "a claim to vote",
        cluster.reports(36, &[('b', Presence::Missing)]),
        "core-b",
    );
    assert_holds("a claim to need no window", cluster.reports(40, &[]), "restart window");
    cluster.validator(1).pod = None;
    assert_holds("a claim to be down", cluster.reports(36, &[]), "");
}

#[test]
fn the_named_command_restarts_this_pod_for_this_change_alone() {
    let mut cluster = Cluster::new("mainnet", "b", "abc");
    cluster.reports(7, &[('c', Presence::Missing)]);
    let slots = |cluster: &Cluster| cluster.plan().slots.into_values().next().unwrap();
    let reason = slots(&cluster).waiting.into_values().next().unwrap();
    let command = "kubectl annotate stellarnode b --namespace stellar --overwrite stellar.org/restart-anyway=";
    cluster.details().restart_anyway = Some(reason.split_once(command).unwrap().1.to_owned());
    assert_eq!(slots(&cluster).write.unwrap().slots.len(), 1);
    cluster.validator(0).spec_hash = Some("newer".to_owned());
    assert_eq!(slots(&cluster).waiting.len(), 1);
    cluster.validator(0).spec_hash = Some("new".to_owned());
    pod_mut(cluster.validator(0)).uid = "in another cluster".to_owned();
    assert_eq!(slots(&cluster).waiting.len(), 1);
}

#[test]
fn a_slot_that_outlasts_the_window_is_given_back() {
    let mut cluster = Cluster::new("mainnet", "b", "abc");
    let given = cluster.reports(51, &[]).plan().slots.into_values().next().unwrap();
    let slots = given.write.unwrap().slots;
    cluster.with_slots(slots.clone());
    let steps = |cluster: &Cluster| cluster.plan().slots.into_values().next().unwrap().steps;
    assert_eq!(steps(&cluster), [Step::ApplyTemplate(slots[0].clone())]);
    assert_eq!(steps(cluster.reports(52, &[])), [Step::GiveBack(slots[0].clone())]);
}

#[test]
fn more_slots_take_no_two_of_one_organisation_down() {
    let mut cluster = Cluster::new("mainnet", "abc", "abc");
    cluster.validator(1).spec_hash = Some("new".to_owned());
    let options = Options {
        max_unavailable: 3,
        ..Options::default()
    };
    let slots = make_plan(&cluster.0, &options).slots.into_values().next().unwrap();
    assert_eq!(slots.write.unwrap().slots.len(), 1);
    assert!(
        slots
            .waiting
            .values()
            .all(|reason| reason.contains("which is restarting"))
    );
}

#[test]
fn a_slot_ends_only_when_no_upload_is_pending() {
    let mut cluster = Cluster::new("mainnet", "a", "a");
    let holder = cluster.validator(0);
    workload_mut(holder).spec_hash = Some("new".to_owned());
    (workload_mut(holder).update_revision, pod_mut(holder).revision) = (Some("2".to_owned()), Some("2".to_owned()));
    let slots = vec![slot(holder)];
    cluster.with_slots(slots);
    let mut ends = |uploads: Option<bool>, spec: &str| {
        cluster.validator(0).spec_hash = Some(spec.to_owned());
        let answer = uploads.map(|uploads| MaintenanceReport {
            has_pending_uploads: uploads,
            ..MaintenanceReport::default()
        });
        let slots = cluster.answers(answer).plan().slots.into_values().next().unwrap();
        slots.write.is_some()
    };
    assert!(!ends(Some(true), "new"));
    assert!(ends(Some(false), "new") && ends(None, "new"));
    assert!(ends(Some(true), "with other credentials"));
}

#[test]
fn no_drain_evicts_a_validator_while_another_is_missing() {
    let stopped: Change = |it| pod_mut(it.answers(Some(MaintenanceReport::default())).validator(0)).voting_since = None;
    let new_leader: Change = |it| {
        it.reports(1, &[('c', Presence::Missing)]).store();
        it.details().polled.maintenance = MaintenancePoll::NotPolled;
    };
    let cases: [(&str, &str, Change, (u32, bool)); 10] = [
        ("all take part", "a", |it| _ = it.reports(1, &[]), (1, false)),
        (
            "one is missing",
            "a",
            |it| _ = it.reports(1, &[('c', Presence::Missing)]),
            (0, true),
        ),
        (
            "and it looks unready",
            "a",
            |it| pod_mut(it.reports(1, &[('c', Presence::Missing)]).validator(0)).voting_since = None,
            (0, true),
        ),
        (
            "its sidecar is flooded",
            "a",
            |it| pod_mut(it.answers(None).validator(0)).voting_since = None,
            (0, true),
        ),
        ("its stellar-core is stopped", "a", stopped, (1, false)),
        ("a new leader", "a", new_leader, (0, true)),
        (
            "an earlier release",
            "a",
            |it| it.affiliation().monitored_keys = None,
            (1, false),
        ),
        (
            "the budget counts all three",
            "abc",
            |it| it.validator(2).pod = None,
            (1, true),
        ),
        (
            "it does not count a suspended one",
            "abc",
            |it| it.validator(2).suspended = true,
            (0, true),
        ),
        (
            "no organisation",
            "ab",
            |it| it.0.roster = Roster::default(),
            (1, false),
        ),
    ];
    for (what, here, change, expected) in cases {
        let mut cluster = Cluster::new("mainnet", here, "abc");
        change(&mut cluster);
        assert_eq!(cluster.budget(), expected, "{what}");
    }
}

#[test]
fn a_strict_budget_is_written_once_and_taken_back() {
    let mut cluster = Cluster::new("mainnet", "a", "abc");
    let stored = PublishedBudget {
        uid: "budget".to_owned(),
        resource_version: "1".to_owned(),
        max_unavailable: None,
    };
    cluster.0.snapshot.budgets.insert(list_id("stellar"), stored);
    cluster.0.strict_budgets.insert(list_id("stellar"), 0);
    assert_eq!(cluster.reports(1, &[('c', Presence::Missing)]).plan().budgets, []);
    assert_eq!(cluster.reports(1, &[]).budget(), (1, false));
}

#[test]
fn the_name_of_a_colleague_stays_short_text() {
    let mut cluster = Cluster::new("mainnet", "a", "ab");
    Arc::make_mut(&mut cluster.affiliation().desired_members).insert(key('b'), "\u{1b}[2J\n".repeat(999));
    let reason = cluster.reports(0, &[('b', Presence::Missing)]).holds();
    assert!(reason.len() < 400 && !reason.contains(char::is_control), "{reason}");
}

#[test]
fn only_a_hold_that_cannot_pass_stalls_and_none_offers_the_override_unheard() {
    let cases: [(Change, &str, bool); 5] = [
        (
            |it| it.reports(48, &[]).affiliation().desired_members = Arc::default(),
            "Stalled",
            true,
        ),
        (|it| it.affiliation().monitored_keys = None, "Stalled", true),
        (
            |it| _ = it.reports(48, &[('c', Presence::Missing)]),
            "Reconciling",
            true,
        ),
        (
            |it| it.affiliation().desired_members = Arc::default(),
            "Reconciling",
            false,
        ),
        (|_| {}, "Reconciling", false),
    ];
    for (change, expected, offers) in cases {
        let mut cluster = Cluster::new("mainnet", "b", "abc");
        change(&mut cluster);
        let progress = cluster.plan().reports.pop_first().unwrap().1.conditions.pop().unwrap();
        assert_eq!(progress.condition().as_str(), expected, "{progress:?}");
        assert_eq!(
            progress.message.contains(labels::RESTART_ANYWAY),
            offers,
            "{progress:?}"
        );
    }
}
