//! Tests which quorum sets are accepted or refused, and how many failures they tolerate.
//!
//! `K1` to `K9` stand for public keys. `flat_set(n)` has `n` validators and the default threshold of 67 %.

use stellar_strkey::ed25519::PublicKey;

use crate::core_config::fixtures::{
    THREE_VALIDATORS, flat_set, quorum_set_problems, validator_config, with_domains, with_public_keys,
};
use crate::core_config::*;

/// Asserts that some problem of the quorum set contains `expected`, or that the set is accepted for `None`.
#[track_caller]
fn assert_problem(case: &str, quorum_set: &str, expected: Option<&str>) {
    let problems = quorum_set_problems(&with_public_keys(quorum_set));

    let is_as_expected = match expected {
        Some(expected) => problems.iter().any(|problem| problem.contains(expected)),
        None => problems.is_empty(),
    };
    assert!(is_as_expected, "{case}: expected {expected:?}, got {problems:?}");
}

// Each case is named after the check that decides it in stellar-core, mostly in `Config.cpp`.

#[test]
fn quorum_set_threshold_is_validated_like_stellar_core() {
    #[rustfmt::skip]
    let cases = [
        ("loadQset: 67 % by default, 3 of 4", flat_set(4), None),
        ("loadQset: 5 of 7", flat_set(7) + "THRESHOLD_PERCENT=67", None),
        ("validateConfig: 66 % of 4 rounds up to 3 = minSize", flat_set(4) + "THRESHOLD_PERCENT=66", None),
        ("validateConfig: 51 % of 4 rounds up to 3 = minSize", flat_set(4) + "THRESHOLD_PERCENT=51", None),
        (
            "validateConfig: threshold < minSize, SCP unsafe",
            flat_set(4) + "THRESHOLD_PERCENT=50", Some("3 is the safe minimum"),
        ),
        (
            "validateConfig: FAILURE_SAFETY >= r.size()",
            flat_set(4) + "THRESHOLD_PERCENT=100", Some("FAILURE_SAFETY requires a tolerance of 1"),
        ),
        ("validateConfig: FAILURE_SAFETY == 0, SCP unsafe", flat_set(3), Some("tolerates no failure")),
        ("validateConfig: UNSAFE_QUORUM", format!("UNSAFE_QUORUM=true\n{}", flat_set(3)), None),
        (
            "validateConfig: 2 of 3 with UNSAFE_QUORUM",
            format!("UNSAFE_QUORUM=true\n{}", flat_set(3) + "THRESHOLD_PERCENT=66"), None,
        ),
        ("validateConfig: one node with UNSAFE_QUORUM", format!("UNSAFE_QUORUM=true\n{}", flat_set(1)), None),
        ("validateConfig: 1 < r.size() = 2", format!("FAILURE_SAFETY=1\n{}", flat_set(4)), None),
        (
            "validateConfig: FAILURE_SAFETY >= r.size()",
            format!("FAILURE_SAFETY=2\n{}", flat_set(4)), Some("requires a tolerance of 2"),
        ),
        (
            "validateConfig: FAILURE_SAFETY == 0",
            format!("FAILURE_SAFETY=0\n{}", flat_set(4)), Some("tolerates no failure"),
        ),
        ("readInt: FAILURE_SAFETY below -1", format!("FAILURE_SAFETY=-2\n{}", flat_set(4)), Some("from -1 to")),
        ("loadQset: f <= 0", flat_set(4) + "THRESHOLD_PERCENT=0", Some("from 1 to 100")),
        ("loadQset: f > 100", flat_set(4) + "THRESHOLD_PERCENT=101", Some("from 1 to 100")),
        ("loadQset: not an integer", flat_set(4) + "THRESHOLD_PERCENT='67'", Some("from 1 to 100")),
    ];
    for (case, quorum_set, expected) in cases {
        assert_problem(case, &quorum_set, expected);
    }
}

