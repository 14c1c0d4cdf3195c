//! [`Log`]: the handle of a log. The operations on a whole log are in the modules below.

mod closed;
mod copies;
mod create;
mod cut;
mod delete;
mod delete_group;
mod generations;
mod maintain;
mod move_group;
mod resize;
mod scale;
mod status;

use std::{fmt, sync::Arc};

use futures_util::TryStreamExt;
use leasehold_coordination::{Leases, Node};
use leasehold_core::{Capability, Error, Result, Store};
use leasehold_formats::log::{LOGS, SETTINGS};
use tokio::sync::OnceCell;

pub use copies::{BlockStatus, BlockStoreStatus};
pub use create::CreateLog;
pub use cut::Cut;
pub(crate) use generations::StoredGenerations;
pub use scale::ScalingPlan;
pub use status::{GroupStatus, LogStatus, PartitionStatus};

use crate::{
    Opener, Position,
    blocks::Blocks,
    partition::Partition,
    read_ahead::ReadAhead,
    record,
    retry::retry,
    settings::{Generation, Settings, State, check_name},
};

/// An ordered list of messages in a store. Cloning is cheap.
///
/// A log is *shared* or *exclusive*, permanently. Any number of processes append to a shared log,
/// through [`writer`](Self::writer). Each partition of an exclusive log has one owner, which
/// appends faster, through [`take_over`](Self::take_over).
///
/// # Errors
/// All operations retry requests for 30 s after a transient error, and then return it. They fail
/// with [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the log was deleted or has a
/// newer format, and with [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if it is damaged.
#[derive(Clone)]
pub struct Log {
    store: Store,
    /// The start of all keys, up to the slash after the name.
    folder: Arc<str>,
    id: Arc<str>,
    is_exclusive: bool,
    /// `None` if the segments are in `store`.
    blocks: Option<Blocks>,
    /// Set when the store has passed the test of its conditional writes.
    checked: Arc<OnceCell<()>>,
    read_ahead: ReadAhead,
}

impl Log {
    /// Opens an existing log. This needs no permission to write.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the log does not exist.
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if the store is not
    ///   `Linearizable`.
    pub async fn open(store: &Store, name: &str) -> Result<Self> {
        Self::try_open(store, name).await?.ok_or_else(|| not_found(store, name))
    }

    /// Works like [`open`](Self::open), but returns `None` if the log was never created.
    pub async fn try_open(store: &Store, name: &str) -> Result<Option<Self>> {
        let Some((log, settings)) = Self::find(store, &folder(name)?).await? else { return Ok(None) };
        log.usable(Some(settings)).map(|_| Some(log))
    }

    /// Sets how the [block stores](crate::BlockStores) are opened, if the log has any.
    ///
    /// Without this, such a log refuses writes and reads of its segments.
    #[must_use]
    pub fn with_opener(mut self, opener: &Opener) -> Self {
        self.blocks = self.blocks.map(|blocks| Blocks { opener: opener.clone(), ..blocks });
        self
    }

    /// Returns the names of the logs in `store`, in ascending order.
    ///
    /// # Cost
    /// One list and one get for each log.
    pub async fn list(store: &Store) -> Result<Vec<String>> {
        let (mut names, mut after) = (Vec::new(), LOGS.to_owned());
        loop {
            let next = || async { store.list(LOGS).start_after(&after).stream().try_next().await };
            let Some(entry) = retry(store, next).await? else { break };
            let Some((name, _)) = entry.key[LOGS.len()..].split_once('/') else {
                after = entry.key.to_string();
                continue;
            };
            let settings = record::read::<Settings>(store, &format!("{LOGS}{name}/{SETTINGS}")).await?;
            names.extend(settings.filter(|it| it.state != State::Deleted).map(|_| name.to_owned()));
            after = format!("{LOGS}{name}/~").max(entry.key.to_string());
        }
        names.sort();
        Ok(names)
    }

    /// Returns the name of the log.
    pub fn name(&self) -> &str {
        self.folder.rsplit('/').nth(1).unwrap_or_default()
    }

