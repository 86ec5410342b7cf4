//! `stellar-operator history` serves the files of an archive unchanged, and nothing else.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

const TIMEOUT: Duration = Duration::from_secs(30);
const WELL_KNOWN: &str = ".well-known/stellar-history.json";
const CHECKPOINT: &str = "history/00/00/00/history-0000003f.json";
const LEDGERS: &str = "ledger/00/00/00/ledger-0000003f.xdr.gz";
/// The content of [`LEDGERS`]. It starts with gzip's magic number.
const GZIP_BYTES: &[u8] = b"\x1f\x8b\x08\x00ledgers, compressed";

/// A `history` process and the parent of the directory that it serves. Dropping the value removes both.
struct Server {
    child: Child,
    port: u16,
    parent_dir: tempfile::TempDir,
}

/// A free port of the loopback interface, outside of the range that the kernel gives to clients: such a port could
/// belong to another test or connect to itself.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let offset = u16::try_from(std::process::id() * 16 % 4000).unwrap();
    let mut ports = std::iter::repeat_with(|| 12_000 + (offset + NEXT.fetch_add(1, Ordering::Relaxed)) % 4000);
    ports
        .find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .unwrap()
}

/// Header names are in lower case.
#[derive(Debug)]
struct Response {
    status: u16,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Response {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }
}

fn write(path: &Path, content: &[u8]) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

impl Server {
    /// Starts the program with a directory that does not exist yet.
    fn start() -> Self {
        let parent_dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let child = Self::command(port, &parent_dir.path().join("history")).spawn().unwrap();
        let server = Self {
            child,
            port,
            parent_dir,
        };
        server.wait_until_alive();
        server
    }

    /// Starts the program with an archive of three files.
    fn with_archive() -> Self {
        let server = Self::start();
        write(&server.dir().join(WELL_KNOWN), b"{\"currentLedger\":63}");
        write(&server.dir().join(CHECKPOINT), b"{}");
        write(&server.dir().join(LEDGERS), GZIP_BYTES);
        server
    }

    fn command(port: u16, dir: &Path) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_stellar-operator"));
        command
            .env_clear()
            .args(["history", "--listen", &format!("127.0.0.1:{port}"), "--dir"])
            .arg(dir)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    fn dir(&self) -> PathBuf {
        self.parent_dir.path().join("history")
    }

