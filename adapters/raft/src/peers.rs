//! [`Peers`]: the connections to the other members.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_grpc::{Calls, Certificates, RenewingChannel};
use leasehold_remote::DEFAULT_PORT;
use parking_lot::{Mutex, RwLock};
use tokio::{runtime::Handle, sync::Notify, time::Instant};
use tonic::metadata::{Ascii, MetadataValue};
use tower::ServiceExt;

use crate::{format::MemberFormats, messages::Member, transfers::Transfers};

/// The metadata with the id of the cluster. A member rejects calls for another cluster.
pub(crate) const GROUP: &str = "leasehold-group";
/// The metadata with the id of the member that must receive a call.
pub(crate) const RECEIVER: &str = "leasehold-receiver";
/// The size of the largest message. A log entry is much smaller.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The time limit for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time after which a connection without a response is tested, and how long the test can take.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which an announced address replaces the one in the log. A member repeats its
/// announcement until the log has the address.
const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(10);

/// What a member shows to the others.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    pub(crate) certificates: Certificates,
    pub(crate) uses_tls: bool,
    pub(crate) token: Option<http::HeaderValue>,
}

/// The current credentials of a member. All its connections share them.
pub(crate) type SharedCredentials = Arc<RwLock<Credentials>>;

/// Returns the connection to an address.
type Connect = dyn Fn(&str) -> Result<Calls> + Send + Sync;

/// The connections to the other members. Clones share them.
#[derive(Clone)]
pub(crate) struct Peers(Arc<Inner>);

struct Inner {
    group: u64,
    connect: Box<Connect>,
    /// The runtime of this member. The first call can come from another one, which may end earlier.
    runtime: Handle,
    /// The calls to each member, with the address for which they were created.
    calls: Mutex<HashMap<u64, (String, Calls)>>,
    /// The address that each member has announced last, and when.
    announced: Mutex<HashMap<u64, (String, Instant)>>,
    formats: MemberFormats,
    transfers: Transfers,
    cancellation: Notify,
}

impl Peers {
    /// Calls `connect` with the address of each member. Must be called in a Tokio runtime.
    pub(crate) fn new(group: u64, connect: impl Fn(&str) -> Result<Calls> + Send + Sync + 'static) -> Self {
        let (connect, runtime) = (Box::new(connect), Handle::current());
        Self(Arc::new(Inner {
            group,
            connect,
            runtime,
            calls: Mutex::default(),
            announced: Mutex::default(),
            formats: MemberFormats::default(),
            transfers: Transfers::default(),
            cancellation: Notify::new(),
        }))
    }

    /// Returns the formats that the members have reported.
    pub(crate) fn formats(&self) -> &MemberFormats {
        &self.0.formats
    }

    pub(crate) fn transfers(&self) -> &Transfers {
        &self.0.transfers
    }

    /// Returns the last connection to a member. Only if there was none, uses the address in
    /// `member`, which can be older.
    pub(crate) fn last_calls(&self, id: u64, member: &Member) -> Result<Calls> {
        if let Some((_, calls)) = self.0.calls.lock().get(&id) {
            return Ok(calls.clone());
        }
        self.calls(id, member)
    }

    /// Returns the connection to a member. It is established by the first call.
    pub(crate) fn calls(&self, id: u64, member: &Member) -> Result<Calls> {
        let announced = self.0.announced.lock();
        let announced = announced.get(&id).filter(|(_, time)| time.elapsed() < ANNOUNCEMENT_TIME);
        let address = announced.map_or(&member.address, |(address, _)| address);
        let mut calls = self.0.calls.lock();
        if let Some((known, calls)) = calls.get(&id)
            && known == address
        {
            return Ok(calls.clone());
        }
        // Metadata creates a new stream, which belongs to the current runtime.
        let _runtime = self.0.runtime.enter();
        let new = self.calls_to_any_member(address)?.with_metadata(RECEIVER, to_metadata(id));
        calls.insert(id, (address.clone(), new.clone()));
        Ok(new)
    }

    /// Returns a new connection to the member of this cluster that runs at an address.
    pub(crate) fn calls_to_any_member(&self, address: &str) -> Result<Calls> {
        let _runtime = self.0.runtime.enter();
        Ok(in_group((self.0.connect)(address)?, self.0.group))
    }

    /// Ends the calls that are sending log entries. The leader retries them.
    pub(crate) fn cancel_appends(&self) {
        self.0.cancellation.notify_waiters();
    }

    /// Waits for the next call of [`cancel_appends`](Self::cancel_appends).
    pub(crate) async fn appends_cancelled(&self) {
        self.0.cancellation.notified().await;
    }

    /// Prefers `address` to the one in the log for some time.
    pub(crate) fn set_announced(&self, id: u64, address: String) {
        self.0.announced.lock().insert(id, (address, Instant::now()));
    }
}

/// Returns a connection to an address over the network. It follows changes of `credentials`.
pub(crate) fn connect(address: &str, credentials: &SharedCredentials) -> Result<Calls> {
    let Credentials { certificates, uses_tls, .. } = credentials.read().clone();
    let address = address.to_owned();
    let connect = move |certificates: &Certificates| {
        let endpoint = certificates.endpoint(&address, DEFAULT_PORT, uses_tls)?;
        let endpoint =
            endpoint.http2_keep_alive_interval(KEEP_ALIVE_INTERVAL).keep_alive_timeout(KEEP_ALIVE_INTERVAL);
        Ok(leasehold_grpc::connect_lazy(&endpoint, CONNECT_TIMEOUT))
    };
    let (current, credentials) = (credentials.clone(), credentials.clone());
    let channel =
        RenewingChannel::new(certificates, connect, move |_| Some(current.read().certificates.clone()))?;
    let channel = channel.map_request(move |mut request: http::Request<tonic::body::Body>| {
        if let Some(token) = credentials.read().token.clone() {
            request.headers_mut().insert(http::header::AUTHORIZATION, token);
        }
        request
    });
    Ok(Calls::new(channel, MAX_MESSAGE_BYTES).with_shared_stream(KEEP_ALIVE_INTERVAL / 2))
}

/// Returns `calls` that only a member of the cluster `group` accepts.
pub(crate) fn in_group(calls: Calls, group: u64) -> Calls {
    calls.with_metadata(GROUP, to_metadata(group))
}

/// Checks that a call is meant for this member.
///
/// # Errors
/// Returns [`InvalidInput`](ErrorKind::InvalidInput) if another member or cluster now has the
/// address that the caller knows.
pub(crate) fn check_receiver(headers: &http::HeaderMap, group: u64, id: u64) -> Result<()> {
    for (name, expected, what) in [(GROUP, group, "cluster"), (RECEIVER, id, "member")] {
        if headers.get(name).is_some_and(|value| value.as_bytes() != to_text(expected).as_bytes()) {
            let message =
                format!("this address belongs to another {what}; check the addresses of the members");
            return Err(Error::new(ErrorKind::InvalidInput, message));
        }
    }
    Ok(())
}

fn to_text(id: u64) -> String {
    format!("{id:016x}")
}

fn to_metadata(id: u64) -> MetadataValue<Ascii> {
    to_text(id).parse().expect("hexadecimal digits are valid metadata")
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").finish_non_exhaustive()
    }
}
