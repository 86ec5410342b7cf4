//! Drops the traffic of a pod's ports, as a NetworkPolicy would.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// How often to look for a replacement of the pod. Its init containers run for longer than this.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Rules in the network namespace of a pod and of its replacements. Dropping the value removes the rules.
pub(crate) struct Firewall {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Firewall {
    /// Drops the packets that match any of the nftables `filters`, in both directions.
    pub(crate) fn new(pod: &str, filters: &[&str]) -> Self {
        let rules: String = filters.iter().map(|filter| format!("{filter} drop; ")).collect();
        let table = format!(
            "table inet firewall {{ chain inbound {{ type filter hook input priority 0; {rules} }}; \
             chain outbound {{ type filter hook output priority 0; {rules} }}; }}"
        );
        let pod = pod.to_owned();
        let (stop, stopped) = mpsc::channel();

        let thread = thread::spawn(move || {
            let mut filtered = Vec::new();
            loop {
                let namespaces = network_namespaces(&pod);
                // The kernel reuses the ID of a namespace that has ended.
                filtered.retain(|namespace| namespaces.contains_key(namespace));
                for (namespace, process) in namespaces {
                    if !filtered.contains(&namespace) && nft(&process, &table) {
                        filtered.push(namespace);
                    }
                }
                if stopped.recv_timeout(POLL_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
            for process in network_namespaces(&pod).values() {
                nft(process, "delete table inet firewall");
            }
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }

    /// Cuts a validator off from all its peers.
    pub(crate) fn peer_port(validator: &str) -> Self {
        Self::new(&format!("{validator}-0"), &["tcp dport 11625", "tcp sport 11625"])
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Returns the ID of each network namespace of the pod, with a path that opens the namespace.
fn network_namespaces(pod: &str) -> BTreeMap<PathBuf, PathBuf> {
    let hostname = format!("HOSTNAME={pod}");

    let mut namespaces = BTreeMap::new();
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        let environment = fs::read_to_string(entry.path().join("environ")).unwrap_or_default();
        let path = entry.path().join("ns/net");
        if environment.split('\0').any(|variable| variable == hostname)
            && let Ok(id) = fs::read_link(&path)
        {
            namespaces.insert(id, path);
        }
    }
    namespaces
}

/// Returns `false` if the command failed, as when the process has exited meanwhile.
fn nft(namespace: &std::path::Path, command: &str) -> bool {
    let status = Command::new("nsenter")
        .arg(format!("--net={}", namespace.display()))
        .args(["nft", command])
        .status();
    status.unwrap().success()
}
