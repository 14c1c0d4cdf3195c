//! Checks that a repository has a snapshot from which a store can be restored.

use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt;
use leasehold_core::{
    ByteRange, Entry, Error, ErrorKind, Result, Store, job::max_keys, safety::InternalFolder,
};
use leasehold_formats::snapshots::{FOLDER, INDEXES};
use leasehold_snapshots::{Snapshot, SnapshotProgress, SnapshotRepository};
use leasehold_stack::Stack;

use super::report::CheckedPart;
use crate::{
    Context, Progress,
    health::{self, times::MAX_CLOCK_DIFFERENCE},
    snapshot::repository::may_lack_cold_data,
    stores::{standing::is_replaced, traces::is_used},
    text::{first_keys, size, values},
};

/// The snapshots of one store in a repository.
pub(super) struct Backup {
    source: Store,
    store: Store,
    repository: SnapshotRepository,
    is_encrypted: bool,
    may_lack_cold_data: bool,
    /// The finished snapshots of the store, the oldest first.
    snapshots: Vec<Snapshot>,
    /// The number of all other ones.
    others: u64,
}

impl Backup {
    /// Finds the series of `source`. With a `name`, its newest snapshot must have that.
    pub(super) async fn find(stack: &Stack, source: &Store, name: Option<&str>) -> Result<Self> {
        let store = stack.open_existing().await?.store;
        if is_replaced(stack).await.if_unknown(false) {
            return Err(Error::invalid_input(
                "the repository was migrated, and receives no snapshots; name the new store",
            ));
        }
        let repository = SnapshotRepository::new(store.clone())?;
        let all = repository.series().await?;
        let snapshots = all.of_store(source, name).await?.named(name).snapshots().to_vec();
        let may_lack_cold_data = may_lack_cold_data(stack).await?;
        Ok(Self {
            source: source.clone(),
            store,
            repository,
            is_encrypted: stack.encrypts(),
            may_lack_cold_data,
            others: (all.snapshots().len() - snapshots.len()) as u64,
            snapshots,
        })
    }

    /// Returns the time before which all writes must be in the snapshot that a restore would use.
    pub(super) fn saved_before(&self) -> Option<SystemTime> {
        self.newest_complete()?.started.checked_sub(MAX_CLOCK_DIFFERENCE)
    }

    /// Returns `true` if the last snapshot has saved the values as plain text.
    pub(super) fn has_plain_text(&self) -> bool {
        self.snapshots.last().is_some_and(Snapshot::is_plain_text)
    }

    /// Checks the newest snapshot. The store has `older` values for which [`must_contain`] holds.
    pub(super) async fn check(
        &self,
        cx: &Context,
        part: &mut CheckedPart,
        max_age: Duration,
        reads_all: bool,
        older: u64,
    ) -> Result<()> {
        part.add(health::snapshots::section(self.snapshots.last(), self.others, max_age));
        let Some(snapshot @ Snapshot { id, values: saved, .. }) = self.newest_complete() else {
            return Ok(());
        };
        let undecryptable = self.decrypt(snapshot, reads_all).await.err();
        let mut earlier = self.snapshots.iter().take_while(|earlier| earlier.id != *id);
        if let Some((old, key)) = earlier.find_map(|it| Some((&it.id, it.missing.encryption_key.as_ref()?))) {
            part.warning(
                format!("Older snapshots, such as {old}, need the missing encryption key {key:?}"),
                "keep that key, add it at the end of `keys`, and run leasehold rekey with this repository",
            );
        } else if let Some(error) = undecryptable.as_ref().filter(|error| error.kind() == ErrorKind::Corrupt)
        {
            part.warning(
                "Some data in the repository cannot be decrypted, so older snapshots may not restore"
                    .to_owned(),
                format!("check the files of all its keys ({error})"),
            );
        }
        if *saved == 0 && !is_used(&self.source).await? {
            part.warning(format!("Snapshot {id} has no values"), "check the URL of the store");
        }
        if older > *saved {
            let fact =
                format!("Snapshot {id} has {}, but {older} in the store are older than it", values(*saved));
            part.problem(fact, "check that leasehold snapshot create uses this stack file");
        }
        for layer in
            snapshot.undecoded_layers().into_iter().filter(|_| snapshot.lacks_layers_of(&self.source))
        {
            let fact =
                format!("Snapshot {id} lacked the layer {layer}, so it does not restore through this stack");
            part.problem(fact, "run leasehold snapshot create with this stack file");
        }
        // Only the index shows whether this snapshot needs an object that has another key.
        let reads_all = reads_all || self.may_lack_cold_data || undecryptable.is_some();
        self.verify(cx, part, snapshot, reads_all).await
    }

