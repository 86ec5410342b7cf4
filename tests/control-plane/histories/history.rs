//! One history: random steps on the validators of a group and the operator, and the check of the end.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use test_kit::{DEFAULT_TIMEOUT, Operator, Options, TestEnv, Validators, wait_for};

use crate::world::{MOST, Spec, World, found_list_unreadable, pod_uid};
use test_kit::random::Random;

/// The number of steps of a history.
const STEPS: usize = 12;
/// The longest pause between two steps, in milliseconds. Some steps meet a group at rest, most a group that is
/// changing.
const PAUSE: usize = 8_000;
/// The validators with which a history begins.
const FOUNDERS: [usize; 4] = [1, 2, 3, 4];
/// The fewest members of a group.
const FEWEST: usize = 3;
/// Time limit until the group is at rest.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Longer than every wait of the operator in these tests, the fuse included.
const CALM: Duration = Duration::from_secs(14);

/// A step of a history.
#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    Resume,
    Suspend,
    Delete,
    ChangePort,
    NewVersion,
    LosePod,
    PowerCut,
    DeleteList,
    DamageList,
    KillOperator,
    KillOperatorWhilePodIsLost,
}

const STEPS_OF_ALL_SORTS: [Step; 12] = [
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

/// A group, its operator and the random numbers.
struct Play<'a> {
    env: TestEnv,
    options: Options,
    operator: Operator,
    world: World,
    /// The validators that are or were members.
    joined: BTreeSet<usize>,
    /// Whether the list was damaged at the last look.
    damaged: bool,
    /// The UIDs of the pods that may have read a damaged list. No other pod may find the list unreadable.
    exposed: BTreeSet<String>,
    random: &'a mut Random,
}