#[test]
fn quorum_set_structure_and_names_are_validated_like_stellar_core() {
    let set_of = |validators: &str| format!("[QUORUM_SET]\nVALIDATORS={validators}");
    let with_inner_set = "[QUORUM_SET]\nVALIDATORS=['K1','K2','K3']\n[QUORUM_SET.sub]\nVALIDATORS=['K4','K5','K6']";
    let nested = |depth: usize| {
        let path: String = (0..depth).map(|i| format!(".L{i}")).collect();
        format!("UNSAFE_QUORUM=true\n[QUORUM_SET{path}]\nVALIDATORS=['K1','K2','K3','K4']")
    };

    #[rustfmt::skip]
    let cases = [
        ("loadQset: a key after a table is taken for an inner set", flat_set(4) + "PEER_PORT=1", Some("move it above")),
        ("loadQset: should be a group", flat_set(4) + "WHO=1", Some("no key \"WHO\"")),
        ("loadQset: !group", "QUORUM_SET=1".to_owned(), Some("define a table")),
        ("loadQset: invalid quorum set definition", "[QUORUM_SET]".to_owned(), Some("is empty: add")),
        ("readArray: must be an array", set_of("'K1'"), Some("an array of public keys")),
        ("readArray: invalid element", set_of("[1]"), Some("as strings")),
        ("parseNodeID: fromStrKey", set_of("['K1','K2','K3','GABC']"), Some("not a public key")),
        ("parseNodeID: common names", set_of("['K1 a','K2 b','K3 c','K4 d']"), None),
        ("isQuorumSetSane: duplicate node", set_of("['K1 a','$a','K3','K4']"), Some("twice")),
        ("parseNodeID: unknown key in config", set_of("['K1','K2','K3','$d']"), Some("no validator has the name")),
        (
            "resolveNodeID: NODE_NAMES",
            "NODE_NAMES=['K4 d']\n[QUORUM_SET]\nVALIDATORS=['K1','K2','K3','$d']".to_owned(), None,
        ),
        (
            "addValidatorName: name already used",
            "NODE_NAMES=['K4 d','K5 d']\n[QUORUM_SET]\nVALIDATORS=['K1','K2','K3','K4']".to_owned(),
            Some("is given twice"),
        ),
        (
            "addValidatorName: naming node twice",
            "NODE_NAMES=['K4 d','K4 e']\n[QUORUM_SET]\nVALIDATORS=['K1','K2','K3','K4']".to_owned(),
            Some("is named twice"),
        ),
        ("resolveNodeID: the alias on NODE_SEED", set_of("['$self','K2','K3','K4']"), None),
        ("isQuorumSetSane: duplicate node", set_of("['K1','K1','K3','K4']"), Some("twice")),
        ("loadQset: an inner set is one entry", with_inner_set.to_owned(), None),
        (
            "isQuorumSetSane: threshold below v-blocking",
            format!("{with_inner_set}\nTHRESHOLD_PERCENT=30"), Some("inner quorum set"),
        ),
        ("loadQset: level 4 is the deepest", nested(4), None),
        ("loadQset: too many levels", nested(5), Some("levels deep")),
        (
            "cpptoml: a table named twice",
            "[QUORUM_SET]\nVALIDATORS=['K1']\n[QUORUM_SET]\nVALIDATORS=['K2']".to_owned(), Some("not TOML"),
        ),
        (
            "cpptoml: a key named twice",
            "UNSAFE_QUORUM=true\nUNSAFE_QUORUM=true\n[QUORUM_SET]".to_owned(), Some("not TOML"),
        ),
        (
            "processConfig: Unknown configuration entry",
            "THRESHOLD_PERCENT=67".to_owned(), Some("does not belong in quorumSet"),
        ),
    ];
    for (case, quorum_set, expected) in cases {
        assert_problem(case, &quorum_set, expected);
    }
}