    /// Checks that the repository has the data of `snapshot`, and that the store would accept it.
    async fn verify(
        &self,
        cx: &Context,
        part: &mut CheckedPart,
        snapshot: &Snapshot,
        reads_all: bool,
    ) -> Result<()> {
        let Snapshot { id, values: saved, bytes, .. } = snapshot;
        let progress = SnapshotProgress::default();
        let verify = async {
            match reads_all {
                true => self.repository.verify_checksums(snapshot, &progress).await,
                false => self.repository.verify(snapshot).await,
            }
        };
        let damaged = cx.track(verify, || Progress::Bytes(progress.bytes(), Some(*bytes))).await?;
        let (intact, size) = (values(*saved - damaged.count().min(*saved)), size(*bytes));
        part.checked(match reads_all {
            true => format!("read {intact} ({size}) of {id}"),
            false => format!("found {intact} ({size}) of {id}, and did not read them"),
        });
        if damaged.count() > 0 {
            let (count, keys) = (damaged.count(), first_keys(damaged.first(), damaged.count()));
            let fact = format!("Snapshot {id} cannot restore {}: {keys}", values(count));
            part.problem(
                fact,
                "the data is lost, damaged or has another key; run leasehold snapshot create --full",
            );
        }
        let unfit = self.repository.find_unfit(snapshot, &self.source).await?;
        if unfit.count() > 0 {
            let (values, keys) = (values(unfit.count()), first_keys(unfit.first(), unfit.count()));
            part.warning(
                format!("This stack does not accept the size or the attributes of {values} of snapshot {id}: {keys}"),
                "restore it without layers such as atomic, and add them afterwards",
            );
        }
        Ok(())
    }

    fn newest_complete(&self) -> Option<&Snapshot> {
        self.snapshots.iter().rfind(|snapshot| snapshot.is_complete())
    }

    /// Reads the first byte of each object, unless the current key has encrypted all of `newest`.
    ///
    /// Then the indexes are enough to show a wrong file for the key of an older snapshot.
    async fn decrypt(&self, newest: &Snapshot, reads_all: bool) -> Result<()> {
        let is_current = |snapshot: &Snapshot| snapshot.has_current_encoding(&self.store);
        let folder = match self.is_encrypted {
            true if reads_all || !is_current(newest) => FOLDER,
            true if !self.snapshots.iter().all(is_current) => INDEXES,
            _ => return Ok(()),
        };
        let read = |entry: Entry| async move {
            match self.store.get(&entry.key).range(ByteRange::Bounded(0, 1)).await? {
                Some(object) => object.bytes().await.map(drop),
                None => Ok(()),
            }
        };
        let entries = self.store.list(folder).stream();
        entries.try_for_each_concurrent(max_keys(&self.store.capabilities()), read).await
    }
}

/// Returns `true` if `entry` is a value of a user that was last written before `time`.
pub(super) fn must_contain(entry: &Entry, time: SystemTime) -> bool {
    InternalFolder::of(&entry.key).is_none() && entry.metadata.modified.is_some_and(|written| written < time)
}
