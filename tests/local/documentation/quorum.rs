//! `docs/quorum.md` says how many failures a flat quorum set tolerates.

use stellar_k8s::core_config::Tolerance;
use stellar_strkey::ed25519::PublicKey;

use crate::{read, rows, section};

#[test]
fn table_of_quorum_sets_is_that_of_stellar_core() {
    let text = read("docs/quorum.md");
    let table = rows(section(&text, "## How many validators you need"));
    assert!(table.len() > 5, "{table:?}");
    for row in table.iter().skip(1) {
        let number = |cell: usize| row[cell].parse::<usize>().expect("a number");
        let keys = (0..number(0)).map(|index| PublicKey([u8::try_from(index).expect("few"); 32]).to_string());
        let keys: Vec<String> = keys.map(|key| key.as_str().to_owned()).collect();
        let spec = serde_json::json!({
            "nodeType": "Validator", "network": "A Network ; 2026", "version": "26.0.1",
            "validatorConfig": {
                "seedSecretRef": "seed",
                "quorumSet": format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS={keys:?}\n"),
                "coreConfig": "UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n",
            },
        });
        let tolerance = Tolerance::of(&serde_json::from_value(spec).expect("a spec")).expect("a quorum set");
        assert_eq!(
            (tolerance.failures, number(1) + number(2)),
            (number(2), number(0)),
            "{row:?}"
        );
    }
}
