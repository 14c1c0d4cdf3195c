//! Creates a group, joins one, and starts its members.

use std::{
    collections::BTreeMap,
    fs::DirBuilder,
    net::SocketAddr,
    os::unix::fs::DirBuilderExt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_fs::Fs;
use leasehold_remote::{
    AccessToken, StoreServer,
    protocol::{check_encryption, to_error},
};
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{net::TcpListener, runtime::Handle, task::JoinSet};

use crate::{
    Node, NodeBuilder, ReadConsistency,
    adapter::GroupStore,
    builder::{MAX_VALUE_BYTES, Tls},
    engine::{Log, Machine, Network, Raft, SharedReplica, SnapshotFiles},
    group::Group,
    messages::{Member, StatusRequest},
    node::Consensus,
    peers::{self, Peers},
    read_barrier::ReadBarrier,
};

/// The longest time that a new member waits for a peer.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time in which a peer shows that it has a group.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// With shorter ones, the messages between idle members would need much of a processor.
const MIN_HEARTBEAT: Duration = Duration::from_millis(10);

/// The numbers of a member. They are random, and belong to its directory.
///
/// A member that has lost its log must not return under the same number: it could vote again in an
/// election in which it has voted already.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Identity {
    member: u64,
    /// `None` until the group has accepted the member.
    group: Option<u64>,
    /// Whether the directory has a log.
    has_log: bool,
}

impl NodeBuilder {
    /// Creates a group whose only member is this one. Then [`start`](Self::start) it.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the directory belongs to a member already, or
    ///   if a peer responds, because it belongs to another group.
    /// - Other kinds if the directory cannot be written.
    pub async fn create_group(&self) -> Result<()> {
        self.check_settings()?;
        let state = self.open_state().await?;
        // A member that still waits for a group can create it.
        if read_identity(&state).await?.is_some_and(|identity| identity.group.is_some()) {
            let message = format!(
                "{:?} belongs to a member already; start it, or use another directory",
                self.directory
            );
            return Err(Error::invalid_input(message));
        }
        self.check_peers_have_no_group().await?;
        let random = &self.environment.random;
        let identity = Identity { member: random.next_u64(), group: Some(random.next_u64()), has_log: true };
        let peers = self.peers(0)?;
        let parts = self.open_raft(&state, identity.member, &peers).await?;
        let address = self.address.clone().unwrap_or_else(|| self.listen.clone());
        let members = BTreeMap::from([(identity.member, self.member(address))]);
        parts.raft.initialize(members).await.map_err(|error| {
            let message = format!("the group cannot be created: {error}; use an empty directory");
            Error::invalid_input(message)
        })?;
        _ = parts.raft.shutdown().await;
        // Until the identity exists, the group has not been used.
        write_identity(&state, identity).await
    }

    /// Starts the member. If its directory is new, it first joins the group of its peers.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if a setting is invalid, if a new member has no
    ///   peers, or if the group has a member with this name.
    /// - [`Unavailable`](ErrorKind::Unavailable) if no peer accepts the new member within a minute,
    ///   or if the address cannot be used.
    pub async fn start(self) -> Result<Node> {
        self.check_settings()?;
        let listener = TcpListener::bind(&self.listen).await.map_err(|error| {
            let message = format!("cannot listen on {}: {error}; use another address", self.listen);
            Error::new(ErrorKind::Unavailable, message).with_source(error)
        })?;
        if let Ok(address) = listener.local_addr() {
            check_encryption(address, self.tls.is_some())?;
        }
        let address = match &self.address {
            Some(address) => address.clone(),
            None => listener.local_addr().map_or_else(|_| self.listen.clone(), |address| address.to_string()),
        };
        let member = self.member(address);
        let state = self.open_state().await?;
        let identity = self.join(&state, &member).await?;
        let (id, group) = (identity.member, identity.group.expect("the member has joined its group"));
        let peers = self.peers(group)?;
        let Parts { raft, replica, log, snapshots } = self.open_raft(&state, id, &peers).await?;
        if !identity.has_log {
            write_identity(&state, Identity { has_log: true, ..identity }).await?;
        }
        let group = Arc::new(Group {
            id: group,
            member: id,
            name: self.name.clone(),
            raft,
            replica,
            log: Arc::new(log),
            snapshots,
            peers,
            max_value_bytes: self.max_value_bytes,
            max_state_bytes: self.max_state_bytes,
            retry_time: self.retry_time,
            environment: self.environment.clone(),
            session: Mutex::default(),
            reads: ReadBarrier::default(),
            change: tokio::sync::Mutex::default(),
            has_leader_contact: false.into(),
            stop_reason: OnceLock::new(),
        });
        let store = GroupStore::new(group.clone(), ReadConsistency::Latest);
        let server = StoreServer::new(Store::new(store.clone()))
            .zone(self.zone)
            .max_connections(self.max_connections)
            .replicated(Arc::new(store));
        let server = match (self.tls, self.token) {
            (Some(Tls { certificate, key, ca }), None) => server.certificate(certificate, key).client_ca(ca),
            (Some(Tls { certificate, key, ca }), Some(token)) => {
                server.certificate(certificate, key).client_ca(ca).token(AccessToken::new(token))
            }
            (None, Some(token)) => server.token(AccessToken::new(token)),
            (None, None) => server.anonymous(),
        };
        let server = server.serve(listener)?;
        let url = format!("leasehold://{}", member.address);
        let mut tasks = JoinSet::new();
        tasks.spawn(group.clone().update_members(member));
        tasks.spawn(group.clone().stop_after_removal());
        tasks.spawn(group.clone().stop_after_divergence());
        let consensus = Consensus { raft: group.raft.clone(), runtime: Handle::current() };
        Ok(Node { group, url, server, _tasks: tasks, _consensus: consensus })
    }

