//! Detects settings that were copied from the config of another network.
//!
//! Most example configs name validators and archives of the Stellar Development Foundation (SDF). Each of those serves
//! exactly one public network, so finding it in the config of another network reveals a mistake.

use crate::crd::Network;

/// For each network, the strings that identify it: the keys and hosts of SDF's validators, and the path of its
/// archives.
///
/// The sources are the examples in stellar/packages and stellar-core, and `futurenet-values.yaml` in
/// stellar/helm-charts.
#[rustfmt::skip]
const MARKERS: [(&str, [&str; 7]); 3] = [
    ("mainnet", [
        "GCGB2S2KGYARPVIA37HYZXVRM2YZUEXA6S33ZU5BUDC6THSB62LZSTYH",
        "GCM6QMP3DLRPTAZW2UZPCPX2LF3SXWXKPMP3GKFZBDSF3QZGV2G5QSTK",
        "GABMKJM6I25XI4K7U6XWMULOUQIQ27BCTMLS6BYYSOWKTBUXVRJSXHYQ",
        "core-live-a.stellar.org", "core-live-b.stellar.org", "core-live-c.stellar.org",
        "history.stellar.org/prd/core-live",
    ]),
    ("testnet", [
        "GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y",
        "GCUCJTIYXSOXKBSNFGNFWW5MUQ54HKRPGJUTQFJ5RQXZXNOLNXYDHRAP",
        "GC2V2EFSXN6SQTWVYA5EPJPBWWIMSD2XQNKUOHGEKB535AQE2I6IXV2Z",
        "core-testnet1.stellar.org", "core-testnet2.stellar.org", "core-testnet3.stellar.org",
        "history.stellar.org/prd/core-testnet",
    ]),
    ("futurenet", [
        "GBRIF2N52GVN3EXBBICD5F4L5VUFXK6S6VOUCF6T2DWPLOLGWEPPYZTF",
        "GAQM2MF22BYOGIF47RZ2523YK7ZL7Z3CIIX6CCPZBWWLE6KJTXMD4SLO",
        "GC2HLBHG4Z7KV73OPKZD6EWXIXM5QOIZVKN5OS4V2HISDOJC3TUORLY4",
        "core-live-futurenet-a.stellar.org", "core-live-futurenet-b.stellar.org", "core-live-futurenet-c.stellar.org",
        "history.stellar.org/dev/core-futurenet",
    ]),
];

/// Returns a message if `text` names a validator or archive that SDF runs for a network other than `network`.
pub(crate) fn wrong_network_problem(text: &str, network: &Network) -> Option<String> {
    if !may_contain_marker(text) {
        return None;
    }

    let own_network = network.display_name();
    for (name, markers) in &MARKERS {
        if *name != own_network
            && let Some(marker) = markers.iter().find(|marker| appears_outside_comments(text, marker))
        {
            return Some(format!(
                "{marker} belongs to SDF's {name} nodes, but this node is on {own_network}: use validators and \
                 archives of this node's network, or correct the network"
            ));
        }
    }

    None
}

fn appears_outside_comments(text: &str, marker: &str) -> bool {
    let mut settings = text.lines().filter_map(|line| line.split('#').next());
    text.contains(marker) && settings.any(|line| line.contains(marker))
}

/// A fast filter that scans the text twice, whereas a search for each marker would scan it 21 times.
fn may_contain_marker(text: &str) -> bool {
    const KEY_LENGTH: usize = 56;

    let mut keys = text
        .match_indices('G')
        .filter_map(|(start, _)| text.get(start..start + KEY_LENGTH));
    text.contains(".stellar.org") || keys.any(|key| MARKERS.iter().any(|(_, markers)| markers.contains(&key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sdf_validator_or_archive_is_refused_on_another_network() {
        for (sdf_network, markers) in MARKERS {
            for marker in markers {
                let text = format!("Größe = '{marker}'");
                let problem_on = |network| wrong_network_problem(&text, &Network::parse(network));

                assert!(problem_on(sdf_network).is_none(), "{marker}");
                assert!(problem_on("Ours ; 2026").is_some(), "{marker}");
            }
        }
    }
}