    /// Retries after a reset, too: a child that another test has just forked can briefly hold the listener of
    /// `free_port`.
    fn wait_until_alive(&self) {
        let start = Instant::now();
        while self
            .request("GET", "/alive")
            .is_none_or(|response| response.status != 200)
        {
            assert!(start.elapsed() < TIMEOUT, "the server does not respond");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn request(&self, method: &str, target: &str) -> Option<Response> {
        self.request_with_headers(method, target, "")
    }

    /// Sends `target` without normalising it. Returns `None` if the connection fails.
    fn request_with_headers(&self, method: &str, target: &str, headers: &str) -> Option<Response> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let request = format!("{method} {target} HTTP/1.1\r\nHost: here\r\n{headers}Connection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).ok()?;

        let mut lines = BufReader::new(stream);
        let mut read_line = || {
            let mut text = String::new();
            lines.read_line(&mut text).ok()?;
            Some(text.trim_end().to_owned())
        };

        let status = read_line()?.split(' ').nth(1)?.parse().unwrap();
        let headers = std::iter::from_fn(|| {
            let text = read_line()?;
            let (name, value) = text.split_once(": ")?;
            Some((name.to_ascii_lowercase(), value.to_owned()))
        });
        let headers = headers.collect();

        let mut body = Vec::new();
        lines.read_to_end(&mut body).ok()?;
        Some(Response { status, headers, body })
    }

    #[track_caller]
    fn get(&self, target: &str) -> Response {
        self.request("GET", target).unwrap()
    }

    #[track_caller]
    fn get_with_header(&self, target: &str, header: &str) -> Response {
        self.request_with_headers("GET", target, &format!("{header}\r\n"))
            .unwrap()
    }

    fn resident_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    fn terminate(&mut self) -> ExitStatus {
        let id = self.child.id().to_string();
        Command::new("kill").arg(&id).status().unwrap();
        self.child.wait().unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn files_are_served_unchanged() {
    let server = Server::with_archive();

    for (file, content_type, content) in [
        (WELL_KNOWN, "application/json", b"{\"currentLedger\":63}".as_slice()),
        (CHECKPOINT, "application/json", b"{}"),
        (LEDGERS, "application/octet-stream", GZIP_BYTES),
    ] {
        let length = content.len().to_string();

        // A `Content-Encoding` header would make the client decompress the file.
        let get = server.get_with_header(&format!("/{file}"), "Accept-Encoding: gzip, deflate");
        assert_eq!((get.status, get.body.as_slice()), (200, content), "{file}");
        assert_eq!(get.header("content-type"), Some(content_type), "{file}");
        assert_eq!(get.header("content-encoding"), None, "{file}");
        assert_eq!(get.header("content-length"), Some(length.as_str()), "{file}");

        let head = server.request("HEAD", &format!("/{file}")).unwrap();
        assert_eq!((head.status, head.body.len()), (200, 0), "{file}");
        assert_eq!(head.header("content-length"), Some(length.as_str()), "{file}");
    }
}

#[test]
fn range_request_returns_the_requested_bytes() {
    let server = Server::with_archive();
    let length = GZIP_BYTES.len();

    for (case, range, expected) in [
        ("first two bytes", "bytes=0-1", 0..2),
        ("open end", "bytes=4-", 4..length),
        ("last three bytes", "bytes=-3", length - 3..length),
        ("single byte", "bytes=5-5", 5..6),
    ] {
        let response = server.get_with_header(&format!("/{LEDGERS}"), &format!("Range: {range}"));

        let content_range = format!("bytes {}-{}/{length}", expected.start, expected.end - 1);
        assert_eq!(response.status, 206, "{case}");
        assert_eq!(response.body, &GZIP_BYTES[expected], "{case}");
        assert_eq!(response.header("content-range"), Some(content_range.as_str()), "{case}");
        assert_eq!(
            response.header("content-type"),
            Some("application/octet-stream"),
            "{case}"
        );
    }
}

#[test]
fn invalid_range_gets_416_and_multiple_ranges_get_the_whole_file() {
    let server = Server::with_archive();

    for (case, range, status) in [
        ("starts after the end", "bytes=1000-", 416),
        ("reversed", "bytes=5-4", 416),
        ("unknown unit", "lines=1-2", 416),
        ("multiple ranges", "bytes=0-1,4-5", 200),
    ] {
        let response = server.get_with_header(&format!("/{LEDGERS}"), &format!("Range: {range}"));

        assert_eq!(response.status, status, "{case}");
        assert_eq!(response.body == GZIP_BYTES, status == 200, "{case}");
    }
}

#[test]
fn only_regular_files_inside_the_archive_are_served() {
    let server = Server::with_archive();
    let dir = server.dir();
    let parent_dir = server.parent_dir.path().to_owned();
    write(&parent_dir.join("secret"), b"secret");
    write(&parent_dir.join("history-of-another/secret"), b"secret");
    for (link, target) in [
        ("absolute.json", parent_dir.join("secret")),
        ("relative.json", PathBuf::from("../secret")),
        ("dir", parent_dir.clone()),
        ("loop", PathBuf::from("loop")),
        ("dangling", PathBuf::from("nothing")),
        ("proc", PathBuf::from("/proc/self/cwd")),
    ] {
        symlink(target, dir.join(link)).unwrap();
    }
    assert!(Command::new("mkfifo").arg(dir.join("pipe")).status().unwrap().success());

    let absolute_secret = format!("{}/secret", parent_dir.display());
    let overlong_name = format!("/{}", "x".repeat(300));
    let targets = [
        // No regular file.
        "/",
        "//",
        "/.",
        "/history",
        "/history/",
        "/history/00/00/00",
        "/.well-known/",
        "/nothing",
        "/pipe",
        // Path traversal.
        "/../secret",
        "/%2e%2e/secret",
        "/%2E%2E%2fsecret",
        "/history/../../secret",
        "/..%2fsecret",
        "/..\\secret",
        "/..%5csecret",
        "/history/00/%2e%2e/%2e%2e/%2e%2e/secret",
        "/../history-of-another/secret",
        // Malformed names.
        "/.well-known/stellar-history.json/",
        "/.well-known/stellar-history.json%00",
        "/%00",
        "/%ff",
        "/%zz",
        "/alive/",
        overlong_name.as_str(),
        // Symlinks that lead outside or nowhere.
        "/absolute.json",
        "/relative.json",
        "/dir/secret",
        "/dir",
        "/loop",
        "/dangling",
        "/proc/secret",
        // Absolute paths.
        absolute_secret.as_str(),
        "/etc/passwd",
        "//etc/passwd",
        "/%2fetc%2fpasswd",
    ];

    for target in targets {
        for method in ["GET", "HEAD"] {
            let response = server.request(method, target).unwrap();

            assert!(matches!(response.status, 400 | 404), "{method} {target}: {response:?}");
            let body = String::from_utf8_lossy(&response.body);
            assert!(!body.contains("secret") && !body.contains("root:"), "{target}: {body}");
            assert!(!body.contains("stellar-history"), "{target} lists a directory: {body}");
        }
    }
}

#[test]
fn symlink_to_a_file_inside_the_archive_is_served() {
    let server = Server::with_archive();
    symlink("history-0000003f.json", server.dir().join("history/00/00/00/last.json")).unwrap();

    assert_eq!(server.get("/history/00/00/00/last.json").body, b"{}");
}

#[test]
fn file_is_not_served_while_a_symlink_to_the_outside_replaces_it() {
    let server = Server::with_archive();
    write(&server.parent_dir.path().join("secret"), b"secret");
    let path = server.dir().join("changing");

    for _ in 0..50 {
        let _ = std::fs::remove_file(&path);
        symlink("../secret", &path).unwrap();
        assert_eq!(server.get("/changing").status, 404);

        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, "mine").unwrap();
        assert_eq!(server.get("/changing").body, b"mine");
    }
}

#[test]
fn methods_other_than_get_and_head_get_405_and_change_no_file() {
    let server = Server::with_archive();

    for method in ["POST", "PUT", "DELETE", "PATCH", "OPTIONS", "MKCOL", "TRACE"] {
        for target in ["/alive", "/new", "/.well-known/stellar-history.json"] {
            assert_eq!(server.request(method, target).unwrap().status, 405, "{method} {target}");
        }
    }

    assert!(!server.dir().join("new").exists());
    assert_eq!(server.get(&format!("/{CHECKPOINT}")).body, b"{}");
}

#[test]
fn server_serves_current_files_as_its_directory_appears_and_changes() {
    let server = Server::start();
    let target = format!("/{WELL_KNOWN}");
    assert_eq!(server.get(&target).status, 404, "no directory yet");
    assert_eq!(server.get("/").status, 404, "no directory yet");

    write(&server.dir().join(WELL_KNOWN), b"{}");
    assert_eq!(server.get(&target).body, b"{}", "new file");

    write(&server.dir().join(WELL_KNOWN), b"{\"currentLedger\":127}");
    assert_eq!(server.get(&target).body, b"{\"currentLedger\":127}", "rewritten file");

    std::fs::remove_dir_all(server.dir()).unwrap();
    assert_eq!(server.get(&target).status, 404, "deleted directory");

    write(&server.dir().join(WELL_KNOWN), b"{}");
    assert_eq!(server.get(&target).body, b"{}", "recreated directory");
}

#[test]
fn server_exits_successfully_on_sigterm() {
    let mut server = Server::with_archive();
    assert_eq!(server.get(&format!("/{CHECKPOINT}")).body, b"{}");

    assert!(server.terminate().success());
}

#[test]
fn server_fails_with_advice_when_its_port_is_in_use() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();

    let output = Server::command(port, Path::new("/nothing"))
        .stderr(Stdio::piped())
        .output()
        .unwrap();

    let stderr = String::from_utf8(output.stderr).unwrap();
    let advice = format!("cannot listen on 127.0.0.1:{port}: choose another address");
    assert!(!output.status.success());
    assert!(stderr.contains(&advice), "{stderr}");
    assert!(stderr.contains("in use"), "{stderr}");
}

/// Connects from the address `client`. On Linux, all of 127.0.0.0/8 is loopback.
fn connect_from(client: Ipv4Addr, port: u16) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from((client, 0)).into()).unwrap();
    socket
        .connect(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())
        .unwrap();
    socket.into()
}