    /// Checks the settings, and that the other members can connect to the address of this one.
    fn check_settings(&self) -> Result<()> {
        if self.name.is_empty() {
            return Err(Error::invalid_input("the member has no name; set one that no other member has"));
        }
        if self.max_value_bytes > MAX_VALUE_BYTES {
            let message =
                format!("values of a group have at most {MAX_VALUE_BYTES} bytes; set a smaller maximum");
            return Err(Error::invalid_input(message));
        }
        if self.heartbeat < MIN_HEARTBEAT {
            return Err(Error::invalid_input(format!("use a heartbeat of at least {MIN_HEARTBEAT:?}")));
        }
        let listen = self.listen.parse::<SocketAddr>();
        if self.address.is_some() || !listen.is_ok_and(|listen| listen.ip().is_unspecified()) {
            return Ok(());
        }
        let message = format!(
            "other members cannot connect to {}; set `address` to the one at which they reach this member",
            self.listen
        );
        Err(Error::invalid_input(message))
    }

    async fn open_state(&self) -> Result<Store> {
        // Other users of the machine must not read the values.
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                let message = format!("{:?} cannot be created: {error}; create its parent", self.directory);
                return Err(Error::invalid_input(message));
            }
            _ => {}
        }
        Ok(Store::new(Fs::open(self.directory.join("state")).create(true).await?))
    }

    /// Returns the ids of the member and of its group. A new member first joins it.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the directory has lost a part. The
    /// member could then contradict its earlier votes.
    async fn join(&self, state: &Store, member: &Member) -> Result<Identity> {
        let identity = read_identity(state).await?;
        let log_exists = self.directory.join("log").exists();
        if identity.map_or(log_exists, |identity| identity.has_log && !log_exists) {
            let message = format!(
                "{:?} is incomplete; remove the member from its group, delete the directory, and start it again",
                self.directory
            );
            return Err(Error::invalid_input(message));
        }
        let identity = match identity {
            Some(identity) if identity.group.is_some() => return Ok(identity),
            Some(identity) => identity,
            None if self.peers.is_empty() => {
                let message = "the member is new; create a group with `leasehold node init`, or set the addresses of its peers";
                return Err(Error::invalid_input(message));
            }
            None => {
                let identity =
                    Identity { member: self.environment.random.next_u64(), group: None, has_log: false };
                write_identity(state, identity).await?;
                identity
            }
        };
        let group = self.ask_peers(identity.member, member).await?;
        let identity = Identity { group: Some(group), ..identity };
        write_identity(state, identity).await?;
        Ok(identity)
    }

    /// Checks that no peer belongs to a group already. Clients would otherwise use two groups as
    /// one store.
    async fn check_peers_have_no_group(&self) -> Result<()> {
        for peer in &self.peers {
            let calls = peers::connect(peer, &self.credentials()?)?;
            // The peer responds itself, also if its group has no leader.
            let status = calls.unary(StatusRequest { is_forwarded: true });
            let Ok(status) = tokio::time::timeout(PEER_TIMEOUT, status).await else { continue };
            match status.map_err(to_error) {
                Err(error) if error.kind() == ErrorKind::Unavailable => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    let advice = "start this member to join it, or remove that peer";
                    return Err(Error::invalid_input(format!("{peer} belongs to a group already; {advice}")));
                }
            }
        }
        Ok(())
    }

    async fn ask_peers(&self, id: u64, member: &Member) -> Result<u64> {
        let request = Group::join_request(id, member.clone());
        let deadline = self.environment.clock.monotonic() + JOIN_TIMEOUT;
        loop {
            let mut last_error = None;
            for peer in &self.peers {
                let calls = peers::connect(peer, &self.credentials()?)?;
                match calls.unary(request.clone()).await {
                    Ok(response) => return Ok(response.group),
                    Err(status) => {
                        let error = to_error(status);
                        if error.kind() == ErrorKind::InvalidInput {
                            return Err(error);
                        }
                        last_error = Some(error);
                    }
                }
            }
            if self.environment.clock.monotonic() >= deadline {
                return Err(last_error.expect("there is a peer"));
            }
            self.environment.clock.sleep(Duration::from_millis(500)).await;
        }
    }

    async fn open_raft(&self, state: &Store, id: u64, peers: &Peers) -> Result<Parts> {
        let failed = |error: std::io::Error| {
            let message = format!("the log of the member cannot be opened: {error}");
            Error::new(ErrorKind::Unexpected, message).with_source(error)
        };
        let directory = self.directory.join("log");
        let open = move || {
            DirBuilder::new().mode(0o700).recursive(true).create(&directory)?;
            Log::open(&directory)
        };
        let log = tokio::task::spawn_blocking(open).await.map_err(std::io::Error::other);
        let log = log.and_then(|log| log).map_err(failed)?;
        let snapshots = SnapshotFiles::open(state.namespace("snapshots")?).await?;
        let replica = Arc::new(SharedReplica::default());
        let machine = Machine::new(replica.clone(), snapshots.clone());
        let config = Arc::new(self.raft_config());
        let raft = Raft::new(id, config, Network(peers.clone()), log.clone(), machine).await;
        let raft = raft.map_err(|error| failed(std::io::Error::other(error.to_string())))?;
        Ok(Parts { raft, replica, log, snapshots })
    }

    fn peers(&self, group: u64) -> Result<Peers> {
        let credentials = self.credentials()?;
        Ok(Peers::new(group, move |address| peers::connect(address, &credentials)))
    }

    pub(crate) fn raft_config(&self) -> Config {
        let heartbeat = u64::try_from(self.heartbeat.as_millis()).unwrap_or(u64::MAX).max(1);
        Config {
            cluster_name: self.name.clone(),
            heartbeat_interval: heartbeat,
            election_timeout_min: 4 * heartbeat,
            election_timeout_max: 6 * heartbeat,
            install_snapshot_timeout: 60_000,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_interval),
            max_in_snapshot_log_to_keep: self.snapshot_interval / 5,
            // A member that was cut off does not disturb the others when it returns.
            enable_pre_vote: Some(true),
            // After a power failure, a leader can lack entries that the others have stored already.
            // Without a new election, it would give their numbers to other entries.
            enable_leader_restore: Some(false),
            // A member can return with a part of its log, for example after its disk was restored.
            // It could then help to elect a leader without the other entries, so it must receive
            // them again at once. Without this setting, it never does.
            allow_log_reversion: Some(true),
            ..Config::default()
        }
    }
}

/// The parts of a member that exist without a server.
struct Parts {
    raft: Raft,
    replica: Arc<SharedReplica>,
    log: Log,
    snapshots: SnapshotFiles,
}

async fn read_identity(state: &Store) -> Result<Option<Identity>> {
    match state.get("identity").await? {
        Some(identity) => identity.json().await.map(Some),
        None => Ok(None),
    }
}

async fn write_identity(state: &Store, identity: Identity) -> Result<()> {
    let json = serde_json::to_vec(&identity).expect("two numbers are valid JSON");
    state.put("identity", json).await.map(drop)
}
