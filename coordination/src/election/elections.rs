//! The entry point: the elections of one store, for one node.

use std::{fmt, time::Duration};

use futures_util::StreamExt;
use leasehold_core::{BoxStream, Bytes, Entry, Result, Store};

use super::{
    campaign::Campaign,
    keys::{LEADER, PREFIX, lease_name, proclamation_key},
};
use crate::{
    FencedStore, LeaseState, LeaseView, Leases, Node, Token, Ttl, Wait, call::listed,
    locks::session::view_of_lease, watch::DeadlineWaiter,
};

/// The elections of a store, for one node. Clones share one connection.
///
/// Each election has at most one leader at a time. It is a [`Lease`](crate::Lease) under
/// `_cluster/elections/<name>/`, and its fencing token is the term, which increases with each
/// leader.
///
/// A leader that was replaced may not know it yet. Write all data through
/// [`Leadership::fenced`](crate::Leadership::fenced), which rejects its late writes.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::{Elections, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let elections = Elections::connect(store.clone(), Node::new("node-1")?).await?;
/// let leadership = elections.campaign("scheduler").await?; // waits while another node leads
/// leadership.proclaim("http://10.0.0.7:8080").await?;
///
/// let leader = elections.observe("scheduler").await?.expect("node-1 leads");
/// assert_eq!((leader.node.name(), leader.term), ("node-1", leadership.term()));
/// leadership.resign().await
/// # }
/// ```
#[derive(Clone)]
pub struct Elections {
    leases: Leases,
}

impl Elections {
    /// Connects `node` to the elections in `store`.
    ///
    /// The store is checked first, as by [`Leases::connect`]. Cost and errors are the same.
    ///
    /// # Errors
    /// As for [`Leases::connect`].
    pub async fn connect(store: Store, node: Node) -> Result<Self> {
        Ok(Self { leases: Leases::connect_under(store, node, PREFIX).await? })
    }

    /// Returns the elections in the store of `leases`, for the same node and renewal thread.
    pub(crate) fn beside(leases: &Leases) -> Self {
        Self { leases: leases.under(PREFIX) }
    }

    /// Returns the node that campaigns.
    pub fn node(&self) -> &Node {
        self.leases.node()
    }

    /// Campaigns to become the leader; see [`Campaign`].
    ///
    /// `name` has up to 100 bytes, contains no `/` and does not begin with a dot.
    pub fn campaign(&self, name: impl AsRef<str>) -> Campaign {
        let name = name.as_ref().to_owned();
        let acquire = lease_name(&name).map(|lease| self.leases.acquire(lease));
        Campaign::new(self.leases.store().clone(), name, acquire)
    }

    /// Waits until the cancelled campaigns are withdrawn. Call it before the process exits.
    ///
    /// A campaign can win while it is dropped, and then resigns in the background. If the process
    /// exits first, the other nodes wait for the time to live. This does not end a
    /// [`Leadership`](crate::Leadership), and returns at once unless a write was in flight.
    pub async fn close(self) {
        self.leases.withdrawn().await;
    }

    /// Returns the monotonic time at which the leader of the last lost campaign expires, unless it
    /// renews its lease.
    pub(crate) fn expires_at(&self, name: &str) -> Option<Duration> {
        Some(self.leases.last_observed(&lease_name(name).ok()?)?.expires_at())
    }

