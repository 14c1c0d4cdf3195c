//! [`NodeBuilder`]: the settings of a member.

use std::{fmt, path::PathBuf, time::Duration};

use leasehold_core::{Environment, Result};
use leasehold_remote::AccessToken;

use crate::{Node, NodeClient, messages::Member, peers};

/// The largest size of a value that can be set. A log entry with it must fit into a message.
pub(crate) const MAX_VALUE_BYTES: u64 = 32 << 20;

/// The settings of a [`Node`].
#[derive(Clone)]
pub struct NodeBuilder {
    pub(crate) name: String,
    pub(crate) directory: PathBuf,
    pub(crate) listen: String,
    pub(crate) address: Option<String>,
    pub(crate) peers: Vec<String>,
    pub(crate) is_learner: bool,
    pub(crate) zone: String,
    pub(crate) max_connections: usize,
    pub(crate) tls: Option<Tls>,
    pub(crate) token: Option<String>,
    pub(crate) accepted_tokens: Vec<AccessToken>,
    pub(crate) is_anonymous: bool,
    pub(crate) max_value_bytes: u64,
    pub(crate) max_state_bytes: u64,
    pub(crate) heartbeat: Duration,
    pub(crate) snapshot_interval: u64,
    pub(crate) retry_time: Duration,
    pub(crate) environment: Environment,
}

#[derive(Clone)]
pub(crate) struct Tls {
    pub(crate) certificate: Vec<u8>,
    pub(crate) key: Vec<u8>,
    pub(crate) ca: Vec<u8>,
}

impl Node {
    /// Returns a builder for the member `name`, which stores everything in `directory`.
    ///
    /// Call [`create_group`](NodeBuilder::create_group) once on one host. Other members need its
    /// address as a [peer](NodeBuilder::peer). Each member needs a [token](NodeBuilder::token) or
    /// [certificates](NodeBuilder::tls).
    pub fn builder(name: impl Into<String>, directory: impl Into<PathBuf>) -> NodeBuilder {
        NodeBuilder {
            name: name.into(),
            directory: directory.into(),
            listen: format!("127.0.0.1:{}", leasehold_remote::DEFAULT_PORT),
            address: None,
            peers: Vec::new(),
            is_learner: false,
            zone: String::new(),
            max_connections: 1_024,
            tls: None,
            token: None,
            accepted_tokens: Vec::new(),
            is_anonymous: false,
            max_value_bytes: 1 << 20,
            max_state_bytes: 2 << 30,
            heartbeat: Duration::from_millis(250),
            snapshot_interval: 50_000,
            retry_time: Duration::from_secs(10),
            environment: Environment::default(),
        }
    }
}

impl NodeBuilder {
    /// Sets the address on which the member listens. The default is `127.0.0.1:7400`.
    ///
    /// Other hosts can connect only with [`tls`](Self::tls).
    #[must_use]
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = address.into();
        self
    }

    /// Sets the address at which other members reach this one, if it is not the one on which it
    /// listens.
    #[must_use]
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Adds the address of a member of the cluster. A new member asks its peers to accept it. A
    /// member with a new address reports it to them.
    #[must_use]
    pub fn peer(mut self, address: impl Into<String>) -> Self {
        self.peers.push(address.into());
        self
    }

    /// Makes the member a learner: it has all values but no vote, so writes do not wait for it.
    #[doc(alias = "learner")]
    #[must_use]
    pub fn observer(mut self) -> Self {
        self.is_learner = true;
        self
    }

    /// Sets the zone of the member. Clients in the same zone prefer it.
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = zone.into();
        self
    }

    /// Sets the maximum number of connections of clients and other members. The default is 1,024.
    ///
    /// Each needs a file descriptor. Without a free one, the other members cannot reach this one.
    #[must_use]
    pub fn max_connections(mut self, connections: usize) -> Self {
        self.max_connections = connections;
        self
    }

    /// Sets the certificate of the member, its private key, and the certificate authority (CA) that
    /// has signed the certificates of all members and clients, as PEM text.
    ///
    /// A certificate has the rights of its [`Role`](leasehold_remote::Role).
    #[must_use]
    pub fn tls(
        mut self,
        certificate: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
        ca: impl Into<Vec<u8>>,
    ) -> Self {
        self.tls = Some(Tls { certificate: certificate.into(), key: key.into(), ca: ca.into() });
        self
    }

    /// Sets an access token with all rights. The member requires it, and sends it to the others.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Also accepts callers with this access token. Call it again to accept several.
    ///
    /// Without [`token`](Self::token), the member sends the first one that has the rights of a
    /// member.
    #[must_use]
    pub fn accept_token(mut self, token: AccessToken) -> Self {
        self.accepted_tokens.push(token);
        self
    }

    /// Lets a member without tokens and certificates accept every caller that can connect. Use this
    /// only in tests.
    #[must_use]
    pub fn anonymous(mut self) -> Self {
        self.is_anonymous = true;
        self
    }

    /// Sets the size of the largest value, in bytes. The default is 1 MiB, the maximum 32 MiB.
    #[must_use]
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.max_value_bytes = bytes;
        self
    }

    /// Sets the size of all keys and values together, in bytes. The default is 2 GiB. All of them
    /// are in memory.
    ///
    /// Each key counts with 64 more bytes. Writes that replace values can use an eighth more.
    /// Locks, elections and ids have their own reserve, so that a full cluster still grants locks.
    #[must_use]
    pub fn max_state_bytes(mut self, bytes: u64) -> Self {
        self.max_state_bytes = bytes;
        self
    }

    /// Sets the time between two messages of an idle leader. The default is 250 ms, the
    /// minimum 10 ms.
    ///
    /// If a leader fails, the others choose a new one after 5 to 6 times this time, or up to 12
    /// times if it is shorter than the default. All members must have the same.
    #[must_use]
    pub fn heartbeat(mut self, interval: Duration) -> Self {
        self.heartbeat = interval;
        self
    }

    /// Sets the number of log entries after which the member saves a snapshot of all values. The
    /// default is 50,000. A fifth of them remain in the log for members that were away.
    /// More remain while a member receives a snapshot and catches up.
    ///
    /// The member also saves one when its log is larger than 32 MiB and than the last snapshot.
    #[must_use]
    pub fn snapshot_interval(mut self, entries: u64) -> Self {
        self.snapshot_interval = entries.max(1);
        self
    }

    /// Sets how long a call waits for a majority. The default is 10 seconds.
    #[must_use]
    pub fn retry_time(mut self, time: Duration) -> Self {
        self.retry_time = time;
        self
    }

    /// Sets the clock and the random number generator, for tests.
    #[must_use]
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Returns a connection to the running member with these settings.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if its address or a
    /// certificate is invalid.
    pub fn client(&self) -> Result<NodeClient> {
        // A member that listens on all addresses is reached on this host.
        let listen = || self.listen.replace("0.0.0.0:", "127.0.0.1:").replace("[::]:", "[::1]:");
        let address = self.address.clone().unwrap_or_else(listen);
        peers::connect(&address, &self.credentials()?).map(NodeClient)
    }

    pub(crate) fn member(&self, address: String) -> Member {
        Member { name: self.name.clone(), address, is_observer: self.is_learner }
    }
}

impl fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeBuilder({} in {:?})", self.name, self.directory)
    }
}
