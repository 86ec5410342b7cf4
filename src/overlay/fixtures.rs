//! A fake stellar-core for tests of the handshake.

use tokio::net::TcpListener;

use super::*;

/// Starts a server that, like stellar-core, closes a connection whose HELLO names another network. Returns its address.
pub(crate) async fn fake_stellar_core(network: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = [0; 4];
            stream.read_exact(&mut head).await.unwrap();
            let mut body = vec![0; hello::body_length(head).unwrap()];
            stream.read_exact(&mut body).await.unwrap();
            hello::decode(&body).unwrap();
            let now = u64::try_from(clock::now().as_second()).unwrap();
            let reply = hello::encode(&Network::parse(network), now).unwrap();
            // Bytes 32 to 64 are the network ID. They follow the length, version, sequence, type and three versions.
            if reply[32..64] == [&head[..], &body].concat()[32..64] {
                stream.write_all(&reply).await.unwrap();
            }
        }
    });
    address
}
