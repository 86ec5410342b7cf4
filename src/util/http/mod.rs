//! HTTP servers with limits on connections, on idle clients and on slow clients.
//!
//! The webhook has further limits: [`webhook::limits`](crate::webhook::limits).

pub(crate) mod client;
mod connection_limit;
mod timeouts;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::http::Request;
use axum_server::Handle;
use axum_server::accept::Accept;
use futures::future::BoxFuture;
use hyper_util::rt::TokioTimer;
use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream};
use tower_service::Service;

pub use connection_limit::Permit;
pub use timeouts::{TimeoutStream, Timeouts};

pub(crate) use connection_limit::ConnectionLimit;

/// How long a new connection has to send the headers of its first request.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The length of the kernel's accept queue, subject to the kernel's own limit. A full queue delays a client by a second,
/// until its next SYN.
const BACKLOG: u32 = 4096;

/// Opens a non-blocking listener. It must be called inside a Tokio runtime.
///
/// A listener on `[::]` also accepts IPv4. On a machine without IPv6, it falls back to `0.0.0.0`.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    with_ipv4_fallback(address, open)
}

fn with_ipv4_fallback<T>(address: SocketAddr, open: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    match open(address) {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse => {
            open((Ipv4Addr::UNSPECIFIED, address.port()).into())
        }
        result => result,
    }
}

fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if address.is_ipv6() {
        // The default is a setting of the machine (`net.ipv6.bindv6only`).
        SockRef::from(&socket).set_only_v6(false)?;
    }

    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)?.into_std()
}

/// Limits the kernel's send and receive buffers for each connection. Linux doubles the value (see socket(7)).
///
/// These buffers count against the container's memory, and grow to several MiB for a client that reads nothing.
pub(crate) fn limit_socket_buffers(listener: &TcpListener, bytes: usize) -> io::Result<()> {
    let socket = SockRef::from(listener);
    socket.set_send_buffer_size(bytes)?;
    socket.set_recv_buffer_size(bytes)
}

/// Limits of a server without TLS.
#[derive(Clone, Copy, Debug)]
pub struct PlainLimits {
    /// The maximum number of connections. Exceeding it closes a connection of the client that has the most.
    pub connections: usize,
    /// The maximum number of connections per client. Exceeding it closes another connection of that client.
    pub per_client: usize,
    /// The maximum time from one request to the end of the next request's headers.
    pub idle: Duration,
    /// The size limit in bytes for each of a connection's read and write buffers.
    pub buffer: usize,
    /// How long a client may go without reading any part of a pending response.
    pub write_timeout: Duration,
    /// Lifetime of a connection; `None` sets no limit.
    pub lifetime: Option<Duration>,
}

impl Default for PlainLimits {
    /// Defaults for a few small routes.
    fn default() -> Self {
        Self {
            // The kubelet and Prometheus need only a few. This many idle connections cost a few MiB.
            connections: 256,
            per_client: 64,
            // Longer than the scrape interval of Prometheus.
            idle: Duration::from_secs(150),
            // A client can fill the buffer with an unfinished header. hyper's default of 408 KiB would total 102 MiB.
            buffer: 16 * 1024,
            write_timeout: Duration::from_secs(30),
            lifetime: None,
        }
    }
}

/// Serves `routes` without TLS until `handle` shuts it down.
pub async fn serve_plain(listener: TcpListener, routes: Router, handle: Handle<SocketAddr>) -> io::Result<()> {
    serve_within(listener, routes, handle, PlainLimits::default()).await
}

/// Like [`serve_plain`], with the given limits.
pub async fn serve_within(
    listener: TcpListener,
    routes: Router,
    handle: Handle<SocketAddr>,
    limits: PlainLimits,
) -> io::Result<()> {
    let timeouts = Timeouts {
        write: limits.write_timeout,
        // Any partial write restarts the timer.
        whole_write: false,
        lifetime: limits.lifetime,
    };
    let acceptor = Acceptor::new(limits.connections, limits.per_client, timeouts);

    let mut server = axum_server::from_tcp(listener)?
        .acceptor(acceptor)
        .handle(handle)
        .first_request_timeout(FIRST_REQUEST_TIMEOUT)
        .http1_only();
    let http = server.http_builder();
    http.http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.idle)
        .max_buf_size(limits.buffer);

    server.serve(routes.into_make_service()).await
}

/// Counts each connection against the limits with a [`Permit`], applies the [`Timeouts`], and sets `TCP_NODELAY`.
///
/// A response takes several writes. Without `TCP_NODELAY`, the last would wait for the client's delayed acknowledgement.
#[derive(Clone, Debug)]
pub struct Acceptor {
    limit: ConnectionLimit,
    timeouts: Timeouts,
}

impl Acceptor {
    /// Creates an acceptor that limits open connections in total and per client.
    pub fn new(connections: usize, per_client: usize, timeouts: Timeouts) -> Self {
        Self {
            limit: ConnectionLimit::new(connections, per_client),
            timeouts,
        }
    }

    fn admit<S>(&self, stream: TcpStream, inner: S) -> io::Result<(TimeoutStream<TcpStream>, WithPermit<S>)> {
        stream.set_nodelay(true)?;
        let (permit, close_signal) = self.limit.take(stream.peer_addr()?.ip());
        let stream = TimeoutStream::new(stream, self.timeouts, close_signal);
        Ok((stream, WithPermit { inner, permit }))
    }
}

