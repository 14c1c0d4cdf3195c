//! Creates a cluster, joins one, and starts its members.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::try_join;
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_remote::{
    StoreServer,
    protocol::{check_encryption, to_error},
};
use parking_lot::Mutex;
use tokio::{
    net::{TcpSocket, lookup_host},
    runtime::Handle,
    sync::watch,
    task::JoinSet,
};

use crate::{
    Node, NodeBuilder, ReadConsistency,
    access::AccessRecord,
    adapter::GroupStore,
    admission::Admission,
    builder::MAX_VALUE_BYTES,
    compaction::LogLimit,
    directory::Files,
    engine::{Log, Machine, Network, Raft, SharedReplica, SnapshotFiles, vote_timeout},
    group::Group,
    identity::Identity,
    incarnations::{Incarnations, Refusal},
    log_end::LogEnd,
    messages::{ChangeResponse, Incarnation, Member, StatusRequest},
    node::Consensus,
    peers::{self, Peers, SharedCredentials},
    read_barrier::ReadBarrier,
    recovery::RecoveryRecord,
};

/// The longest time that a new member waits for a peer.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time in which a peer shows that it has a cluster.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// With shorter ones, the messages between idle members would need much of a processor.
const MIN_HEARTBEAT: Duration = Duration::from_millis(10);
/// The number of connections that can wait until the server accepts them.
const BACKLOG: u32 = 1_024;

impl NodeBuilder {
    /// Creates a cluster whose only member is this one. Then [`start`](Self::start) it.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the directory belongs to a member already, if
    ///   a peer responds, because it belongs to another cluster, or if the member has neither an
    ///   access token nor a certificate with a role.
    /// - Other kinds if the directory cannot be written.
    pub async fn create_group(&self) -> Result<()> {
        self.check_settings()?;
        self.check_credentials(true)?;
        let with_cure = |error| self.with_cure(error);
        let state = self.open_state().await.map_err(with_cure)?;
        // A member that still waits for a cluster can create it.
        if Identity::read(&state).await.map_err(with_cure)?.is_some_and(|identity| identity.group.is_some()) {
            let message = format!(
                "{:?} belongs to a member already; start it, or use another directory",
                self.directory
            );
            return Err(Error::invalid_input(message));
        }
        self.check_peers_have_no_group().await?;
        let random = &self.environment.random;
        let identity = Identity { member: random.next_u64(), group: Some(random.next_u64()), has_log: true };
        let peers = connect_peers(0, self.credentials()?);
        let parts = self.open_raft(&state, identity.member, false, &peers).await?;
        let address = self.address.clone().unwrap_or_else(|| self.listen.clone());
        let members = BTreeMap::from([(identity.member, self.member(address))]);
        parts.raft.create_group(members).await?;
        parts.raft.stop().await;
        parts.log_end.update().await?;
        if !self.lacks_credentials() {
            AccessRecord { needs_roles: true, is_open: false }.write(&state).await?;
        }
        // Until the identity exists, the cluster has not been used.
        identity.write(&state).await
    }