#[test]
fn validators_and_home_domains_are_validated_like_stellar_core() {
    let high_quality = with_domains("x.org=HIGH", THREE_VALIDATORS);

    #[rustfmt::skip]
    let cases = [
        ("generateQuorumSet: 2 of 3, self one of them", high_quality.clone(), None),
        ("addSelfToValidators: self in x.org", with_domains("x.org=MEDIUM me.org=MEDIUM", THREE_VALIDATORS), None),
        ("parseValidators: missing quality", THREE_VALIDATORS.to_owned(), Some("quality")),
        ("parseQuality: Unknown QUALITY", with_domains("x.org=BEST", THREE_VALIDATORS), Some("QUALITY is \"BEST\"")),
        (
            "parseDomainsQuality: duplicate",
            with_domains("x.org=HIGH x.org=LOW", THREE_VALIDATORS), Some("listed twice"),
        ),
        (
            "parseValidators: high quality must have an archive",
            high_quality.replace("HISTORY='curl c'", ""), Some("need HISTORY"),
        ),
        (
            "verifyHistoryValidatorsBlocking",
            with_domains("x.org=MEDIUM", &THREE_VALIDATORS.replace("HISTORY", "ADDRESS").replace("curl ", "")),
            Some("archive"),
        ),
        ("addValidatorName: name already used", high_quality.replace("NAME='b'", "NAME='a'"), Some("is given twice")),
        ("parseValidators: missing 'NAME'", high_quality.replace("NAME='b'", ""), Some("NAME is missing")),
        (
            "parseValidators: quality already defined",
            high_quality.replace("NAME='b'", "NAME='b'\nQUALITY='HIGH'"), Some("remove QUALITY from"),
        ),
        ("parseValidators: unknown element", format!("{high_quality}PORT=1"), Some("no key \"PORT\"")),
        ("parseValidators: a key after a table", format!("{high_quality}UNSAFE_QUORUM=true"), Some("move it above")),
        ("setValidatorWeightConfig: all LOW", with_domains("x.org=LOW", THREE_VALIDATORS), Some("QUALITY LOW")),
        (
            "processConfig: Can't override VALIDATORS with QUORUM_SET",
            high_quality.clone() + &flat_set(4), Some("both given and differ"),
        ),
        ("parseValidators: malformed VALIDATORS", "VALIDATORS=['K1']".to_owned(), Some("as a table")),
        (
            "validateConfig: no validators defined",
            "[[HOME_DOMAINS]]\nHOME_DOMAIN='x.org'\nQUALITY='HIGH'".to_owned(), Some("neither"),
        ),
    ];
    for (case, quorum_set, expected) in cases {
        assert_problem(case, &quorum_set, expected);
    }
}

#[test]
fn unsafe_threshold_is_reported_only_once() {
    let problems = quorum_set_problems(&(flat_set(7) + "THRESHOLD_PERCENT=30"));

    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains("5 is the safe minimum"), "{problems:?}");
}

#[test]
fn tolerated_failures_are_counted_and_zero_gets_a_warning() {
    let allow_unsafe = "UNSAFE_QUORUM=true\n";
    let unsafe_set = format!("{allow_unsafe}{}", flat_set(3));
    let organisation = with_domains("x.org=HIGH", &with_public_keys(THREE_VALIDATORS));

    for (case, quorum_set, core_config, expected) in [
        ("3 of 4", flat_set(4), "", Some(1)),
        ("5 of 7", flat_set(7), "", Some(2)),
        ("3 of 3, allowed in quorumSet", unsafe_set, "", Some(0)),
        ("3 of 3, allowed in coreConfig", flat_set(3), allow_unsafe, Some(0)),
        ("organisation of 3", organisation, "", Some(1)),
        ("3 of 3, refused", flat_set(3), "", None),
        ("invalid TOML", "x".to_owned(), "", None),
    ] {
        let config = validator_config(&quorum_set, core_config);

        assert_eq!(failures_tolerated(&config), expected, "{case}");
        let expected_warnings = usize::from(expected == Some(0));
        assert_eq!(quorum_warnings(&config).len(), expected_warnings, "{case}");
    }
}

#[test]
fn quorum_set_with_over_1000_validators_is_refused() {
    let quoted_key = |number: u32| {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&number.to_le_bytes());
        format!("'{}'", PublicKey(bytes).to_string().as_str())
    };

    for (count, is_refused) in [(1000, false), (1001, true)] {
        let keys: Vec<String> = (0..count).map(quoted_key).collect();
        let quorum_set = format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS=[{}]\n", keys.join(","));

        let problems = quorum_set_problems(&quorum_set).join(" ");

        let names_limit = problems.contains("stellar-core takes at most 1000");
        assert_eq!(names_limit, is_refused, "{count}: {problems}");
    }
}
