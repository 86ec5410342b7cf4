//! Reads code blocks from the manual, and runs them in a shell.

use std::process::Command;

use stellar_k8s::labels;
use tempfile::TempDir;
use test_kit::{Cluster, Output};

use super::fixtures::run_checked;
use crate::exclusive_cluster::ExclusiveCluster;
use crate::fixtures::Deployed;
use crate::rendering::{ROOT, kustomize, parse_objects};

/// The part of a page from a heading to the next heading.
pub(super) struct Section {
    pub(super) text: String,
}

impl Section {
    pub(super) fn read(page: &str, heading: &str) -> Self {
        let page = std::fs::read_to_string(format!("{ROOT}/{page}")).expect(page);
        let (_, rest) = page.split_once(&format!("{heading}\n")).expect(heading);
        let text = rest.split_once("\n##").map_or(rest, |(text, _)| text).to_owned();
        Self { text }
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = &str> {
        let fenced = self.text.split("```").skip(1).step_by(2);
        fenced.map(|block| block.split_once('\n').expect("a code block").1)
    }

    /// The first code block that contains this text.
    pub(super) fn block(&self, needle: &str) -> String {
        self.blocks()
            .find(|block| block.contains(needle))
            .expect(needle)
            .to_owned()
    }

    /// Installs the CRD and the overlay that the section names, with operator pods that really run.
    pub(super) fn install_operator(&self, cluster: ExclusiveCluster) -> Deployed {
        let block = self.block("manifests/overlays");
        let [apply_crd, apply_overlay, wait_for_rollout] = block.lines().collect::<Vec<_>>()[..] else {
            panic!("expected three commands: {block}")
        };

        run_checked(apply_crd);
        Cluster::connect()
            .wait_until_established(labels::CRD_NAME)
            .expect_success("the CRD");

        // Run the documented command only as a dry run, because the overlay needs changes for its pods to run.
        run_checked(&format!("{apply_overlay} --dry-run=server"));
        let (_, directory) = apply_overlay.split_once("-k manifests/").expect(apply_overlay);
        let deployed = Deployed::install_in(cluster, parse_objects(&kustomize(directory)));
        run_checked(wait_for_rollout);
        deployed
    }
}

/// Runs bash in a temporary directory that links to the project's `manifests`, against the test cluster.
pub(super) struct Shell(TempDir);

impl Shell {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        std::os::unix::fs::symlink(format!("{ROOT}/manifests"), directory.path().join("manifests")).expect("a link");
        Self(directory)
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        let path = self.0.path().join(file);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, text).expect(file);
    }

    /// Runs commands up to the first that fails.
    pub(super) fn try_run(&self, commands: &str) -> Output {
        let output = Command::new("bash")
            .args(["-eo", "pipefail", "-c"])
            .arg(format!("stellar-operator() {{ \"$PROGRAM\" \"$@\"; }}\n{commands}"))
            .current_dir(self.0.path())
            .env("PROGRAM", test_kit::operator_binary())
            .env("KUBECONFIG", Cluster::connect().kubeconfig())
            .env("HOME", self.0.path())
            // In a git hook, these variables would point at the project's own repository.
            .env_remove("GIT_DIR")
            .env_remove("GIT_INDEX_FILE")
            .env_remove("GIT_WORK_TREE")
            .output()
            .expect("bash runs");
        Output {
            success: output.status.success(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Runs commands that must succeed; returns their output.
    pub(super) fn run_checked(&self, commands: &str) -> String {
        self.try_run(commands).expect_success(commands)
    }

    /// Runs every code block of a section.
    pub(super) fn run_section(&self, section: &Section) {
        assert_ne!(section.blocks().count(), 0, "{}", section.text);
        for block in section.blocks() {
            self.run_checked(block);
        }
    }
}
