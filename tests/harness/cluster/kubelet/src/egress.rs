//! The API server's only way out. Its `--egress-selector-config-file` sends every connection to webhooks, pods and
//! kubelets through this HTTP CONNECT proxy, so that nothing leaves the machine.
//!
//! A connection to loopback passes. The address of a Service or pod leads to a process on loopback if the simulated
//! kubelet runs one for it, as kube-proxy would. Everything else is refused, and no name is ever resolved.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpStream, UnixListener, UnixStream};

use crate::served::local_port;

const MAX_REQUEST_BYTES: usize = 4096;
const REFUSED: &str = "403 the test cluster connects to nothing outside this machine";

/// Serves the proxy at this abstract Unix socket until the process ends.
///
/// With a TCP address instead, an API server that uses no TLS for the proxy panics at its start (Kubernetes 1.36.3,
/// `getTLSConfig` in `egress_selector.go`).
pub(crate) async fn serve(client: Client, socket: &str) -> anyhow::Result<()> {
    // A leading NUL makes the name abstract, on Linux.
    let listener = UnixListener::bind(format!("\0{socket}"))?;
    loop {
        let (stream, _) = listener.accept().await?;
        let client = client.clone();
        tokio::spawn(async move {
            if let Err(error) = tunnel(client, stream).await {
                tracing::debug!(%error, "a connection of the API server");
            }
        });
    }
}

async fn tunnel(client: Client, mut from: UnixStream) -> anyhow::Result<()> {
    let target = target(&mut from).await?;
    let connected = match resolve_to_loopback(&client, &target).await {
        Ok(Some(address)) => TcpStream::connect(address)
            .await
            .map_err(|error| format!("502 {address}: {error}")),
        Ok(None) => Err(REFUSED.to_owned()),
        Err(error) => Err(format!("502 {error}")),
    };
    match connected {
        Ok(mut to) => {
            to.set_nodelay(true)?;
            from.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            copy_bidirectional(&mut from, &mut to).await?;
        }
        Err(status_line) => {
            tracing::info!(target, why = status_line, "refused");
            from.write_all(format!("HTTP/1.1 {status_line}\r\n\r\n").as_bytes())
                .await?;
        }
    }
    Ok(())
}

/// The `host:port` of a CONNECT request. The API server sends nothing more until it has the answer.
async fn target(from: &mut UnixStream) -> anyhow::Result<String> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        let read = from.read_buf(&mut request).await?;
        anyhow::ensure!(read > 0 && request.len() <= MAX_REQUEST_BYTES, "no CONNECT request");
    }
    let request = String::from_utf8(request)?;
    let mut words = request.split(' ');
    anyhow::ensure!(words.next() == Some("CONNECT"), "no CONNECT request");
    Ok(words.next().unwrap_or_default().to_owned())
}

/// The address of loopback that a target leads to; `None` if there is none.
async fn resolve_to_loopback(client: &Client, target: &str) -> anyhow::Result<Option<SocketAddr>> {
    let target = target.replace("localhost:", "127.0.0.1:");
    let Ok(address) = target.parse::<SocketAddr>() else {
        return Ok(None);
    };
    if address.ip().is_loopback() {
        return Ok(Some(address));
    }
    let port = match service_at(client, address.ip()).await? {
        Some(service) => pod_of_service(client, &service, address.port()).await?,
        None => pod_at(client, address).await?,
    };
    Ok(port.map(|port| (Ipv4Addr::LOCALHOST, port).into()))
}

async fn service_at(client: &Client, address: IpAddr) -> kube::Result<Option<Service>> {
    let address = address.to_string();
    let services = Api::<Service>::all(client.clone()).list(&ListParams::default()).await?;
    let mut services = services.items.into_iter();
    Ok(services.find(|service| {
        let spec = service.spec.as_ref();
        spec.is_some_and(|spec| spec.cluster_ip.as_ref() == Some(&address))
    }))
}

/// The local port of a ready pod behind a Service.
async fn pod_of_service(client: &Client, service: &Service, port: u16) -> kube::Result<Option<u16>> {
    let Some(spec) = &service.spec else { return Ok(None) };
    let ports = spec.ports.iter().flatten();
    let target = ports.filter(|known| known.port == i32::from(port)).find_map(|known| {
        let same = IntOrString::Int(known.port);
        known.target_port.clone().or(Some(same))
    });
    let selector: Vec<String> = spec
        .selector
        .iter()
        .flatten()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    // A Service without a selector selects no pod, but an empty selector would select all.
    let (Some(target), false) = (target, selector.is_empty()) else {
        return Ok(None);
    };
    let pods = Api::<Pod>::namespaced(client.clone(), &service.namespace().unwrap_or_default());
    let pods = pods.list(&ListParams::default().labels(&selector.join(","))).await?;
    let ready = pods.items.iter().filter(|pod| is_ready(pod));
    let ports: Vec<u16> = ready.filter_map(|pod| local_port(pod, &target)).collect();
    Ok(round_robin(&ports))
}

/// Returns the local port that stands for a pod's address and port.
async fn pod_at(client: &Client, address: SocketAddr) -> kube::Result<Option<u16>> {
    let at = ListParams::default().fields(&format!("status.podIP={}", address.ip()));
    let pods = Api::<Pod>::all(client.clone()).list(&at).await?;
    let port = IntOrString::Int(address.port().into());
    Ok(pods.items.iter().find_map(|pod| local_port(pod, &port)))
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions
            .into_iter()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

fn round_robin(ports: &[u16]) -> Option<u16> {
    static NEXT: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
    let next = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    ports.get(next.checked_rem(ports.len())?).copied()
}
