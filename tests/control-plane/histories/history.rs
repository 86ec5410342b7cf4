//! Runs one history: random changes and faults in a group of validators, followed by a check of the final state.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use test_kit::random::Random;
use test_kit::{DEFAULT_TIMEOUT, Operator, Options, TestEnv, Validators, wait_for};

use crate::model::{MAX_VALIDATORS, Model, Spec, damage_patch, found_list_unreadable, is_list_damaged, pod_uid};

const STEP_COUNT: usize = 12;
/// The pause between two steps is random, so some steps hit an idle group, and most hit a group that is changing.
const MAX_PAUSE_MS: usize = 8_000;
/// The validators with which a history begins.
const FOUNDERS: [usize; 4] = [1, 2, 3, 4];
/// No step suspends or deletes a validator once only this many are left.
const MIN_MEMBERS: usize = 3;
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(300);
/// Longer than every wait of the operator in these tests, including `--restart-fuse`.
const OBSERVATION_TIME: Duration = Duration::from_secs(14);

#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    Resume,
    Suspend,
    Delete,
    ChangePort,
    NewVersion,
    LosePod,
    /// Deletes the pods of all members at once.
    PowerCut,
    DeleteList,
    DamageList,
    KillOperator,
    KillOperatorWhilePodIsLost,
}

const ALL_STEPS: [Step; 12] = [
    Step::Join,
    Step::Resume,
    Step::Suspend,
    Step::Delete,
    Step::ChangePort,
    Step::NewVersion,
    Step::LosePod,
    Step::PowerCut,
    Step::DeleteList,
    Step::DamageList,
    Step::KillOperator,
    Step::KillOperatorWhilePodIsLost,
];

/// A history in progress.
struct Scenario<'a> {
    env: TestEnv,
    options: Options,
    operator: Operator,
    model: Model,
    /// The validators that are or were members.
    joined: BTreeSet<usize>,
    /// Whether the peer list was damaged when the test last read it.
    is_list_damaged: bool,
    /// The UIDs of the pods that may have read a damaged list. No other pod may find the list unreadable.
    exposed_pods: BTreeSet<String>,
    random: &'a mut Random,
}

/// Runs one random history, and checks its final state.
pub(crate) async fn run(random: &mut Random) {
    let mut scenario = Scenario::start(random).await;

    for _ in 0..STEP_COUNT {
        let pause = u64::try_from(scenario.random.within(0..=MAX_PAUSE_MS)).expect("milliseconds");
        // The time of the next step is part of the history, so there is no condition to wait for.
        tokio::time::sleep(Duration::from_millis(pause)).await;
        let step = scenario.random.one_of(&ALL_STEPS).expect("a step");
        if let Some(description) = scenario.take_step(step).await {
            println!("  after {pause} ms: {description}");
        }
    }

    scenario.assert_final_state().await;
}

/// This history is written out, because a random history seldom starts a pod while the list is damaged.
#[tokio::test(flavor = "multi_thread")]
async fn pod_that_read_damaged_list_is_reported_and_recovers_once_deleted() {
    let mut random = Random::new(0);
    let mut scenario = Scenario::start(&mut random).await;
    scenario.wait_until_converged().await;
    // The final check requires at least one restart by the operator.
    scenario.take_step(Step::NewVersion).await;
    scenario.wait_until_converged().await;

    // Without the operator, the list stays damaged until the pod has read it.
    scenario.operator.kill_now();
    scenario.take_step(Step::DamageList).await;
    wait_for("a pod to read the damaged list", DEFAULT_TIMEOUT, async || {
        // The kubelet may still hand out the intact list, so delete the pod until one reads the damaged list.
        match found_list_unreadable(&scenario.env, 4) {
            Some(true) => return Some(()),
            Some(false) => scenario.delete_pods(&[4]),
            None => {}
        }
        None
    })
    .await;
    scenario.restart_operator(&[]).await;
    wait_for(
        "the status to report the unreadable list",
        DEFAULT_TIMEOUT,
        async || scenario.asks_for_deletion(4).then_some(()),
    )
    .await;

    let pod_counts = scenario.env.recorder().history().pod_counts();
    tokio::time::sleep(OBSERVATION_TIME).await;
    let history = scenario.env.recorder().history();
    assert_eq!(
        history.pod_counts(),
        pod_counts,
        "the operator restarted a validator:\n{history}"
    );
    assert!(
        scenario.asks_for_deletion(4),
        "the status no longer asks for the deletion"
    );

    // This deletes the pod, as the status asks.
    scenario.assert_final_state().await;
}

