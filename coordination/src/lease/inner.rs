//! The state that all clones of one [`Leases`](crate::Leases) share.

use std::{fmt, sync::Arc};

use leasehold_core::{Key, Store};
use tokio::sync::watch;

use super::{cache::RecordCache, driver::Driver, holder_process::HolderProcess, renewal::RenewalThread};
use crate::{Node, preflight::StoreCheck};

pub(crate) struct LeasesInner {
    pub(crate) store: Store,
    pub(super) check: StoreCheck,
    /// The key prefix of the records.
    pub(super) prefix: &'static str,
    pub(crate) node: Node,
    pub(super) process: Arc<HolderProcess>,
    pub(crate) cache: Arc<RecordCache>,
    pub(crate) renewal_thread: Arc<RenewalThread>,
    /// Has a receiver for each dropped request whose write is taken back in the background.
    pub(crate) withdrawals: watch::Sender<()>,
}

impl LeasesInner {
    pub(crate) fn driver(&self, key: &Key) -> Driver {
        Driver::new(self.store.clone(), key.clone())
    }
}

impl fmt::Debug for LeasesInner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as {}", self.store, self.node)
    }
}
