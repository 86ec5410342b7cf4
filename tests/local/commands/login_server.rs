//! A mock API server that refuses every request, and says in its message who asked and in which namespace.

use std::sync::Arc;

use rcgen::{CertificateParams, KeyPair};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS handshake.
const TLS: u8 = 22;

pub(crate) struct LoginServer {
    pub(crate) address: String,
    /// The server's certificate in PEM.
    pub(crate) authority: String,
}

impl LoginServer {
    /// Serves with and without TLS at one port. The message of each 401 is `[LOGIN in NAMESPACE]`, where the login is the
    /// subject of the client certificate, the `Authorization` header, or `anonymous`.
    ///
    /// `change` edits the server's self-signed certificate.
    pub(crate) async fn start(change: fn(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let config = ServerConfig::builder_with_provider(stellar_k8s::tls::provider::install())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(Arc::new(AnyClient));
        let config = config.with_single_cert(vec![certificate.der().clone()], key.into());
        let tls = TlsAcceptor::from(Arc::new(config.unwrap()));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, tls.clone()));
            }
        });

        let authority = certificate.pem();
        Self { address, authority }
    }
}

async fn serve(stream: TcpStream, tls: TlsAcceptor) -> std::io::Result<()> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    if first != [TLS] {
        return refuse(stream, None).await;
    }

    let stream = tls.accept(stream).await?;
    let subject = stream.get_ref().1.peer_certificates().map(|chain| {
        let (_, certificate) = x509_parser::parse_x509_certificate(&chain[0]).unwrap();
        certificate.subject().to_string()
    });
    refuse(stream, subject).await
}

async fn refuse(stream: impl AsyncRead + AsyncWrite + Unpin, subject: Option<String>) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}

    let header = head.lines().find_map(|line| line.strip_prefix("authorization: "));
    let login = subject.as_deref().or(header).unwrap_or("anonymous");
    let path = head.split([' ', '?']).nth(1).unwrap_or_default();
    let namespace = path
        .split_once("/namespaces/")
        .and_then(|(_, rest)| rest.split('/').next());
    let message = format!("[{login} in {}]", namespace.unwrap_or_default());

    let body = json!({ "kind": "Status", "status": "Failure", "code": 401, "message": message }).to_string();
    let head = format!(
        "HTTP/1.1 401 Unauthorized\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes()).await?;
    stream.shutdown().await
}

/// Accepts any client certificate. The verifier of rustls cannot parse X.509 version 1, which an API server can.
#[derive(Debug)]
struct AnyClient;

type Signed = Result<HandshakeSignatureValid, Error>;

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let provider = stellar_k8s::tls::provider::install();
        provider.signature_verification_algorithms.supported_schemes()
    }
}