impl<'a> Scenario<'a> {
    /// Starts the operator and creates four validators.
    async fn start(random: &'a mut Random) -> Self {
        let env = TestEnv::without_operator("history").await;
        let options = Options::default()
            .with("--restart-fuse", "10s")
            // A restarted operator keeps its name and so stays the leader.
            .with("--pod-name", "operator-1");
        let operator = env.ready_replica(&options).await;
        let mut scenario = Self {
            env,
            options,
            operator,
            model: Model::new(),
            joined: BTreeSet::new(),
            is_list_damaged: false,
            exposed_pods: BTreeSet::new(),
            random,
        };

        for number in FOUNDERS {
            scenario.add_validator(number);
        }
        scenario.model.apply(&scenario.env, &FOUNDERS);
        scenario
    }

    fn add_validator(&mut self, number: usize) {
        let spec = Spec {
            port: 11625,
            version: 26,
            suspended: false,
        };
        self.model.specs.insert(number, spec);
        self.joined.insert(number);
        self.model.allow_restart_of_all();
    }

    /// Takes a step if it is possible; returns its description.
    async fn take_step(&mut self, step: Step) -> Option<String> {
        // If a founder left before the first ledger, no pod would inspect its PVC, and the others would wait for a
        // confirmation (docs/architecture.md: R13).
        let has_started = FOUNDERS.iter().all(|number| self.has_voted(*number));
        if !has_started && matches!(step, Step::Suspend | Step::Delete) {
            self.wait_until_converged().await;
        }

        self.record_exposed_pods();
        let members = self.model.members();
        let may_leave = members.len() > MIN_MEMBERS && self.missing_voters().is_empty();
        let describe = |detail: &dyn fmt::Debug| Some(format!("{step:?} {detail:?}"));

        match step {
            Step::Join => {
                let number = self.random.one_of(&self.model.absent())?;
                if self.missing_voters().iter().any(|other| *other != number) {
                    return None;
                }
                self.add_validator(number);
                self.model.apply(&self.env, &[number]);
                describe(&number)
            }
            Step::Resume => {
                let number = self.random.one_of(&self.model.suspended())?;
                self.change_spec(number, |spec| spec.suspended = false);
                describe(&number)
            }
            Step::Suspend if may_leave => {
                let number = self.random.one_of(&members)?;
                self.change_spec(number, |spec| spec.suspended = true);
                // Record this last: if the operator restarts the validator first, the suspension stops the next pod.
                self.model.record_manual_outage(&self.env, number);
                describe(&number)
            }
            Step::Delete if may_leave => {
                let number = self.random.one_of(&members)?;
                self.delete_validator(number).await;
                describe(&number)
            }
            Step::ChangePort => {
                let number = self.random.one_of(&members)?;
                self.change_spec(number, |spec| {
                    spec.port = if spec.port == 11625 { 11700 } else { 11625 }
                });
                describe(&number)
            }
            Step::NewVersion => {
                let count = self.random.within(1..=members.len());
                let changed: Vec<usize> = members.iter().copied().take(count).collect();
                for number in &changed {
                    self.model.allow_restart(*number);
                    self.model.specs.get_mut(number)?.version += 1;
                }
                self.model.apply(&self.env, &changed);
                describe(&changed)
            }
            Step::LosePod => {
                let number = self.random.one_of(&members)?;
                self.delete_pods(&[number]);
                describe(&number)
            }
            Step::PowerCut => {
                self.delete_pods(&members);
                describe(&members)
            }
            Step::DeleteList => {
                let delete = ["delete", "configmap/stellar-peers", "--ignore-not-found"];
                self.env.kubectl(&delete).expect_success("delete");
                describe(&"")
            }
            Step::DamageList => {
                let damage = damage_patch();
                let patch = ["patch", "configmap/stellar-peers", "--type=merge", "-p", &damage];
                // The list may not exist at this time.
                let damaged = self.env.kubectl(&patch).success;
                self.is_list_damaged |= damaged;
                describe(&damaged)
            }
            Step::KillOperator => {
                self.restart_operator(&[]).await;
                describe(&"")
            }
            Step::KillOperatorWhilePodIsLost => {
                let number = self.random.one_of(&members)?;
                self.restart_operator(&[number]).await;
                describe(&number)
            }
            Step::Suspend | Step::Delete => None,
        }
    }