impl<S> Accept<TcpStream, S> for Acceptor {
    type Stream = TimeoutStream<TcpStream>;
    type Service = WithPermit<S>;
    type Future = std::future::Ready<io::Result<(Self::Stream, Self::Service)>>;

    fn accept(&self, stream: TcpStream, inner: S) -> Self::Future {
        std::future::ready(self.admit(stream, inner))
    }
}

/// The service of one connection. It holds the connection's [`Permit`] and adds it to each request as an extension.
#[derive(Clone, Debug)]
pub struct WithPermit<S> {
    inner: S,
    permit: Permit,
}

impl<S, B> Service<Request<B>> for WithPermit<S>
where
    S: Service<Request<B>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let permit = self.permit.clone();
        permit.mark_busy();
        request.extensions_mut().insert(permit.clone());

        let future = self.inner.call(request);
        Box::pin(async move {
            let response = future.await;
            permit.mark_idle();
            response
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const MAX_CONNECTIONS: usize = 20;

    #[tokio::test]
    async fn wildcard_listener_accepts_ipv4_and_ipv6() {
        let listener = listen("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();

        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.unwrap();
        }
    }

    #[test]
    fn wildcard_address_falls_back_to_ipv4_when_ipv6_is_unsupported() {
        let without_ipv6 = |kind: io::ErrorKind| {
            move |address: SocketAddr| match address {
                SocketAddr::V4(_) => Ok(address),
                SocketAddr::V6(_) => Err(io::Error::from(kind)),
            }
        };
        let any: SocketAddr = "[::]:9443".parse().unwrap();
        let unsupported = without_ipv6(io::ErrorKind::Unsupported);

        assert_eq!(
            with_ipv4_fallback(any, unsupported).unwrap(),
            "0.0.0.0:9443".parse().unwrap()
        );
        assert!(
            with_ipv4_fallback("[::1]:9443".parse().unwrap(), unsupported).is_err(),
            "a specific address has no fallback"
        );
        assert!(with_ipv4_fallback(any, without_ipv6(io::ErrorKind::AddrInUse)).is_err());
    }

    #[tokio::test]
    async fn accepted_connection_inherits_the_listeners_buffer_limits() {
        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        limit_socket_buffers(&listener, 8192).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();

        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();

        // Linux doubles the requested size.
        let socket = SockRef::from(&accepted);
        assert!(socket.send_buffer_size().unwrap() <= 2 * 8192);
        assert!(socket.recv_buffer_size().unwrap() <= 2 * 8192);
    }

    /// Starts a server on loopback that responds to `GET /` with `here`.
    async fn start_server() -> SocketAddr {
        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        let routes = Router::new().route("/", get(|| async { "here" }));
        let limits = PlainLimits {
            connections: MAX_CONNECTIONS,
            per_client: MAX_CONNECTIONS,
            ..PlainLimits::default()
        };
        tokio::spawn(serve_within(listener, routes, Handle::new(), limits));
        address
    }

    async fn read_until_closed(stream: &mut TcpStream) -> String {
        let mut text = String::new();
        let reading = stream.read_to_string(&mut text);
        tokio::time::timeout(FIRST_REQUEST_TIMEOUT * 6, reading)
            .await
            .expect("the server should close the connection")
            .unwrap();
        text
    }

    #[tokio::test]
    async fn server_closes_connections_without_a_complete_request() {
        let address = start_server().await;
        let mut silent = TcpStream::connect(address).await.unwrap();
        let mut slow = TcpStream::connect(address).await.unwrap();
        slow.write_all(b"GET / HT").await.unwrap();

        assert_eq!(read_until_closed(&mut silent).await, "");
        assert!(!read_until_closed(&mut slow).await.contains("200 OK"));
    }

    async fn send_request(address: SocketAddr) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = b"GET / HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n";
        stream.write_all(request).await.unwrap();
        read_until_closed(&mut stream).await
    }

    /// A kubelet sends requests while another client holds as many connections as possible.
    #[tokio::test]
    async fn requests_succeed_while_silent_connections_fill_the_limit() {
        let address = start_server().await;
        let mut silent = Vec::new();
        for _ in 0..3 * MAX_CONNECTIONS {
            silent.push(TcpStream::connect(address).await.unwrap());
        }

        for _ in 0..3 {
            assert!(send_request(address).await.ends_with("here"));
        }
        assert_eq!(read_until_closed(&mut silent[0]).await, "", "the oldest was closed");
    }

    /// Connects from the address `client`. On Linux, all of 127.0.0.0/8 is loopback.
    async fn connect_as(client: [u8; 4], address: SocketAddr) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((client, 0).into()).unwrap();
        socket.connect(address).await.unwrap()
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: it binds 127.0.0.2")]
    async fn idle_connection_survives_a_flood_from_another_client() {
        let address = start_server().await;
        let mut idle = TcpStream::connect(address).await.unwrap();
        let request = b"GET / HTTP/1.1\r\nHost: here\r\n\r\n";
        let mut assert_responds = async || {
            idle.write_all(request).await.unwrap();
            let mut text = Vec::new();
            while !text.ends_with(b"here") {
                assert_ne!(idle.read_buf(&mut text).await.unwrap(), 0, "the connection was closed");
            }
        };
        assert_responds().await;

        let mut flood = Vec::new();
        for _ in 0..3 * MAX_CONNECTIONS {
            flood.push(connect_as([127, 0, 0, 2], address).await);
        }

        assert_responds().await;
    }
}