    /// Returns `true` if each partition has one owner, and `false` if the log is shared.
    pub fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    pub(crate) fn new(store: &Store, folder: &str, settings: &Settings) -> Self {
        let (id, is_exclusive) = (Arc::<str>::from(settings.id.as_str()), settings.exclusive);
        let blocks = settings.blocks.as_ref().map(|_| Blocks {
            home: store.clone(),
            settings_key: format!("{folder}{SETTINGS}").into(),
            log_id: id.clone(),
            opener: Opener::default(),
        });
        Self {
            store: store.clone(),
            folder: folder.into(),
            id,
            is_exclusive,
            blocks,
            checked: Arc::default(),
            read_ahead: ReadAhead::new(),
        }
    }

    /// Returns the log in `folder`, in any state.
    pub(crate) async fn find(store: &Store, folder: &str) -> Result<Option<(Self, Settings)>> {
        let settings = record::read::<Settings>(store, &format!("{folder}{SETTINGS}")).await?;
        if settings.is_some() {
            store.require(Capability::Linearizable)?;
        }
        Ok(settings.map(|settings| (Self::new(store, folder, &settings), settings)))
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.id == other.id
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    /// Runs the same test of conditional writes as leases, once. Call it before a write.
    pub(crate) async fn check_store(&self) -> Result<()> {
        // A writer that cannot compact would fill the store of the log.
        self.blocks.as_ref().map_or(Ok(()), |blocks| blocks.opener.check())?;
        let check = || async { Leases::connect(self.store.clone(), Node::new("log")?).await.map(drop) };
        self.checked.get_or_try_init(check).await.copied()
    }

    pub(crate) async fn settings(&self) -> Result<Settings> {
        self.usable(record::read(&self.store, &self.key(SETTINGS)).await?)
    }

    /// Changes the settings, and returns the result. `change` may be called many times.
    async fn update_settings(&self, change: impl Fn(&mut Settings) -> Result<()>) -> Result<Settings> {
        let change = |settings| {
            let mut settings = self.usable(settings)?;
            change(&mut settings).map(|()| settings)
        };
        record::update(&self.store, &self.key(SETTINGS), change).await
    }

    /// Returns the settings if they are those of this log, and it can be used.
    fn usable(&self, settings: Option<Settings>) -> Result<Settings> {
        let settings = settings.ok_or_else(|| not_found(&self.store, self.name()))?;
        let problem = match settings.state {
            _ if *settings.id != *self.id => "was deleted and created again; open it again",
            State::Open | State::Resizing(_) => return Ok(settings),
            State::Restoring => "is not completely restored; wait for the restore, or run it again",
            State::Deleting => {
                "is being deleted; if this error remains, the deletion was interrupted and must be retried"
            }
            State::Deleted => "was deleted; create it again, or restore it from a snapshot",
        };
        Err(Error::invalid_input(format!("log {:?} {problem}", self.name())))
    }

    pub(crate) fn partition(&self, generation: u32, number: u32) -> Partition {
        Partition::new(&self.store, &self.folder, generation, number)
            .with_blocks(self.blocks.clone())
            .with_read_ahead(self.read_ahead.clone())
    }

    pub(crate) fn partitions(&self, generation: Generation) -> impl Iterator<Item = Partition> + use<> {
        let log = self.clone();
        (0..generation.partitions).map(move |number| log.partition(generation.number, number))
    }

    /// Returns the partitions of all generations, the oldest first.
    pub(crate) fn all_partitions(&self, settings: &Settings) -> Vec<Partition> {
        settings.generations.iter().flat_map(|generation| self.partitions(*generation)).collect()
    }

    /// Returns the partition of `position`, or an error if the log has no such partition.
    pub(crate) fn partition_at(&self, settings: &Settings, position: Position) -> Result<Partition> {
        let Position { generation, partition, .. } = position;
        let advice = match settings.generation(generation) {
            Some(found) if partition < found.partitions => return Ok(self.partition(generation, partition)),
            Some(found) => format!("use partition 0 to {}", found.partitions - 1),
            None => {
                format!("use generation {} to {}", settings.generations[0].number, settings.current().number)
            }
        };
        let name = self.name();
        Err(Error::invalid_input(format!("log {name:?} has no partition {generation}/{partition}; {advice}")))
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("name", &self.name()).field("store", &self.store).finish_non_exhaustive()
    }
}

/// Returns the start of the keys of the log with this name.
fn folder(name: &str) -> Result<String> {
    check_name("log", name).map(|()| format!("{LOGS}{name}/"))
}

fn not_found(store: &Store, name: &str) -> Error {
    Error::invalid_input(format!("log {name:?} does not exist; check the name, or create it"))
        .with_store(store)
}
