//! Runs the commands of docs/gitops.md. Instead of Argo CD, kubectl applies a fresh clone of the repository.

use serde_json::json;
use stellar_k8s::labels::KEPT;

use super::fixtures::reinstall_crd;
use super::page::{Section, Shell};
use crate::exclusive_cluster::ExclusiveCluster;
use crate::rendering::{Objects, of_kind, only_of_kind, parse_objects};

/// A clone has only the committed files, which is all that Argo CD would see.
const CLONE: &str = "rm -rf clone; git clone -q . clone";
/// Five seeds and friendbot's config.
const SECRETS_OF_FIVE_VALIDATORS: usize = 6;
/// Four seeds, friendbot's config, Horizon's database and the credentials for the backup.
const SECRETS_WITH_HORIZON_AND_BACKUP: usize = 7;
/// The validator's seed and the credentials for its archive.
const SECRETS_OF_ORGANISATION_CLUSTER: usize = 2;

fn documented_commands(heading: &str) -> String {
    Section::read("docs/gitops.md", heading).block("kubectl")
}

fn shell_in_new_repository() -> Shell {
    let shell = Shell::new();
    shell.run_checked("git init -q; git config user.name a; git config user.email a@example.org");
    shell
}

fn render(shell: &Shell, directory: &str) -> Objects {
    parse_objects(&shell.run_checked(&format!("kubectl kustomize {directory}")))
}

/// Asserts that the clone of a directory has no Secret, but refers to each Secret that the user applies by hand.
/// Returns the objects of the clone.
fn assert_secrets_stay_out_of_git(shell: &Shell, directory: &str, secret_count: usize) -> Objects {
    let synced = render(shell, &format!("clone/{directory}"));
    let by_hand = render(shell, &format!("{directory}/secrets"));
    assert_eq!(of_kind(&synced, "Secret").count(), 0, "{directory}");
    assert_eq!(by_hand.len(), secret_count, "{directory}");

    let specs = json!(synced.values().map(|object| &object["spec"]).collect::<Vec<_>>()).to_string();
    for [_, namespace, name] in by_hand.keys() {
        assert!(
            namespace == "stellar" && specs.contains(&format!("\"{name}\"")),
            "{name}: {specs}"
        );
    }
    synced
}

fn assert_annotated_against_pruning(objects: &Objects) {
    for (key, object) in objects {
        for (name, value) in KEPT {
            assert_eq!(object["metadata"]["annotations"][name], value, "{key:?}");
        }
    }
}

fn assert_not_annotated_against_pruning(objects: &Objects) {
    for (key, object) in objects {
        for (name, value) in KEPT {
            assert_ne!(object["metadata"]["annotations"][name], value, "{key:?}");
        }
    }
}

#[test]
fn validator_can_be_added_through_git_to_new_or_converted_network() {
    let cluster = ExclusiveCluster::new();
    cluster.create_namespace();
    reinstall_crd(&cluster);

    // A network that is created for GitOps gets a fifth validator.
    let shell = shell_in_new_repository();
    shell.run_checked(&documented_commands("# GitOps: Argo CD and Flux"));
    shell.run_checked(&documented_commands("## Change the network"));
    shell.run_checked(CLONE);
    let synced = assert_secrets_stay_out_of_git(&shell, "my-network", SECRETS_OF_FIVE_VALIDATORS);
    assert_annotated_against_pruning(&synced);
    shell.run_checked("stellar-operator check --strict -k clone/my-network; kubectl apply -k clone/my-network");
    shell.run_checked("kubectl get stellarnode/validator-5 secret/validator-5-seed --namespace stellar");

    // A clone lacks the secrets, so `init` refuses to change it.
    let refused = shell
        .try_run("stellar-operator init clone/my-network --add-validator")
        .stderr;
    assert!(refused.contains("copy the directory secrets"), "{refused}");
    assert_eq!(shell.run_checked("git -C clone status --short --ignored"), "");

    // An existing network is converted to GitOps, and gets a fifth validator.
    let shell = shell_in_new_repository();
    shell.run_checked("stellar-operator init my-network --name b; kubectl apply -k my-network");
    // The conversion prints only the output of `kubectl diff`, which must be empty.
    assert_eq!(shell.run_checked(&documented_commands("## Convert a directory")), "");
    shell.run_checked(&documented_commands("## Change the network"));
    shell.run_checked(CLONE);
    let synced = assert_secrets_stay_out_of_git(&shell, "my-network", SECRETS_OF_FIVE_VALIDATORS);
    // The page leaves it to the user to add these annotations after a conversion.
    assert_not_annotated_against_pruning(&synced);
}

