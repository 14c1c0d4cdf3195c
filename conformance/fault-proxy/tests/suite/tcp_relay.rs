//! The relay for any protocol, in front of a server that answers each line.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_fault_proxy::{Cut, Gate, TcpRelay, Until};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Starts a server that answers each line with `ok`. Returns its address and the lines.
async fn line_server() -> (SocketAddr, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, lines) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let sender = sender.clone();
            tokio::spawn(async move {
                let (reader, mut writer) = stream.into_split();
                let mut reader = BufReader::new(reader).lines();
                while let Ok(Some(line)) = reader.next_line().await {
                    sender.send(line).unwrap();
                    if writer.write_all(b"ok\n").await.is_err() {
                        break;
                    }
                }
            });
        }
    });
    (address, lines)
}

/// Sends a line over a new connection. Returns the response, which is empty if it was lost.
async fn send(relay: &TcpRelay, line: &str) -> String {
    let mut stream = TcpStream::connect(relay.address()).await.unwrap();
    stream.write_all(format!("{line}\n").as_bytes()).await.unwrap();
    let mut response = [0; 3];
    match stream.read_exact(&mut response).await {
        Ok(_) => String::from_utf8_lossy(&response).into_owned(),
        Err(_) => String::new(),
    }
}

#[tokio::test]
async fn lose_request_server_receives_only_other_messages() {
    let (server, mut lines) = line_server().await;
    let relay = TcpRelay::start(server);
    relay.script("put", [Cut::LoseRequest]);
    assert_eq!(send(&relay, "get 1").await, "ok\n");
    assert_eq!(send(&relay, "put 2").await, "");
    assert_eq!(send(&relay, "put 3").await, "ok\n");
    assert_eq!(relay.cuts(), 1);
    assert_eq!((lines.recv().await.unwrap(), lines.recv().await.unwrap()), ("get 1".into(), "put 3".into()));
}

#[tokio::test]
async fn lose_response_server_receives_message() {
    let (server, mut lines) = line_server().await;
    let relay = TcpRelay::start(server);
    let gate = Gate::new();
    relay.script("", [Cut::LoseResponse(Until::Gate(gate.clone()))]);
    let received = async {
        assert_eq!(lines.recv().await.unwrap(), "put 1");
        gate.open();
    };
    assert_eq!(tokio::join!(send(&relay, "put 1"), received).0, "");
}

#[tokio::test]
async fn delay_request_server_receives_message_after_client_is_gone() {
    let (server, mut lines) = line_server().await;
    let relay = TcpRelay::start(server);
    let gate = Gate::new();
    relay.script("put 1", [Cut::DelayRequest(Until::Gate(gate.clone()))]);
    assert_eq!(send(&relay, "put 1").await, "");
    assert_eq!(send(&relay, "put 2").await, "ok\n");
    gate.open();
    relay.idle().await;
    assert_eq!((lines.try_recv().unwrap(), lines.try_recv().unwrap()), ("put 2".into(), "put 1".into()));
}

#[tokio::test]
async fn random_cuts_occur_at_their_rate() {
    let (server, _lines) = line_server().await;
    let relay = TcpRelay::start(server);
    relay.random(7, 0.2);
    let mut lost = 0;
    for _ in 0..300 {
        lost += usize::from(send(&relay, "put").await.is_empty());
    }
    assert!((30..90).contains(&lost), "{lost} of 300 messages were lost");
    assert_eq!(relay.cuts(), lost);
}

#[tokio::test]
async fn drop_relay_closes_connections() {
    let (server, _lines) = line_server().await;
    let relay = TcpRelay::start(server);
    let mut stream = TcpStream::connect(relay.address()).await.unwrap();
    stream.write_all(b"get\n").await.unwrap();
    stream.read_exact(&mut [0; 3]).await.unwrap();
    drop(relay);
    let end = tokio::time::timeout(Duration::from_secs(10), stream.read(&mut [0; 1])).await.unwrap();
    assert!(matches!(end, Ok(0) | Err(_)));
}