    /// Lists the names of all elections that ever had a leader, in byte order.
    ///
    /// # Errors
    /// Any error of the store.
    ///
    /// # Cost
    /// One list.
    pub fn names(&self) -> BoxStream<'static, Result<String>> {
        let entries = listed(self.leases.store(), &format!("{PREFIX}/"));
        let name = |entry: Entry| {
            let path = entry.key.as_str().strip_prefix(PREFIX)?.strip_prefix('/')?;
            let (name, record) = path.split_once('/')?;
            (record == LEADER).then(|| name.to_owned())
        };
        entries.filter_map(move |entry| std::future::ready(entry.map(name).transpose())).boxed()
    }

    /// Reads the current leader. Returns `None` if the election never had one.
    ///
    /// A leader that has crashed is still returned until another node replaces it.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid.
    /// - Any error of the store. Transient errors are not retried.
    ///
    /// # Cost
    /// Two reads.
    pub async fn observe(&self, name: impl AsRef<str> + Send) -> Result<Option<LeaderView>> {
        let name = name.as_ref();
        let Some(view) = self.leases.observe(lease_name(name)?).await? else { return Ok(None) };
        let LeaseView { token: term, holder: node, state, ttl, .. } = view;
        let store = self.leases.store();
        let stored = FencedStore::read_unfenced(store, proclamation_key(name)?).await?;
        // The value may still be the one of an earlier leader.
        let proclaimed = stored.filter(|record| record.token == term).and_then(|record| record.value);
        Ok(Some(LeaderView { name: name.to_owned(), term, node, state, ttl, proclaimed }))
    }

    /// Reads the current leader. Returns `None` if there is none, or if it seems to have crashed.
    ///
    /// A leader seems to have crashed if its process has ended, or has not renewed the leadership
    /// in time. Use the result to display the election, not to decide: only a campaign is certain.
    ///
    /// # Errors
    /// As for [`observe`](Elections::observe).
    ///
    /// # Cost
    /// Three reads.
    pub async fn observe_alive(&self, name: impl AsRef<str> + Send) -> Result<Option<LeaderView>> {
        let name = name.as_ref();
        // In the other order, the renewals of a successor would count for a crashed leader.
        let renewals = view_of_lease(&self.leases, &lease_name(name)?).await?;
        if renewals.is_none_or(|renewals| renewals.seems_expired()) {
            return Ok(None);
        }
        Ok(self.observe(name).await?.filter(LeaderView::is_led))
    }

    /// Waits until the election differs from `known`, and returns the new state.
    ///
    /// A difference is another leader, term, state or proclaimed value. The method returns
    /// immediately if there is one already, and `None` if there is none within the time limit. It
    /// may skip intermediate states, but never the last one.
    ///
    /// # Errors
    /// As for [`observe`](Elections::observe), but transient errors are retried until the limit.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time. Each call starts with two reads, so
    /// a deadline must be longer than these.
    ///
    /// # Cost
    /// Two reads each second while waiting. If the store reports
    /// [changes](leasehold_core::Capability::Watch), also two reads after each change.
    pub async fn changed(
        &self,
        name: impl AsRef<str> + Send,
        known: Option<&LeaderView>,
        wait: Wait,
    ) -> Result<Option<LeaderView>> {
        let name = name.as_ref();
        let store = self.leases.store();
        let mut waiter = DeadlineWaiter::of_prefix(store, &format!("{PREFIX}/{name}/"), wait)?;
        loop {
            if let Some(view) = waiter.retry(|| self.observe(name)).await?
                && known != Some(&view)
            {
                return Ok(Some(view));
            }
            if !waiter.pause(Ttl::default().poll()).await {
                return Ok(None);
            }
        }
    }
}

impl fmt::Debug for Elections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Elections({} as {})", self.leases.store(), self.node())
    }
}

/// The state of an election at the time of one read, returned by [`Elections::observe`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaderView {
    /// The name of the election.
    pub name: String,
    /// The term of the last leader.
    pub term: Token,
    /// The last leader.
    pub node: Node,
    /// The state of the leadership. It stays `Held` after a crash of the leader, until another node
    /// replaces it.
    pub state: LeaseState,
    /// The time that the leadership lasts without a renewal.
    pub ttl: Ttl,
    /// The value that the leader has proclaimed, if any.
    pub proclaimed: Option<Bytes>,
}

impl LeaderView {
    /// Returns whether the election had a leader at the time of the read.
    pub fn is_led(&self) -> bool {
        self.state == LeaseState::Held
    }
}
