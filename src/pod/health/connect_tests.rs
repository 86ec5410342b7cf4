//! Tests which `connect` commands the `Connector` sends to a mock stellar-core as the peer list changes.

use std::collections::BTreeSet;
use std::sync::Mutex;

use jiff::Timestamp;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

const NETWORK: &str = "Private ; 2026";

/// A stellar-core that connects to every address that it is told to dial.
#[derive(Clone, Default)]
struct MockCore {
    /// The addresses of the open connections.
    open: Arc<Mutex<BTreeSet<String>>>,
    /// The path of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockCore {
    async fn start(&self) -> StellarCore {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/info", listener.local_addr().unwrap());
        let core = self.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                let length = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..length]).into_owned();
                let body = core.respond(request.split(' ').nth(1).unwrap());
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
                let _ = stream.write_all((head + &body).as_bytes()).await;
            }
        });
        StellarCore::new(url.parse().unwrap())
    }

    fn respond(&self, path: &str) -> String {
        self.requests.lock().unwrap().push(path.to_owned());
        let mut open = self.open.lock().unwrap();
        if let Some(peer) = path.strip_prefix("/connect?peer=") {
            open.insert(peer.replace("&port=", ":"));
            return format!("Connect to: {peer}");
        }
        let peers: Vec<Value> = open.iter().map(|address| json!({ "address": address })).collect();
        json!({ "authenticated_peers": { "inbound": null, "outbound": peers } }).to_string()
    }

    fn info(&self) -> Value {
        json!({ "network": NETWORK, "peers": { "authenticated_count": self.open.lock().unwrap().len() } })
    }

    /// The requests since the last call.
    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

fn connect_to(number: u8) -> String {
    format!("/connect?peer=10.0.0.{number}&port=11625")
}

/// Returns a peer list in which `validator-N` has the address `10.0.0.N`.
fn peer_list_json(network: &str, members: &[u8]) -> String {
    let member = |number: &u8| PeerRecord {
        node: NodeId::new("stellar", format!("validator-{number}")),
        port: 11625,
        address: Some(format!("10.0.0.{number}:11625")),
        since: Timestamp::UNIX_EPOCH,
        history: None,
    };
    let list = PeerList::new(Timestamp::UNIX_EPOCH, members.iter().map(member).collect());
    let network = Some(network.to_owned());
    PeerList { network, ..list }.to_json()
}

#[tokio::test]
async fn connector_dials_only_unconnected_members_of_its_network() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("peers.json");
    let core = MockCore::default();
    let group = GroupArgs {
        peers: Some(file.clone()),
        node: Some(NodeId::new("stellar", "validator-1")),
        // No name under `invalid` resolves (RFC 6761), so the listed addresses are dialled.
        cluster_domain: Some("invalid".to_owned()),
    };
    let mut connector = Connector::new(core.start().await, group).unwrap();
    let mut now = Duration::ZERO;
    let mut round = async |connector: &mut Connector| {
        now += POLL_INTERVAL;
        connector.round(now, &core.info()).await;
        core.take_requests()
    };

    assert!(round(&mut connector).await.is_empty(), "there is no list yet");

    std::fs::write(&file, peer_list_json(NETWORK, &[1, 2])).unwrap();
    assert_eq!(round(&mut connector).await, ["/peers".to_owned(), connect_to(2)]);
    assert_eq!(round(&mut connector).await, ["/peers"], "validator-2 is connected");
    assert!(round(&mut connector).await.is_empty(), "nothing changed");

    std::fs::write(&file, peer_list_json(NETWORK, &[1, 2, 3])).unwrap();
    assert_eq!(round(&mut connector).await, ["/peers".to_owned(), connect_to(3)]);
    assert_eq!(round(&mut connector).await, ["/peers"]);
    let connected = Connections {
        listed: 2,
        connected: 2,
        dialled: 2,
        delivered: Some(connector.peer_list.as_ref().unwrap().version),
    };
    assert_eq!(connector.state, connected);

    // A connection was lost.
    core.open.lock().unwrap().remove("10.0.0.2:11625");
    assert_eq!(round(&mut connector).await, ["/peers".to_owned(), connect_to(2)]);

    for unusable in [peer_list_json("Another ; 2026", &[1, 4]), "{}".to_owned()] {
        std::fs::write(&file, &unusable).unwrap();
        assert!(round(&mut connector).await.is_empty(), "{unusable}");
    }
}