    /// The validators that have left, and the newcomers that have not voted yet. The written quorum set needs five of
    /// its six validators, so no step may make a second one missing.
    ///
    /// A validator that was never created is not missing: it counts as voting outside the cluster. Once created, it is
    /// missing until it votes, and with its empty volume it starts only while the others vote.
    fn missing_voters(&self) -> Vec<usize> {
        let members = self.model.members();
        let is_missing =
            |number: &usize| !members.contains(number) || !(FOUNDERS.contains(number) || self.has_voted(*number));
        self.joined.iter().copied().filter(is_missing).collect()
    }

    fn has_voted(&self, number: usize) -> bool {
        let history = self.env.recorder().history();
        let mut readiness = history.readiness_of_pods();
        readiness.any(|(name, _, is_ready)| is_ready && name == Validators::name(number))
    }

    /// Changes a validator's port or membership, which every other validator may restart for.
    fn change_spec(&mut self, number: usize, change: impl FnOnce(&mut Spec)) {
        self.model.allow_restart_of_all();
        if let Some(spec) = self.model.specs.get_mut(&number) {
            change(spec);
        }
        self.model.apply(&self.env, &[number]);
    }

    /// Deletes a StellarNode, and waits for its StatefulSet to follow.
    ///
    /// In a new cluster, the garbage collector needs up to half a minute to learn of the kind StellarNode. A later step
    /// could replace the pod in that time, and the operator would be blamed when the collector deletes the new one.
    async fn delete_validator(&mut self, number: usize) {
        self.model.allow_restart_of_all();
        self.model.specs.remove(&number);

        let name = Validators::name(number);
        let node = format!("stellarnode/{name}");
        self.env.kubectl(&["delete", &node]).expect_success("delete");
        self.model.record_manual_outage(&self.env, number);

        wait_for("the StatefulSet to be garbage-collected", DEFAULT_TIMEOUT, async || {
            self.env.get(&format!("statefulset/{name}")).is_none().then_some(())
        })
        .await;
    }

    fn delete_pods(&mut self, numbers: &[usize]) {
        self.model.allow_restart_of_all();
        for number in numbers {
            self.model.record_manual_outage(&self.env, *number);
        }

        let pods: Vec<String> = numbers
            .iter()
            .map(|number| format!("pod/{}-0", Validators::name(*number)))
            .collect();
        let mut delete = vec!["delete", "--wait=false", "--ignore-not-found"];
        delete.extend(pods.iter().map(String::as_str));
        self.env.kubectl(&delete).expect_success("delete");
    }

    /// Kills the operator, deletes the pods of these validators, and starts the operator again.
    async fn restart_operator(&mut self, deleted_meanwhile: &[usize]) {
        self.operator.kill_now();
        if !deleted_meanwhile.is_empty() {
            self.delete_pods(deleted_meanwhile);
        }
        self.operator = self.env.ready_replica(&self.options).await;
    }

