//! Types docs/gitops.md. kubectl applies a fresh clone, in place of Argo CD.

use serde_json::json;
use stellar_k8s::labels::KEPT;

use super::page::{Section, Shell};
use super::put_definition_back;
use crate::alone::Alone;
use crate::rendering::{Objects, objects, of_kind, only};

const CLONE: &str = "rm -rf clone; git clone -q . clone";

fn block(heading: &str) -> String {
    Section::of("docs/gitops.md", heading).block("kubectl")
}

fn repository() -> Shell {
    let shell = Shell::new();
    shell.types("git init -q; git config user.name a; git config user.email a@example.org");
    shell
}

fn build(shell: &Shell, directory: &str) -> Objects {
    objects(&shell.types(&format!("kubectl kustomize {directory}")))
}

/// Expects no Secret in the clone of a directory, and a reference to each of those that are applied by hand.
fn assert_split(shell: &Shell, directory: &str, secrets: usize, is_kept: bool) -> Objects {
    let (synced, by_hand) = (
        build(shell, &format!("clone/{directory}")),
        build(shell, &format!("{directory}/secrets")),
    );
    assert_eq!((of_kind(&synced, "Secret").count(), by_hand.len()), (0, secrets));
    let specs = json!(synced.values().map(|object| &object["spec"]).collect::<Vec<_>>()).to_string();
    for [_, namespace, name] in by_hand.keys() {
        assert!(
            namespace == "stellar" && specs.contains(&format!("\"{name}\"")),
            "{name}: {specs}"
        );
    }
    for (key, object) in &synced {
        for (name, value) in KEPT {
            assert_eq!(object["metadata"]["annotations"][name] == value, is_kept, "{key:?}");
        }
    }
    synced
}

#[test]
fn a_new_network_and_a_converted_one_grow_through_git() {
    let alone = Alone::new();
    alone.create_namespace();
    put_definition_back(&alone);
    let shell = repository();
    shell.types(&block("# GitOps: Argo CD and Flux"));
    shell.types(&block("## Change the network"));
    shell.types(CLONE);
    assert_split(&shell, "my-network", 6, true);
    shell.types("stellar-operator check --strict -k clone/my-network; kubectl apply -k clone/my-network");
    shell.types("kubectl get stellarnode/validator-5 secret/validator-5-seed --namespace stellar");
    let refused = shell
        .tries("stellar-operator init clone/my-network --add-validator")
        .stderr;
    assert!(refused.contains("copy the directory secrets"), "{refused}");
    assert_eq!(shell.types("git -C clone status --short --ignored"), "");

    let shell = repository();
    shell.types("stellar-operator init my-network --name b; kubectl apply -k my-network");
    assert_eq!(shell.types(&block("## Convert a directory")), "");
    shell.types(&block("## Change the network"));
    shell.types(CLONE);
    assert_split(&shell, "my-network", 6, false);
}

#[test]
fn a_throwaway_and_an_organisation_build_from_a_clone() {
    let shell = repository();
    shell.types(
        "stellar-operator init network --gitops --throwaway --horizon --backup s3://a/b --name b
        sed '1,/quorumSet: |/d' manifests/samples/mainnet-validator.yaml >trust.cfg
        stellar-operator init org --gitops --network mainnet --home-domain example.org --trust trust.cfg
        sed -i s/FILL_IN/mine/ org/cluster-*/{validator.yaml,secrets/archive.env}
        git add network org; git commit -m both",
    );
    shell.types(CLONE);
    assert_split(&shell, "network", 7, false);
    let second = assert_split(&shell, "org/cluster-2", 2, true);
    assert_eq!(
        only(&second, "StellarNode")["spec"]["validatorConfig"]["seedSecretRef"],
        "validator-seed-2"
    );

    let check = "stellar-operator check -k org/cluster-* org/cluster-*/secrets";
    shell.types(&format!("stellar-operator check -k clone/org/cluster-*; {check}"));
    let output = shell.tries(&format!("cp org/cluster-{{1,2}}/secrets/seed.env; {check}"));
    assert!(!output.success && output.stdout.contains("same seed"), "{output:?}");
}

#[test]
fn common_labels_reach_the_pod_behind_the_load_balancer() {
    let shell = repository();
    shell.types(
        "stellar-operator init org --gitops --network mainnet --home-domain example.org
        echo 'labels: [{ pairs: { env: prod }, includeSelectors: true }]' >>org/cluster-1/kustomization.yaml",
    );

    let objects = build(&shell, "org/cluster-1");

    assert_eq!(only(&objects, "Service")["spec"]["selector"]["env"], "prod");
    assert_eq!(only(&objects, "StellarNode")["spec"]["podLabels"]["env"], "prod");
}

#[test]
fn check_accepts_sops_files_and_finds_secrets_in_the_wrong_namespace() {
    let shell = repository();
    shell.types(
        "stellar-operator init net --gitops
        echo 'STELLAR_CORE_SEED=ENC[AES256_GCM,data:YQ==,type:str]' >net/secrets/validator-1.env
        mkdir staging
        echo '{ resources: [../net], namespace: staging }' >staging/kustomization.yaml",
    );
    shell.types("stellar-operator check --strict -k net net/secrets");
    shell.types("stellar-operator check --strict -k staging");

    let output = shell.tries("stellar-operator check -k staging net/secrets");
    assert!(!output.success, "{output:?}");
    assert!(
        output.stdout.contains("validator-1-seed in namespace staging"),
        "{output:?}"
    );
}