/// Starts `count` downloads of a 64 MiB file, and reads only the first byte of each.
fn stalled_downloads(server: &Server, client: Ipv4Addr, count: usize) -> Vec<TcpStream> {
    let file = std::fs::File::create(server.dir().join("large")).unwrap();
    file.set_len(64 << 20).unwrap();

    let mut downloads = Vec::new();
    for _ in 0..count {
        let mut stream = connect_from(client, server.port);
        stream.write_all(b"GET /large HTTP/1.1\r\nHost: here\r\n\r\n").unwrap();
        stream.read_exact(&mut [0; 1]).unwrap();
        downloads.push(stream);
    }
    downloads
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: it reads /proc")]
fn stalled_downloads_use_little_memory() {
    let server = Server::with_archive();

    // One client may have only 32 connections, so it takes four clients to fill the server's limit of 128.
    let _downloads = [2, 3, 4, 5].map(|host| stalled_downloads(&server, Ipv4Addr::new(127, 0, 0, host), 32));

    assert_eq!(server.get(&format!("/{CHECKPOINT}")).status, 200);
    // The container's memory limit is 64 MiB.
    let resident_kib = server.resident_kib();
    assert!(resident_kib < 64 * 1024, "{resident_kib} KiB");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: it opens many connections")]
fn connection_without_a_request_is_closed_when_its_client_is_over_the_limit() {
    let server = Server::with_archive();
    // Far more than the 32 connections that one client may have. Beyond those, each new connection closes another.
    let downloads = stalled_downloads(&server, Ipv4Addr::LOCALHOST, 120);

    // Connections without a request are closed first, so these displace each other rather than the downloads.
    let mut extra_connections: Vec<_> = (0..20)
        .filter_map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, server.port)).ok())
        .collect();

    let is_any_closed = extra_connections.iter_mut().any(|stream| {
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let _ = stream.write_all(b"GET /alive HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n");
        let mut response = String::new();
        let _ = stream.read_to_string(&mut response);
        response.is_empty()
    });
    assert!(is_any_closed, "more connections are open than allowed");

    drop(downloads);
    drop(extra_connections);
    server.wait_until_alive();
}

/// Sends a header value of `bytes` bytes, and never ends the header. The server buffers at most 16 KiB.
fn send_unfinished_header(port: u16, bytes: usize) -> TcpStream {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let request = format!("GET /alive HTTP/1.1\r\nX-Long: {}", "x".repeat(bytes));
    // The program may close the connection before everything is sent.
    let _ = stream.write_all(request.as_bytes());
    stream
}

#[test]
fn oversized_header_gets_431() {
    let server = Server::with_archive();

    let mut response = String::new();
    // A reset follows the response, because the server leaves bytes unread.
    let _ = send_unfinished_header(server.port, 40 * 1024).read_to_string(&mut response);

    assert!(response.starts_with("HTTP/1.1 431 "), "{response:?}");
}

#[test]
fn unfinished_headers_do_not_block_other_requests() {
    let server = Server::with_archive();

    let _stalled: Vec<TcpStream> = (0..100)
        .map(|_| send_unfinished_header(server.port, 12 * 1024))
        .collect();

    // `/checkpoint` is a startup probe that asks whether any peer has published. Without peers, 503 is its usual reply.
    assert_eq!(server.get("/checkpoint").status, 503);
    assert_eq!(server.get(&format!("/{CHECKPOINT}")).status, 200);
}
