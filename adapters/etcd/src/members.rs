//! The connections to the members of a cluster, and their certificates.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use leasehold_core::{Error, Result};
use leasehold_grpc::{Certificates, Connection, Reconnecting};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tonic::transport::Channel;

/// The port of an address without one.
const DEFAULT_PORT: u16 = 2379;
/// The time limit for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which a silent connection is tested. By default, etcd closes a connection that is
/// tested more often than every 5 seconds.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The time without a response after which a cancelled call counts against its connection. It is
/// less than the third of a TTL of 5 seconds for which a renewal waits.
const MAX_SILENCE: Duration = Duration::from_secs(1);

/// A certificate or a private key.
#[derive(Clone)]
pub(crate) enum Pem {
    Text(Vec<u8>),
    File(PathBuf),
}

impl Pem {
    /// Returns the text without byte order marks. A bundle has one for each of its files.
    fn read(&self) -> Result<Vec<u8>> {
        let text = match self {
            Self::Text(text) => text.clone(),
            Self::File(path) => fs::read(path).map_err(|error| {
                let message = format!("the file {path:?} cannot be read ({error}); check the path");
                Error::invalid_input(message).with_source(error)
            })?,
        };
        Ok(String::from_utf8_lossy(&text).replace('\u{feff}', "").into())
    }
}

/// The addresses of the members, and how to connect to them.
#[derive(Clone, Default)]
pub(crate) struct MemberSettings {
    pub(crate) addresses: Vec<String>,
    pub(crate) tls: bool,
    pub(crate) ca: Option<Pem>,
    /// The certificate of this client, and its private key.
    pub(crate) identity: Option<(Pem, Pem)>,
}

/// The content of the certificates at one time.
#[derive(PartialEq)]
struct Loaded {
    ca: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl MemberSettings {
    fn load(&self) -> Result<Loaded> {
        let identity = match &self.identity {
            Some((certificate, key)) => Some((certificate.read()?, key.read()?)),
            None => None,
        };
        Ok(Loaded { ca: self.ca.as_ref().map(Pem::read).transpose()?, identity })
    }

    /// Returns one channel for each member. Its first request connects.
    fn channels(&self, loaded: &Loaded, timeout: Duration) -> Result<Vec<Reconnecting<Channel>>> {
        let mut certificates = Certificates::default();
        if let Some(ca) = &loaded.ca {
            certificates.set_ca(ca);
        }
        if let Some((certificate, key)) = &loaded.identity {
            certificates.set_client(certificate, key);
        }
        let connect = |address: &String| {
            let endpoint = certificates.endpoint(address, DEFAULT_PORT, self.tls)?;
            let endpoint =
                endpoint.http2_keep_alive_interval(KEEP_ALIVE_INTERVAL).keep_alive_timeout(timeout);
            let connect = move || Ok(leasehold_grpc::connect_lazy(&endpoint, CONNECT_TIMEOUT));
            // A request that reaches a short timeout must count, too.
            Reconnecting::new(MAX_SILENCE.min(timeout / 2), connect)
        };
        self.addresses.iter().map(connect).collect()
    }
}

/// The connection to a member.
pub(crate) type Member = Arc<Connection<Channel>>;

/// The members of a cluster, of which one receives the requests.
pub(crate) struct Members {
    settings: MemberSettings,
    timeout: Duration,
    /// The runtime of the connections. A call can come from another one, which may end earlier.
    runtime: Handle,
    state: Mutex<State>,
}

struct State {
    loaded: Loaded,
    channels: Vec<Reconnecting<Channel>>,
    /// The member that has received the last requests, with its index.
    chosen: (usize, Member),
    has_failed: bool,
}

impl Members {
    /// `settings` must have an address. `timeout` limits the test of a silent connection.
    pub(crate) fn new(settings: MemberSettings, timeout: Duration) -> Result<Self> {
        let loaded = settings.load()?;
        let channels = settings.channels(&loaded, timeout)?;
        let state = State { loaded, chosen: (0, channels[0].current()), channels, has_failed: false };
        Ok(Self { settings, timeout, runtime: Handle::current(), state: Mutex::new(state) })
    }

    pub(crate) fn count(&self) -> usize {
        self.settings.addresses.len()
    }

    /// Returns the member that receives the requests, or `None` if one has to be chosen.
    pub(crate) fn current(&self) -> Option<Member> {
        let State { channels, chosen: (_, member), has_failed, .. } = &mut *self.state.lock();
        if let [only] = channels.as_slice() {
            *member = only.current();
        } else if *has_failed || member.is_silent() {
            return None;
        }
        Some(member.clone())
    }

    /// Returns the index of the member that was chosen last.
    pub(crate) fn last_chosen(&self) -> usize {
        self.state.lock().chosen.0
    }

    pub(crate) fn get(&self, index: usize) -> Member {
        self.state.lock().channels[index].current()
    }

    /// Lets a member receive the next requests.
    pub(crate) fn choose(&self, index: usize, member: Member) {
        let mut state = self.state.lock();
        (state.chosen, state.has_failed) = ((index, member), false);
    }

    /// Reports that a request has failed. Connects again if a certificate has been replaced.
    pub(crate) fn report_failure(&self, member: &Member) {
        let loaded = self.settings.load();
        let mut state = self.state.lock();
        // Another request may have changed the member already.
        state.has_failed |= Arc::ptr_eq(&state.chosen.1, member);
        let _runtime = self.runtime.enter();
        // While the files are being replaced, they can be missing or not match each other.
        if let Ok(loaded) = loaded
            && loaded != state.loaded
            && let Ok(channels) = self.settings.channels(&loaded, self.timeout)
        {
            (state.loaded, state.channels) = (loaded, channels);
        }
    }
}