    /// Starts the member. If its directory is new, it first joins the cluster of its peers.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if a setting is invalid, if the member has no
    ///   credentials, if a new member has no peers, if the cluster has a member with this name, or
    ///   if a recovery was interrupted.
    /// - [`Unavailable`](ErrorKind::Unavailable) if no peer accepts the new member within a minute,
    ///   if the address cannot be used, or if another member reports that the directory is a clone.
    ///   Also if a member has ever reported that a recovery has replaced the cluster.
    /// - [`PermissionDenied`](ErrorKind::PermissionDenied) if all peers refuse its credentials.
    /// - [`Corrupt`](ErrorKind::Corrupt) if a file of the member is damaged or missing. The message
    ///   says how to replace the member.
    pub async fn start(self) -> Result<Node> {
        self.check_settings()?;
        let credentials = self.credentials()?;
        let cannot_listen = |error: io::Error| {
            let message = format!("cannot listen on {}: {error}; use another address", self.listen);
            Error::new(ErrorKind::Unavailable, message).with_source(error)
        };
        let socket = bind(&self.listen).await.map_err(cannot_listen)?;
        let address = socket.local_addr().map_err(cannot_listen)?;
        check_encryption(address, self.tls.is_some())?;
        self.check_credentials(false)?;
        let member = self.member(self.address.clone().unwrap_or_else(|| address.to_string()));
        let with_cure = |error| self.with_cure(error);
        let state = self.open_state().await.map_err(with_cure)?;
        let former_groups = self.former_groups(&state).await.map_err(with_cure)?;
        let identity = self.join(&state, &member).await.map_err(with_cure)?;
        let (id, group) = (identity.member, identity.group.expect("the member has joined its cluster"));
        let access = AccessRecord::read(&state).await.map_err(with_cure)?;
        // Members without an access token cannot reach one with TLS.
        let access = access.filter(|access| !access.is_open || self.tls.is_none());
        self.check_credentials(access.is_some_and(|access| access.needs_roles))?;
        let peers = connect_peers(group, credentials.clone());
        let parts = self.open_raft(&state, id, identity.has_log, &peers).await;
        let Parts { raft, replica, log, log_end, snapshots } = parts.map_err(with_cure)?;
        let consensus = Consensus { raft: raft.clone(), runtime: Handle::current() };
        let (run, position) = (self.environment.random.next_u64(), log.end());
        let own = Incarnation { member: id, id: run, first_position: position, position: 0 };
        let incarnations = Incarnations::open(&state, group, former_groups, own).await?;
        // This also adds the checksum to an identity of the first release.
        Identity { has_log: true, ..identity }.write(&state).await?;
        log.require_identity(self.directory.join("state/identity"))?;
        let group = Arc::new(Group {
            id: group,
            member: id,
            name: self.name.clone(),
            raft,
            replica,
            log: Arc::new(log),
            log_limit: LogLimit::new(self.snapshot_interval),
            admission: Admission::default(),
            access: watch::Sender::new(access.map(AccessRecord::to_access).unwrap_or_default()),
            state,
            snapshots,
            peers,
            incarnations,
            max_value_bytes: self.max_value_bytes,
            max_state_bytes: self.max_state_bytes,
            retry_time: self.retry_time,
            environment: self.environment.clone(),
            session: Mutex::default(),
            reads: ReadBarrier::default(),
            change: tokio::sync::Mutex::default(),
            has_leader_contact: false.into(),
            unreached: Default::default(),
            stop_reason: OnceLock::new(),
            rival: Mutex::default(),
        });
        try_join(group.check_start(&self.peers), group.find_rival(&self.peers)).await?;
        let mut tasks = JoinSet::new();
        let (has_only_token, mut with_token) = (self.tls.is_none() && !self.lacks_credentials(), Vec::new());
        if has_only_token && access.is_none_or(|it| it.is_open) {
            group.follow_access_of(&self.peers).await;
            if !group.settle_access(&mut with_token).await {
                tasks.spawn(group.clone().wait_for_tokens(with_token));
            }
        }
        group.raft.enable_elections();
        let server = self.server(&group).serve(socket.listen(BACKLOG).map_err(cannot_listen)?)?;
        let url = format!("leasehold://{}", member.address);
        tasks.spawn(group.clone().watch_for_rivals(self.peers.clone()));
        tasks.spawn(group.clone().announce_address(member.address.clone(), self.peers));
        tasks.spawn(group.clone().update_members(member));
        tasks.spawn(group.clone().compact_log());
        tasks.spawn(group.clone().replace_lost_snapshot());
        tasks.spawn(group.clone().record_ages());
        tasks.spawn(group.clone().stop_after_removal());
        tasks.spawn(group.clone().stop_after_divergence());
        tasks.spawn(log_end.clone().update_regularly(group.clone()));
        tasks.spawn(group.clone().greet_regularly(log_end.clone()));
        Ok(Node { group, url, server, credentials, log_end, _tasks: tasks, _consensus: consensus })
    }

    fn server(&self, group: &Arc<Group>) -> StoreServer {
        let store = GroupStore::new(group.clone(), ReadConsistency::Latest);
        let server = StoreServer::new(Store::new(store.clone()))
            .credentials(self.server_credentials())
            .zone(&self.zone)
            .max_connections(self.max_connections)
            .replicated(Arc::new(store));
        if self.lacks_credentials() { server.anonymous() } else { server }
    }