#[test]
fn init_keeps_secrets_out_of_git_for_throwaway_and_organisation() {
    let shell = shell_in_new_repository();
    // The first `sed` extracts the sample's quorum set; the second fills in the placeholders that `init` leaves.
    shell.run_checked(
        "stellar-operator init network --gitops --throwaway --horizon --backup s3://a/b --name b
        sed '1,/quorumSet: |/d' manifests/samples/mainnet-validator.yaml >trust.cfg
        stellar-operator init org --gitops --network mainnet --home-domain example.org --trust trust.cfg
        sed -i s/FILL_IN/mine/ org/cluster-*/{validator.yaml,secrets/archive.env}
        git add network org; git commit -m both",
    );
    shell.run_checked(CLONE);

    let throwaway = assert_secrets_stay_out_of_git(&shell, "network", SECRETS_WITH_HORIZON_AND_BACKUP);
    assert_not_annotated_against_pruning(&throwaway);

    let second_cluster = assert_secrets_stay_out_of_git(&shell, "org/cluster-2", SECRETS_OF_ORGANISATION_CLUSTER);
    assert_annotated_against_pruning(&second_cluster);
    assert_eq!(
        only_of_kind(&second_cluster, "StellarNode")["spec"]["validatorConfig"]["seedSecretRef"],
        "validator-seed-2"
    );

    // `check` passes with and without the secrets, and finds a seed that two clusters share.
    let check = "stellar-operator check -k org/cluster-* org/cluster-*/secrets";
    shell.run_checked(&format!("stellar-operator check -k clone/org/cluster-*; {check}"));
    let output = shell.try_run(&format!("cp org/cluster-{{1,2}}/secrets/seed.env; {check}"));
    assert!(!output.success && output.stdout.contains("same seed"), "{output:?}");
}

#[test]
fn common_labels_reach_the_pod_behind_the_load_balancer() {
    let shell = shell_in_new_repository();
    shell.run_checked(
        "stellar-operator init org --gitops --network mainnet --home-domain example.org
        echo 'labels: [{ pairs: { env: prod }, includeSelectors: true }]' >>org/cluster-1/kustomization.yaml",
    );

    let objects = render(&shell, "org/cluster-1");

    assert_eq!(only_of_kind(&objects, "Service")["spec"]["selector"]["env"], "prod");
    assert_eq!(
        only_of_kind(&objects, "StellarNode")["spec"]["podLabels"]["env"],
        "prod"
    );
}

#[test]
fn check_accepts_sops_files_and_finds_secrets_in_the_wrong_namespace() {
    let shell = shell_in_new_repository();
    shell.run_checked(
        "stellar-operator init net --gitops
        echo 'STELLAR_CORE_SEED=ENC[AES256_GCM,data:YQ==,type:str]' >net/secrets/validator-1.env
        mkdir staging
        echo '{ resources: [../net], namespace: staging }' >staging/kustomization.yaml",
    );

    shell.run_checked("stellar-operator check --strict -k net net/secrets");
    shell.run_checked("stellar-operator check --strict -k staging");

    let output = shell.try_run("stellar-operator check -k staging net/secrets");
    assert!(!output.success, "{output:?}");
    assert!(
        output.stdout.contains("validator-1-seed in namespace staging"),
        "{output:?}"
    );
}
