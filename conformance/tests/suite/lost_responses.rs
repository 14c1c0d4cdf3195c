//! The verdicts for adapters with a network, whose responses can be lost.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{future::ready, io, net::SocketAddr};

use leasehold_conformance::{Effort, Fixture, Options, Subject, Use, Verdict, run};
use leasehold_core::{
    Body, BoxFuture, DeleteOptions, Error, ErrorKind, Key, Middleware, PutOptions, Result, StorageAdapter,
    Store, Version, async_trait,
};
use leasehold_memory::Memory;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

/// A client whose write is a handshake of two messages, and a third one that acknowledges it.
struct Client {
    server: SocketAddr,
    /// The call that is retried blindly.
    blind_call: &'static str,
}

async fn round_trip(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_u8(1).await?;
    stream.read_u8().await.map(drop)
}

impl Client {
    async fn send<'a, T>(&self, call: &str, write: impl Fn() -> BoxFuture<'a, Result<T>>) -> Result<T> {
        let lost = |_| Error::new(ErrorKind::Unavailable, "disconnected");
        loop {
            let mut stream = TcpStream::connect(self.server).await.map_err(lost)?;
            round_trip(&mut stream).await.map_err(lost)?;
            round_trip(&mut stream).await.map_err(lost)?;
            let result = write().await;
            match round_trip(&mut stream).await {
                Ok(()) => return result,
                Err(_) if call == self.blind_call => {}
                Err(error) => return Err(lost(error).indeterminate()),
            }
        }
    }
}

#[async_trait]
impl Middleware for Client {
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        let bytes = body.bytes().await?;
        self.send("put", || inner.put(key, bytes.clone().into(), options.clone())).await
    }

    async fn delete(&self, inner: &dyn StorageAdapter, key: &Key, options: DeleteOptions) -> Result<()> {
        self.send("delete", || inner.delete(key, options.clone())).await
    }
}

async fn echo_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut reader, mut writer) = stream.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    });
    address
}

fn options() -> Options {
    Options::default().effort(Effort::Light)
}

#[tokio::test]
async fn over_tcp_finds_blind_retries_and_a_bypassed_relay() {
    let direct = echo_server().await;
    for (blind_call, uses_relay, expected) in [
        ("", true, "passed"),
        ("put", true, "failed"),
        ("delete", true, "failed"),
        ("put", false, "undecided"),
    ] {
        let subject = Subject::new("client", move || {
            let store = Store::new(Memory::new());
            ready(Ok(Fixture::over_tcp(direct, move |address| {
                let client = Client { server: if uses_relay { address } else { direct }, blind_call };
                ready(Ok(store.clone().layer(client.into_layer())))
            })))
        });
        let report = run(&subject, &options().filter("C5")).await;
        assert_eq!(report.cases[0].outcome.name(), expected, "{report}");
        assert_eq!(report.verdict(Use::Locks).is_safe(), (expected == "failed").then_some(false));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn store_with_a_network_is_not_safe_without_lost_responses() {
    let subject = Subject::shared(Store::new(Memory::new()));
    let report = run(&subject, &options().jobs(4)).await;
    for purpose in Use::ALL {
        let is_untested = matches!(report.verdict(*purpose), Verdict::NoLostResponses);
        assert_eq!(is_untested, !matches!(purpose, Use::Values | Use::Lists), "{purpose}");
    }
    let subject = Subject::new("local", || {
        let store = Store::new(Memory::new());
        ready(Ok(Fixture::new(move || ready(Ok(store.clone()))).without_network()))
    });
    let report = run(&subject, &options().only_for(Use::Locks)).await;
    assert!(matches!(report.verdict(Use::Locks), Verdict::Safe), "{report}");
}