    /// Checks the settings, and that the other members can connect to the address of this one.
    pub(crate) fn check_settings(&self) -> Result<()> {
        if self.name.is_empty() {
            return Err(Error::invalid_input("the member has no name; set one that no other member has"));
        }
        if self.max_value_bytes > MAX_VALUE_BYTES {
            let message =
                format!("values of a cluster have at most {MAX_VALUE_BYTES} bytes; set a smaller maximum");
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

    /// Returns the ids of the clusters from which the directory was recovered.
    async fn former_groups(&self, state: &Store) -> Result<Vec<u64>> {
        let record = RecoveryRecord::read(state).await?;
        if record.is_incomplete {
            let fact = format!("the recovery of {:?} was interrupted", self.directory);
            return Err(Error::invalid_input(format!("{fact}; run `leasehold node recover` again")));
        }
        if record.is_replaced {
            return Err(Refusal::FormerGroup.explain(&self.name));
        }
        Ok(record.former_groups)
    }

    /// Returns the ids of the member and of its cluster. A new member first joins it.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the directory has lost a part. The
    /// member could then contradict its earlier votes.
    async fn join(&self, state: &Store, member: &Member) -> Result<Identity> {
        let identity = Identity::read(state).await?;
        let log_exists = self.directory.join("log").exists();
        if identity.map_or(log_exists, |identity| identity.has_log && !log_exists) {
            let message = format!("{:?} is incomplete; {}", self.directory, self.cure());
            return Err(Error::invalid_input(message));
        }
        let identity = match identity {
            Some(identity) if identity.group.is_some() => return Ok(identity),
            Some(identity) => identity,
            None if self.peers.is_empty() => {
                let message = "the member is new; create a cluster with `leasehold node init`, or set the addresses of its peers";
                return Err(Error::invalid_input(message));
            }
            None => {
                let identity =
                    Identity { member: self.environment.random.next_u64(), group: None, has_log: false };
                identity.write(state).await?;
                identity
            }
        };
        let ChangeResponse { group, needs_roles } = self.ask_peers(identity.member, member).await?;
        if needs_roles {
            AccessRecord { needs_roles, is_open: false }.write(state).await?;
        }
        let identity = Identity { group: Some(group), ..identity };
        identity.write(state).await?;
        Ok(identity)
    }

    /// Checks that no peer belongs to a cluster already. Clients would otherwise use two clusters
    /// as one store.
    async fn check_peers_have_no_group(&self) -> Result<()> {
        for peer in &self.peers {
            if self.has_group(peer).await? {
                let advice = "start this member to join it, or remove that peer";
                return Err(Error::invalid_input(format!("{peer} belongs to a cluster already; {advice}")));
            }
        }
        Ok(())
    }

    /// Returns whether a member of any cluster responds at an address.
    pub(crate) async fn has_group(&self, address: &str) -> Result<bool> {
        let calls = peers::connect(address, &self.credentials()?)?;
        // The member responds itself, also if its cluster has no leader.
        let status = calls.unary(StatusRequest { is_forwarded: true });
        let Ok(status) = tokio::time::timeout(PEER_TIMEOUT, status).await else { return Ok(false) };
        match status.map_err(to_error) {
            Err(error) if error.kind() == ErrorKind::Unavailable => Ok(false),
            status => status.map(|_| true),
        }
    }

    async fn ask_peers(&self, id: u64, member: &Member) -> Result<ChangeResponse> {
        let request = Group::join_request(id, member.clone());
        let deadline = self.environment.clock.monotonic() + JOIN_TIMEOUT;
        loop {
            let (mut last_error, mut all_refuse) = (None, true);
            for peer in &self.peers {
                let calls = peers::connect(peer, &self.credentials()?)?;
                match calls.unary(request.clone()).await {
                    Ok(response) => return Ok(response),
                    Err(status) => {
                        let error = to_error(status);
                        if error.kind() == ErrorKind::InvalidInput {
                            return Err(error);
                        }
                        all_refuse &= error.kind() == ErrorKind::PermissionDenied;
                        last_error = Some(error);
                    }
                }
            }
            if all_refuse || self.environment.clock.monotonic() >= deadline {
                return Err(last_error.expect("there is a peer"));
            }
            self.environment.clock.sleep(Duration::from_millis(500)).await;
        }
    }

    async fn open_raft(&self, state: &Store, id: u64, has_log: bool, peers: &Peers) -> Result<Parts> {
        let Files { log, snapshots } = self.open_files(state, has_log).await?;
        // With a slower disk, elections fail.
        let log = log.warn_after(vote_timeout(self))?;
        let log_end = Arc::new(LogEnd::new(state.clone(), log.clone()));
        log_end.update().await?;
        let replica = Arc::new(SharedReplica::default());
        let machine = Machine::new(replica.clone(), snapshots.clone());
        let raft = Raft::start(id, self, Network(peers.clone()), log.clone(), machine).await?;
        Ok(Parts { raft, replica, log, log_end, snapshots })
    }
}

/// Reserves an address. Until the socket listens, callers are refused and need not wait.
async fn bind(address: &str) -> io::Result<TcpSocket> {
    let mut result = Err(io::Error::other("the name has no address"));
    for address in lookup_host(address).await? {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        result = socket.and_then(|socket| {
            socket.set_reuseaddr(true)?;
            socket.bind(address).map(|()| socket)
        });
        if result.is_ok() {
            break;
        }
    }
    result
}

fn connect_peers(group: u64, credentials: SharedCredentials) -> Peers {
    Peers::new(group, move |address| peers::connect(address, &credentials))
}

/// The parts of a member that exist without a server.
struct Parts {
    raft: Raft,
    replica: Arc<SharedReplica>,
    log: Log,
    log_end: Arc<LogEnd>,
    snapshots: SnapshotFiles,
}
