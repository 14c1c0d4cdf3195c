//! The registration of this process in the store. The records of its leases contain its ID, so that
//! others can find out that the process has ended.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use leasehold_core::{Error, ProcessRegistration, Store};
use tokio::sync::OnceCell;

use crate::call::{CALL_WITHIN, read_with_timeout};

/// Registers this process when the first lease is requested.
#[derive(Debug, Default)]
pub(crate) struct HolderProcess(OnceCell<Arc<Registration>>);

#[derive(Debug)]
struct Registration {
    /// `None` after it was removed.
    entry: Option<ProcessRegistration>,
    /// The number of records that may name this process as their holder.
    records: AtomicUsize,
}

impl HolderProcess {
    /// Returns the ID of this process for one more record.
    ///
    /// Returns `None` if the store has no registry, or if the registration fails. Others must then
    /// wait for the time to live of the lease.
    pub(super) async fn id_for_record(&self, store: &Store) -> Option<RecordedProcess> {
        let registry = store.adapter().process_registry()?;
        let register = || async {
            let entry = registry.register().await?;
            Ok::<_, Error>(Arc::new(Registration { entry: Some(entry), records: AtomicUsize::new(0) }))
        };
        // The limit includes the wait for another request, whose runtime can be idle.
        let registration = Box::pin(self.0.get_or_try_init(register));
        let clock = &*store.environment().clock;
        let registration = read_with_timeout(clock, CALL_WITHIN, registration).await.ok()?.clone();
        registration.records.fetch_add(1, Ordering::Relaxed);
        Some(RecordedProcess(registration))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // Otherwise the registry must remember the process, because a record still names it.
        if *self.records.get_mut() == 0
            && let Some(entry) = self.entry.take()
        {
            entry.remove();
        }
    }
}

/// The ID of this process in one record. The process stays registered at least until it is dropped.
#[derive(Debug)]
pub(crate) struct RecordedProcess(Arc<Registration>);

impl RecordedProcess {
    pub(super) fn id(&self) -> String {
        self.0.entry.as_ref().map_or_else(String::new, |entry| entry.id().to_owned())
    }

    /// Must be called if the record certainly does not name this process as its holder any more.
    pub(super) fn was_removed(self) {
        self.0.records.fetch_sub(1, Ordering::Relaxed);
    }
}
