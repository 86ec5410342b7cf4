//! Truncates termination messages as a kubelet does.
//!
//! A kubelet reads the *last* 4,096 bytes of the file (`getTerminationMessage` in kuberuntime_container.go) and then
//! keeps the *first* bytes of it, 12,288 shared equally by all containers of the pod (`normalizeStatus` in
//! status_manager.go). It marks neither truncation.

const PER_CONTAINER: usize = 4096;
const PER_POD: usize = 12 * 1024;

/// The termination message for a file with this content in a pod with this many containers.
pub(crate) fn truncate(content: &[u8], containers: usize) -> String {
    let tail = &content[content.len().saturating_sub(PER_CONTAINER)..];
    let share = PER_POD / containers.max(1);
    String::from_utf8_lossy(&tail[..tail.len().min(share)]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::truncate;

    #[test]
    fn truncate_keeps_the_last_4096_bytes_then_the_first_bytes_of_those() {
        let text = |a_count, b_count| "a".repeat(a_count) + &"b".repeat(b_count);
        let long = text(1000, 4000);

        for (case, content, containers, expected) in [
            ("short message", "short", 5, "short".to_owned()),
            ("container limit drops the start", long.as_str(), 1, text(96, 4000)),
            ("pod limit drops the end", long.as_str(), 4, text(96, 3072 - 96)),
            ("no containers", "", 0, String::new()),
        ] {
            assert_eq!(truncate(content.as_bytes(), containers), expected, "{case}");
        }
    }

    #[test]
    fn truncate_replaces_a_character_that_it_cuts_in_two() {
        let content = "é".repeat(2000);

        // Each of 4,096 containers gets three bytes.
        assert_eq!(truncate(content.as_bytes(), 4096), "é\u{fffd}");
    }
}
