//! Recognises SDF's validators and archives, each of which belongs to one network.

use crate::crd::Network;

/// The validators' keys, and parts of their addresses and of their archives' URLs. The sources are the examples of
/// stellar/packages and stellar-core, and `futurenet-values.yaml` in stellar/helm-charts.
#[rustfmt::skip]
const MARKS: [(&str, [&str; 7]); 3] = [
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

/// The problem of a text that names, outside of comments, what SDF runs for another network.
pub(crate) fn wrong_network_problem(text: &str, network: &Network) -> Option<String> {
    if !may_have_a_mark(text) {
        return None;
    }
    let is_named = |mark: &str| {
        let mut settings = text.lines().filter_map(|line| line.split('#').next());
        text.contains(mark) && settings.any(|line| line.contains(mark))
    };
    let own = network.display_name();
    MARKS.iter().filter(|(name, _)| *name != own).find_map(|(name, marks)| {
        let mark = marks.iter().find(|mark| is_named(mark))?;
        Some(format!(
            "{mark} is SDF's on {name}, and the network is {own}: name validators and archives of that network, or correct it"
        ))
    })
}

/// Reads a text twice, where a search for each mark would read it 21 times.
fn may_have_a_mark(text: &str) -> bool {
    const KEY_LENGTH: usize = 56;
    let mut keys = text
        .match_indices('G')
        .filter_map(|(start, _)| text.get(start..start + KEY_LENGTH));
    text.contains(".stellar.org") || keys.any(|key| MARKS.iter().any(|(_, marks)| marks.contains(&key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mark_is_found_on_another_network_only() {
        for (own, marks) in MARKS {
            for text in marks.map(|mark| format!("Größe = '{mark}'")) {
                let is_found = |network| wrong_network_problem(&text, &Network::parse(network)).is_some();
                assert_eq!([own, "Ours ; 2026"].map(is_found), [false, true], "{text}");
            }
        }
    }
}
