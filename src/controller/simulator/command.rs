//! The kubectl commands that a status can suggest to unblock a rollout (rule R14 in `docs/architecture.md`).
//!
//! The simulated user copies a command out of a status, as a real user would, which tests that the command works as
//! printed. Only the command's syntax is parsed. The wording around it has no effect on the simulation.

use serde_json::json;

use super::user::Kind;
use super::world::World;
use crate::labels;
use crate::peers::NodeId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Annotate {
        kind: Kind,
        id: NodeId,
        annotation: String,
        value: String,
    },
    DeletePod(NodeId),
}

impl Command {
    /// Parses the last kubectl command in `message`, if it is of a kind that the simulated user can run.
    ///
    /// Panics on unknown arguments, so that a change to a command cannot silently remove cases from the search.
    pub(super) fn find_in(message: &str) -> Option<Self> {
        let (_, rest) = message.rsplit_once("kubectl ")?;
        let words: Vec<&str> = rest
            .split_whitespace()
            .map(|word| word.trim_end_matches(['`', '.', ',', ';', ')']))
            .collect();

        match words[..] {
            ["delete", "pod", name, "--namespace", namespace, ..] => {
                Some(Self::DeletePod(NodeId::new(namespace, name)))
            }
            [
                "annotate",
                kind,
                name,
                "--namespace",
                namespace,
                "--overwrite",
                assignment,
                ..,
            ] => {
                let kind = match kind {
                    "stellarnode" => Kind::StellarNode,
                    "statefulset" => Kind::UserManaged,
                    _ => panic!("R14: unknown kind of object in: {message}"),
                };
                let (annotation, value) = assignment.split_once('=').unwrap();
                Some(Self::Annotate {
                    kind,
                    id: NodeId::new(namespace, name),
                    annotation: annotation.to_owned(),
                    value: value.to_owned(),
                })
            }
            ["annotate", ..] | ["delete", "pod", ..] => panic!("R14: unknown arguments in: {message}"),
            _ => None,
        }
    }

    pub(super) fn is_annotation(&self) -> bool {
        matches!(self, Self::Annotate { .. })
    }

    /// Returns `true` if the command sets `approve-restart`.
    pub(super) fn is_approval(&self) -> bool {
        matches!(self, Self::Annotate { annotation, .. } if annotation == labels::APPROVE_RESTART)
    }
}

impl World {
    /// Returns the commands that the current statuses suggest.
    pub(super) fn suggested_commands(&self) -> impl Iterator<Item = Command> + use<> {
        self.operator
            .notices()
            .into_iter()
            .filter_map(|notice| notice.command())
    }

    pub(super) fn run_command(&mut self, command: &Command) {
        match command {
            Command::DeletePod(pod) => self.delete(pod),
            Command::Annotate {
                kind,
                id,
                annotation,
                value,
            } => {
                let index = self
                    .manifests
                    .iter()
                    .position(|manifest| manifest.kind == *kind && manifest.id == *id)
                    .unwrap();
                self.annotate(index, annotation, &json!(value));
                self.tally.record_approval(id, annotation);
            }
        }
    }

    /// Runs the command that `message` suggests. Panics if there is none.
    #[track_caller]
    pub(super) fn run_suggested_command(&mut self, message: &str) {
        let Some(command) = Command::find_in(message) else {
            panic!("no command in: {message}\n{}", self.describe());
        };
        self.run_command(&command);
    }
}

#[test]
fn find_in_ignores_wording_around_command() {
    let expected = Command::DeletePod(NodeId::new("stellar", "s0-0"));

    for message in [
        "to continue: kubectl delete pod s0-0 --namespace stellar",
        "Run `kubectl delete pod s0-0 --namespace stellar`, then wait.",
    ] {
        assert_eq!(Command::find_in(message).as_ref(), Some(&expected), "{message}");
    }
}
