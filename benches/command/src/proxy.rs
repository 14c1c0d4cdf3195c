//! A proxy that delays each request to an S3 server as a network does, and counts the requests.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use crate::s3_client::BUCKET;

/// The time by which each request is delayed by default.
pub(crate) const DELAY: Duration = Duration::from_millis(20);

/// The time by which a limited connection may catch up.
const MAX_BURST: Duration = Duration::from_millis(5);

/// The requests that a proxy has received.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    /// Gets and heads.
    pub(crate) reads: usize,
    pub(crate) lists: usize,
    pub(crate) puts: usize,
    pub(crate) deletes: usize,
    /// The length of the longest chain in which each request was sent after the previous response.
    pub(crate) round_trips: usize,
}

impl Counts {
    pub(crate) fn requests(self) -> usize {
        self.reads + self.lists + self.puts + self.deletes
    }

    fn add(&mut self, request: &[u8]) {
        let request = String::from_utf8_lossy(request);
        let mut words = request.split(' ');
        *match (words.next(), words.next()) {
            (Some("GET"), Some(target)) if target.contains("list-type=") => &mut self.lists,
            (Some("GET" | "HEAD"), _) => &mut self.reads,
            (Some("DELETE"), _) => &mut self.deletes,
            _ => &mut self.puts,
        } += 1;
    }
}

/// A proxy on this machine. It runs until this process ends.
pub(crate) struct Proxy {
    /// `127.0.0.1:PORT`
    pub(crate) address: String,
    counts: Arc<Mutex<Counts>>,
}

impl Proxy {
    /// Starts a proxy for the server at the address `server`.
    pub(crate) fn start(server: &str) -> Self {
        Self::start_with(server, DELAY, None)
    }

    /// Starts a proxy with this `delay`, that limits each direction of a connection to `rate` bytes
    /// per second.
    pub(crate) fn start_with(server: &str, delay: Duration, rate: Option<u64>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Self { address: listener.local_addr().unwrap().to_string(), counts: Arc::default() };
        let (server, counts) = (server.to_owned(), proxy.counts.clone());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (server, counts) = (TcpStream::connect(&server).unwrap(), counts.clone());
                thread::spawn(move || forward(&client, &server, &counts, delay, rate));
            }
        });
        proxy
    }

    /// Returns the URL of the store with this prefix in the bucket.
    pub(crate) fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}?endpoint=http://{}", self.address)
    }

    /// Returns the requests since the last call.
    pub(crate) fn take_counts(&self) -> Counts {
        std::mem::take(&mut self.counts.lock().unwrap())
    }
}

/// Forwards one HTTP/1.1 connection, on which requests and responses alternate.
fn forward(
    client: &TcpStream,
    server: &TcpStream,
    counts: &Mutex<Counts>,
    delay: Duration,
    rate: Option<u64>,
) {
    // The place in its chain of the request that waits for a response.
    let in_flight = Mutex::new(None);
    let on_request = |bytes: &[u8]| {
        if in_flight.lock().unwrap().is_some() {
            return;
        }
        let mut counts = counts.lock().unwrap();
        counts.add(bytes);
        let place = counts.round_trips + 1;
        drop(counts);
        *in_flight.lock().unwrap() = Some(place);
        thread::sleep(delay);
    };
    let on_response = |_: &[u8]| {
        let Some(place) = in_flight.lock().unwrap().take() else { return };
        let mut counts = counts.lock().unwrap();
        counts.round_trips = counts.round_trips.max(place);
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            _ = copy(server, client, rate, on_response);
            _ = client.shutdown(Shutdown::Both);
        });
        _ = copy(client, server, rate, on_request);
        _ = server.shutdown(Shutdown::Both);
    });
}

/// Copies all bytes, and calls `before` with each part.
fn copy(
    mut from: &TcpStream,
    mut to: &TcpStream,
    rate: Option<u64>,
    before: impl Fn(&[u8]),
) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (mut buffer, mut due) = (vec![0; 256 << 10], Instant::now());
    while let size @ 1.. = from.read(&mut buffer)? {
        before(&buffer[..size]);
        if let Some(rate) = rate {
            // A sleep that has lasted too long shortens the next one.
            due = due.max(Instant::now() - MAX_BURST) + Duration::from_secs_f64(size as f64 / rate as f64);
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        to.write_all(&buffer[..size])?;
    }
    Ok(())
}