/// Plays one history.
pub(crate) async fn run(random: &mut Random) {
    let mut play = Play::begin(random).await;
    for _ in 0..STEPS {
        let pause = u64::try_from(play.random.within(0..=PAUSE)).expect("milliseconds");
        // The time of the next step is part of the history, so there is no condition to wait for.
        tokio::time::sleep(Duration::from_millis(pause)).await;
        let step = play.random.one_of(&STEPS_OF_ALL_SORTS).expect("some");
        if let Some(done) = play.take(step).await {
            println!("  after {pause} ms: {done}");
        }
    }
    play.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_read_a_damaged_list_says_so_and_its_successor_loads_the_list() {
    let mut random = Random::new(0);
    let mut play = Play::begin(&mut random).await;
    play.converge().await;
    // A history needs a restart by the operator to be judged.
    play.take(Step::NewVersion).await;
    play.converge().await;

    // Without the operator, the list stays damaged until the pod has read it.
    play.operator.kill_now();
    play.take(Step::DamageList).await;
    wait_for("a pod to read the damaged list", DEFAULT_TIMEOUT, async || {
        // The kubelet may still hand out the list from before.
        match found_list_unreadable(&play.env, 4) {
            Some(true) => return Some(()),
            Some(false) => play.lose(&[4]),
            None => {}
        }
        None
    })
    .await;
    play.restart_operator(&[]).await;
    wait_for("the status to say so", DEFAULT_TIMEOUT, async || {
        play.asks_for_deletion(4).then_some(())
    })
    .await;

    let lives = play.env.recorder().history().pod_counts();
    tokio::time::sleep(CALM).await;
    let history = play.env.recorder().history();
    assert_eq!(
        history.pod_counts(),
        lives,
        "the operator restarts nobody for it:\n{history}"
    );
    assert!(play.asks_for_deletion(4), "the status still asks for a person");
    play.end().await;
}

impl<'a> Play<'a> {
    /// Starts the operator and creates four validators.
    async fn begin(random: &'a mut Random) -> Self {
        let env = TestEnv::without_operator("history").await;
        let options = Options::default()
            .with("--restart-fuse", "10s")
            // A restarted operator keeps its name and so stays the leader.
            .with("--pod-name", "operator-1");
        let operator = env.ready_replica(&options).await;
        let mut play = Self {
            env,
            options,
            operator,
            world: World::new(),
            joined: BTreeSet::new(),
            damaged: false,
            exposed: BTreeSet::new(),
            random,
        };
        for number in FOUNDERS {
            play.joins(number);
        }
        play.world.apply(&play.env, &FOUNDERS);
        play
    }

    fn joins(&mut self, number: usize) {
        let spec = Spec {
            port: 11625,
            version: 26,
            suspended: false,
        };
        self.world.specs.insert(number, spec);
        self.joined.insert(number);
        self.world.all_have_a_reason();
    }

    /// Takes a step if it is possible; returns its description.
    async fn take(&mut self, step: Step) -> Option<String> {
        self.note_exposed_pods();
        let members = self.world.members();
        let may_leave = members.len() > FEWEST && self.missing().is_empty();
        let done = |what: &dyn fmt::Debug| Some(format!("{step:?} {what:?}"));
        match step {
            Step::Join => {
                let number = self.random.one_of(&self.world.absent())?;
                if self.missing().iter().any(|other| *other != number) {
                    return None;
                }
                self.joins(number);
                self.world.apply(&self.env, &[number]);
                done(&number)
            }
            Step::Resume => {
                let number = self.random.one_of(&self.world.suspended())?;
                self.change(number, |spec| spec.suspended = false);
                done(&number)
            }
            Step::Suspend if may_leave => {
                let number = self.random.one_of(&members)?;
                // Afterwards: a restart by the operator may come first, and then the next pod goes.
                self.change(number, |spec| spec.suspended = true);
                self.world.goes_down_by_hand(&self.env, number);
                done(&number)
            }
            Step::Delete if may_leave => {
                let number = self.random.one_of(&members)?;
                self.world.all_have_a_reason();
                self.world.specs.remove(&number);
                let node = format!("stellarnode/{}", Validators::name(number));
                self.env.kubectl(&["delete", &node]).expect_success("delete");
                self.world.goes_down_by_hand(&self.env, number);
                done(&number)
            }
            Step::ChangePort => {
                let number = self.random.one_of(&members)?;
                self.change(number, |spec| {
                    spec.port = if spec.port == 11625 { 11700 } else { 11625 }
                });
                done(&number)
            }
            Step::NewVersion => {
                let count = self.random.within(1..=members.len());
                let changed: Vec<usize> = members.iter().copied().take(count).collect();
                for number in &changed {
                    self.world.has_a_reason(*number);
                    self.world.specs.get_mut(number)?.version += 1;
                }
                self.world.apply(&self.env, &changed);
                done(&changed)
            }
            Step::LosePod => {
                let number = self.random.one_of(&members)?;
                self.lose(&[number]);
                done(&number)
            }
            Step::PowerCut => {
                self.lose(&members);
                done(&members)
            }
            Step::DeleteList => {
                let delete = ["delete", "configmap/stellar-peers", "--ignore-not-found"];
                self.env.kubectl(&delete).expect_success("delete");
                done(&"")
            }
            Step::DamageList => {
                let damage = World::damage();
                let patch = ["patch", "configmap/stellar-peers", "--type=merge", "-p", &damage];
                // The list may not exist at this time.
                let damaged = self.env.kubectl(&patch).success;
                self.damaged |= damaged;
                done(&damaged)
            }
            Step::KillOperator => {
                self.restart_operator(&[]).await;
                done(&"")
            }
            Step::KillOperatorWhilePodIsLost => {
                let number = self.random.one_of(&members)?;
                self.restart_operator(&[number]).await;
                done(&number)
            }
            Step::Suspend | Step::Delete => None,
        }
    }

    /// The validators that have left, and the newcomers that have not voted. The written quorum set can spare one of its six.
    ///
    /// A key counts as voting elsewhere until it gets its first pod, whose empty volume starts only while the others vote.
    fn missing(&self) -> Vec<usize> {
        let (members, history) = (self.world.members(), self.env.recorder().history());
        let has_voted = |number: usize| {
            let mut seen = history.readiness_of_pods();
            seen.any(|(name, _, is_ready)| is_ready && name == Validators::name(number))
        };
        let is_missing =
            |number: &usize| !members.contains(number) || !(FOUNDERS.contains(number) || has_voted(*number));
        self.joined.iter().copied().filter(is_missing).collect()
    }

    /// Changes a spec whose address all others load.
    fn change(&mut self, number: usize, change: impl FnOnce(&mut Spec)) {
        self.world.all_have_a_reason();
        if let Some(spec) = self.world.specs.get_mut(&number) {
            change(spec);
        }
        self.world.apply(&self.env, &[number]);
    }

    fn lose(&mut self, numbers: &[usize]) {
        self.world.all_have_a_reason();
        for number in numbers {
            self.world.goes_down_by_hand(&self.env, *number);
        }
        let pods: Vec<String> = numbers
            .iter()
            .map(|number| format!("pod/{}-0", Validators::name(*number)))
            .collect();
        let mut delete = vec!["delete", "--wait=false", "--ignore-not-found"];
        delete.extend(pods.iter().map(String::as_str));
        self.env.kubectl(&delete).expect_success("delete");
    }

    async fn restart_operator(&mut self, lost_meanwhile: &[usize]) {
        self.operator.kill_now();
        if !lost_meanwhile.is_empty() {
            self.lose(lost_meanwhile);
        }
        self.operator = self.env.ready_replica(&self.options).await;
    }

    /// Whether the status asks a person to delete the present pod, which could not read the list.
    fn asks_for_deletion(&self, number: usize) -> bool {
        let reason = self.env.reason(&Validators::name(number), "PeersReady");
        reason.as_deref() == Some("ListUnreadable") && found_list_unreadable(&self.env, number) == Some(true)
    }

    /// Notes the pods that exist between a damage to the list and the first look that finds it repaired.
    fn note_exposed_pods(&mut self) {
        if self.damaged {
            // The list comes first: a pod that is created after a look at a sound list reads a sound one.
            self.damaged = World::is_damaged(&self.env);
            let pods = (1..=MOST).filter_map(|number| pod_uid(&self.env, number));
            self.exposed.extend(pods);
        }
    }

    /// The operator restarts no pod whose peers it does not know, so the test acts as docs/status.md tells a person to.
    fn delete_pods_that_read_a_damaged_list(&mut self) {
        self.note_exposed_pods();
        if self.damaged {
            return;
        }
        for number in self.world.members() {
            let exposed = pod_uid(&self.env, number).is_some_and(|uid| self.exposed.contains(&uid));
            if exposed && self.asks_for_deletion(number) {
                println!("  the pod of {number} read the damaged list, and is deleted");
                self.lose(&[number]);
            }
        }
    }

    /// Waits until the group is at rest.
    async fn converge(&mut self) {
        let begin = std::time::Instant::now();
        let mut amiss = None;
        wait_for("the cluster to converge", TIMEOUT, async || {
            self.delete_pods_that_read_a_damaged_list();
            self.approve_what_a_removed_validator_holds();
            let (env, world) = (&self.env, &self.world);
            // A look takes many reads: it can find the conditions from before the last step, and the list from after it.
            let now = world.amiss(env).or_else(|| world.amiss(env));
            if now != amiss {
                println!("  {:?}: {}", begin.elapsed(), now.as_deref().unwrap_or("converged"));
                amiss.clone_from(&now);
            }
            now.is_none().then_some(())
        })
        .await;
        self.env.wait_for_free_slots_within(TIMEOUT).await;
    }

    /// Types the command of each change that waits for a person, which only a removed validator may cause (rules R17 and R18).
    fn approve_what_a_removed_validator_holds(&self) {
        let members = self.world.members();
        if members.len() == self.joined.len() {
            return;
        }
        for number in members {
            let node = self
                .env
                .get(&format!("stellarnode/{}", Validators::name(number)))
                .unwrap_or_default();
            let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
            let held = conditions.find(|one| one["type"] == "UpdatePending" && one["reason"] == "WaitsForPerson");
            if let Some((_, command)) = held.and_then(|one| one["message"].as_str()?.rsplit_once("kubectl ")) {
                self.env
                    .kubectl(&command.split(' ').collect::<Vec<_>>())
                    .expect_success("an approval");
            }
        }
    }

    /// Waits until the group is at rest and checks the result.
    async fn end(mut self) {
        self.converge().await;
        let Self { env, world, .. } = &self;
        let lives = env.recorder().history().pod_counts();
        // Nothing more may happen.
        tokio::time::sleep(CALM).await;
        let history = env.recorder().history();
        assert_eq!(history.pod_counts(), lives, "there was no restart at rest:\n{history}");
        assert_eq!(world.amiss(env), None, "the cluster stays converged");
        world.judge(env);
    }
}