    /// Whether the status asks the user to delete the current pod, which could not read the list.
    fn asks_for_deletion(&self, number: usize) -> bool {
        let reason = self.env.reason(&Validators::name(number), "PeersReady");
        reason.as_deref() == Some("ListUnreadable") && found_list_unreadable(&self.env, number) == Some(true)
    }

    /// Records the pods that exist after the list was damaged, until the test first finds it repaired.
    fn record_exposed_pods(&mut self) {
        if self.is_list_damaged {
            // Read the list first: a pod that is created after the repair reads an intact list.
            self.is_list_damaged = is_list_damaged(&self.env);
            let pods = (1..=MAX_VALIDATORS).filter_map(|number| pod_uid(&self.env, number));
            self.exposed_pods.extend(pods);
        }
    }

    /// The operator restarts no pod whose peers it does not know, so the test follows the advice of docs/status.md.
    fn delete_pods_that_read_a_damaged_list(&mut self) {
        self.record_exposed_pods();
        if self.is_list_damaged {
            return;
        }
        for number in self.model.members() {
            let is_exposed = pod_uid(&self.env, number).is_some_and(|uid| self.exposed_pods.contains(&uid));
            if is_exposed && self.asks_for_deletion(number) {
                println!("  the pod of {number} read the damaged list, and is deleted");
                self.delete_pods(&[number]);
            }
        }
    }

    /// Waits until the cluster matches the model and no slot is in use. Meanwhile, does what the status asks of a user.
    async fn wait_until_converged(&mut self) {
        let start = std::time::Instant::now();
        let mut last_difference = None;
        wait_for("the cluster to converge", CONVERGE_TIMEOUT, async || {
            self.delete_pods_that_read_a_damaged_list();
            self.approve_restarts_blocked_by_removed_validator();

            // Compare twice: one comparison can read the conditions before the last step takes effect, and the list
            // after.
            let compare = || self.model.first_difference(&self.env);
            let difference = compare().or_else(compare);
            if difference != last_difference {
                println!(
                    "  {:?}: {}",
                    start.elapsed(),
                    difference.as_deref().unwrap_or("converged")
                );
                last_difference.clone_from(&difference);
            }
            difference.is_none().then_some(())
        })
        .await;
        self.env.wait_for_free_slots_within(CONVERGE_TIMEOUT).await;
    }

    /// Runs the approval command of each change that waits for the user. Only a removed validator may cause such a wait
    /// (docs/architecture.md: R17, the network keeps its quorum, and R18, a failed change spreads no further).
    fn approve_restarts_blocked_by_removed_validator(&self) {
        let members = self.model.members();
        if members.len() == self.joined.len() {
            return;
        }

        for number in members {
            let node = self
                .env
                .get(&format!("stellarnode/{}", Validators::name(number)))
                .unwrap_or_default();
            let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
            let blocked = conditions
                .find(|condition| condition["type"] == "UpdatePending" && condition["reason"] == "WaitsForPerson");
            if let Some((_, command)) =
                blocked.and_then(|condition| condition["message"].as_str()?.rsplit_once("kubectl "))
            {
                self.env
                    .kubectl(&command.split(' ').collect::<Vec<_>>())
                    .expect_success("an approval");
            }
        }
    }

    /// Asserts that the cluster converges and stays converged, and that the operator restarted no more than allowed.
    async fn assert_final_state(mut self) {
        self.wait_until_converged().await;
        let Self { env, model, .. } = &self;
        let pod_counts = env.recorder().history().pod_counts();

        // Nothing more may happen.
        tokio::time::sleep(OBSERVATION_TIME).await;

        let history = env.recorder().history();
        assert_eq!(
            history.pod_counts(),
            pod_counts,
            "a pod was replaced in the idle group:\n{history}"
        );
        assert_eq!(model.first_difference(env), None, "the cluster did not stay converged");
        model.assert_no_excess_restarts(env);
    }
}
