//! [`CreateSnapshot`]: starts or continues a snapshot, and stores how it has ended.

use std::{future::IntoFuture, sync::Arc};

use leasehold_core::{
    BoxFuture, Error, ErrorKind, OmittedNames, Result, Store,
    safety::{Encoding, Identity},
};
use leasehold_formats::snapshots::index_folder;
use leasehold_log::Opener;
use tokio::sync::Semaphore;

use crate::{
    Snapshot, SnapshotProgress, SnapshotRepository, UnfinishedSnapshot,
    base::Trust,
    catalog::Catalog,
    data::StoredData,
    groups::MAX_CONCURRENT_VALUES,
    index::deleted_while_created,
    origin::{Encodings, Origin, RecordedLayers, read_id, read_recovery},
    source::{Reopen, check_source, has_changed, if_readable},
    verify::{find_damaged, find_damaged_in_sample, find_missing, record_damage},
    writer::SnapshotWriter,
};

/// The number of hexadecimal digits in the id of a snapshot.
const ID_DIGITS: usize = 16;

/// A request to create a snapshot, created by
/// [`SnapshotRepository::create`](crate::SnapshotRepository::create).
///
/// `.await` returns the complete snapshot.
///
/// Keys are read one by one. So the snapshot cannot promise whole transactions, unless all writers
/// are stopped.
///
/// The request writes the key `_snapshots/source` of the source, which gives it an identity. If
/// that fails, for example because the source is read-only, the snapshot has no
/// [`source_id`](Snapshot::source_id). Two records below `_leasehold/` show later whether a
/// directory is [a clone](Snapshot::is_of_a_copy) of the source.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the repository is the source, or
///   a part of it, or if the source is used through the layer `Atomic` and lacks it. Also for the
///   reasons of [`check_source`](crate::SnapshotRepository::check_source).
/// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if the snapshot is deleted in the meantime,
///   or if another process continues it.
/// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if values cannot be read, or the source has
///   names that are not valid keys. Also if it was emptied, migrated or combined meanwhile, or a
///   restore into it has not ended. The snapshot is stored as [incomplete](Snapshot::missing), and
///   the message contains its name.
/// - The error of a value that cannot be read or stored.
///
/// After any other error than `Corrupt`, the snapshot can be continued with
/// [`resume`](Self::resume).
///
/// # Cancel safety
/// If the future is dropped, the snapshot can be continued, too. At most the last ten seconds of
/// work are repeated, and the value that was copied.
///
/// # Cost
/// A list of the source, two of the repository, and one read for each value that has changed. If
/// the versions of the source are derived from the content, as on S3, one `head` request for each
/// value that the last snapshot read just after its write. Takes up to 300 MB of memory, however
/// large the values are.
///
/// It also reads about 8 MiB of the last snapshot, and copies all values if that finds damage.
/// A snapshot that is full, is resumed or has no identity reads both indexes once more.
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct CreateSnapshot {
    repository: Store,
    source: Store,
    source_name: Option<String>,
    default_name: Option<String>,
    resumes: bool,
    is_full: bool,
    allows_incomplete: bool,
    omitted: Option<OmittedNames>,
    progress: SnapshotProgress,
    opener: Opener,
    reopen: Option<Reopen>,
}

impl CreateSnapshot {
    pub(crate) fn new(repository: Store, source: Store) -> Self {
        Self {
            repository,
            source,
            source_name: None,
            default_name: None,
            resumes: false,
            is_full: false,
            allows_incomplete: false,
            omitted: None,
            progress: SnapshotProgress::default(),
            opener: Opener::default(),
            reopen: None,
        }
    }

    /// Continues the last unfinished snapshot of the source. Creates a new one if there is none, or
    /// if the layers or keys of one of the stores have changed.
    ///
    /// Values that were saved before the interruption are not read again, so they can be older.
    pub fn resume(mut self) -> Self {
        self.resumes = true;
        self
    }

    /// Sets the name of the store in the list of snapshots. The default is its URL.
    ///
    /// Stores without an identity need different names, because their snapshots are then sorted by
    /// the name alone.
    pub fn source_name(mut self, name: impl Into<String>) -> Self {
        self.source_name = Some(name.into());
        self
    }

    /// Sets the name that is used without [`source_name`](Self::source_name). Other stores can have
    /// it, too.
    pub fn default_name(mut self, name: impl Into<String>) -> Self {
        self.default_name = Some(name.into());
        self
    }

    /// Copies all values, also those that have not changed since the last snapshot.
    ///
    /// Use this if the data of an earlier snapshot may be damaged.
    pub fn full(mut self) -> Self {
        self.is_full = true;
        self
    }

    /// Accepts names in the source that are not valid keys, and counts them. They are not saved.
    pub fn count_omitted(mut self, omitted: &OmittedNames) -> Self {
        self.omitted = Some(omitted.clone());
        self
    }

    /// Returns an incomplete snapshot instead of an error. The caller must check
    /// [`is_complete`](Snapshot::is_complete).
    pub fn allow_incomplete(mut self) -> Self {
        self.allows_incomplete = true;
        self
    }

    /// Counts the saved values in `progress`.
    pub fn progress(mut self, progress: &SnapshotProgress) -> Self {
        self.progress = progress.clone();
        self
    }

    /// Sets how the block stores of logs are opened. Without it, a block fails the request.
    pub fn log_opener(mut self, opener: &Opener) -> Self {
        self.opener = opener.clone();
        self
    }

    /// Sets a function that fails if the underlying stores of the source have changed.
    ///
    /// It runs after the last value was read. The snapshot is incomplete if it fails.
    #[doc(hidden)]
    pub fn reopen(
        mut self,
        reopen: impl Fn() -> BoxFuture<'static, Result<()>> + Send + Sync + 'static,
    ) -> Self {
        self.reopen = Some(Reopen(Arc::new(reopen)));
        self
    }

    async fn run(self) -> Result<Snapshot> {
        let (catalog, unfinished) = self.start().await?;
        let id = match unfinished.source_id() {
            Some(id) => Some(id.to_owned()),
            None => read_id(&self.source).await.unwrap_or_default(),
        };
        let generation = unfinished.origin.as_ref().map_or(0, |origin| origin.generation);
        let base = unfinished.base.as_ref().and_then(|base| catalog.find(base));
        let base = Box::pin(self.if_intact(base)).await?;
        let writer = SnapshotWriter {
            source: self.source.clone(),
            repository: self.repository.clone(),
            id: unfinished.id.clone(),
            trust: match base {
                Some(base) => Trust::between(base, &unfinished, &self.source).await?,
                None => Trust::Content,
            },
            layers: RecordedLayers::read(&self.source).await?.encoding,
            omitted: OmittedNames::default(),
            progress: self.progress.clone(),
            permits: Semaphore::new(MAX_CONCURRENT_VALUES),
            opener: self.opener.clone(),
            checked_log: Default::default(),
        };
        let is_unfilled = if_readable(SnapshotRepository::has_unfinished_restore(&self.source).await)?;
        let index = writer.write(base).await?;
        let mut snapshot = unfinished.to_snapshot();
        snapshot.missing.is_truncated = is_unfilled == Some(true)
            || Box::pin(has_changed(&self.source, id, generation, self.reopen.as_ref())).await?;
        match &self.omitted {
            Some(omitted) => {
                snapshot.omitted = writer.omitted.count();
                omitted.add(snapshot.omitted);
            }
            None => snapshot.missing.foreign = writer.omitted.count(),
        }
        let mut snapshot = index.finish(snapshot).await?;
        if let Some(origin) = &snapshot.origin
            && snapshot.values == 0
            && snapshot.missing.unreadable > 0
        {
            origin.withdraw_if_new(&self.source).await;
        }
        // A base of the same store, through the same layers, has recorded the identity already.
        let is_recorded = base.is_some_and(|base| {
            base.source == snapshot.source
                && base.source_id() == snapshot.source_id()
                && base.encodings() == snapshot.encodings()
        });
        // Unreadable values can mean a wrong key. Programs with the right key could not read an
        // identity that is written with it.
        if snapshot.missing.unreadable == 0 && snapshot.source_id().is_some() && !is_recorded {
            // The snapshot is correct without the identity, and the next full one tries again.
            let _ = Box::pin(Identity::record(&self.source)).await;
        }
        // The repository may have lost data meanwhile, most likely during an interruption.
        let damaged = if self.resumes && base.is_none() && unfinished.base.is_some() {
            // The values from before the interruption can use the damaged data of the base.
            find_damaged(&self.repository, &snapshot, |_| true, &SnapshotProgress::default()).await
        } else {
            find_missing(&self.repository, &snapshot, &StoredData::list(&self.repository).await?).await
        };
        match damaged {
            Ok(missing) => snapshot.missing.damaged = missing.count(),
            Err(error) if error.kind() == ErrorKind::Corrupt => snapshot.missing.is_truncated = true,
            Err(error) => return Err(error),
        }
        self.finish(&snapshot).await
    }

    /// Returns `base`, unless its data is known or found to be damaged.
    async fn if_intact<'a>(&self, base: Option<&'a Snapshot>) -> Result<Option<&'a Snapshot>> {
        let Some(base) = base.filter(|base| base.is_complete()) else { return Ok(None) };
        let damaged = find_damaged_in_sample(&self.repository, base).await?;
        if damaged.count() == 0 {
            return Ok(Some(base));
        }
        record_damage(&self.repository, base, &damaged).await.map(|()| None)
    }

    /// Returns the catalog with the unfinished snapshot, and that snapshot.
    async fn start(&self) -> Result<(Catalog, UnfinishedSnapshot)> {
        let (repository, environment) = (&self.repository, self.repository.environment());
        let name = self.source_name.clone().or_else(|| self.default_name.clone());
        let mut new = UnfinishedSnapshot {
            id: environment.random_id()[..ID_DIGITS].to_owned(),
            source: name.unwrap_or_else(|| self.source.to_string()),
            started: environment.clock.wall(),
            base: None,
            origin: None,
        };
        let mut catalog = if self.resumes { Catalog::read(repository).await? } else { Catalog::default() };
        let mut resumable = catalog.unfinished.clone();
        resumable.retain(|old| old.source == new.source);
        if resumable.is_empty() {
            // The attempt is in the list of snapshots even if the source never responds.
            catalog = Catalog::change(repository, |catalog| Ok(catalog.start(&new, true))).await?;
        }
        let seen = |id: &str| catalog.last_origin(id);
        let origin = match Box::pin(self.origin(seen)).await {
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                Catalog::change(repository, |catalog| Ok(catalog.delete(std::slice::from_ref(&new.id))))
                    .await?;
                return Err(error);
            }
            origin => origin?,
        };
        let encodings =
            Encodings { source: Encoding::of(&self.source), repository: Encoding::of(repository) };
        new.origin =
            Some(Origin { is_named: self.source_name.is_some(), encodings: Some(encodings), ..origin });
        let is_same = |old: &&UnfinishedSnapshot| {
            let has_same_layers =
                old.encodings().is_none_or(|old| old == encodings) && encodings.can_reuse(old.encodings());
            // A clone has the id of its original. Resuming the snapshot of the other one would mix
            // the values of both.
            let is_same_store = old.origin.as_ref().zip(new.origin.as_ref()).is_some_and(|(old, new)| {
                old.is_clone == new.is_clone && old.instance.is_none_or(|old| Some(old) == new.instance)
            });
            is_same_store && old.source_id() == new.source_id() && has_same_layers
        };
        if let Some(same) = resumable.iter().rfind(is_same) {
            return Ok((catalog, same.clone()));
        }
        let mut replaced = Vec::new();
        if let Some(old) = resumable.iter().rfind(|old| old.origin.is_none()) {
            match repository.list(index_folder(&old.id)).await?.is_empty() {
                true => new.id.clone_from(&old.id),
                // An index of format 1 lacks the records of ids, and may be of another store.
                false => replaced.push(old.id.clone()),
            }
        }
        let start = |catalog: &mut Catalog| {
            replaced.retain(|id| catalog.unfinished.iter().any(|old| old.id == *id && old.origin.is_none()));
            Ok(catalog.delete(&replaced) | catalog.start(&new, self.is_full))
        };
        let catalog = Catalog::change(repository, start).await?;
        let started =
            catalog.unfinished.iter().find(|it| it.id == new.id && it.source_id() == new.source_id());
        let started = started.cloned().ok_or_else(|| {
            Error::conflict(format!("another process continues or has deleted snapshot {}", new.id))
        })?;
        Ok((catalog, started))
    }

    /// Checks the source, and returns its identity.
    async fn origin<'a>(&self, seen: impl Fn(&str) -> Option<&'a Origin> + Sync) -> Result<Origin> {
        // Ignore a failed write, or a store that is read-only, full or partly down would get no
        // snapshot.
        if !Box::pin(check_source(&self.source)).await?
            && let Ok(origin) = Box::pin(Origin::advance(&self.source, seen)).await
        {
            return Ok(origin);
        }
        Ok(Origin {
            is_clone: Identity::is_clone(&self.source).await.unwrap_or(false),
            recovery: Box::pin(read_recovery(&self.source)).await.ok(),
            ..Origin::default()
        })
    }

    async fn finish(&self, snapshot: &Snapshot) -> Result<Snapshot> {
        let id = &snapshot.id;
        let finish = |catalog: &mut Catalog| Ok(catalog.finish(snapshot) || catalog.abandon(id));
        let Some(snapshot) = Catalog::change(&self.repository, finish).await?.find(id).cloned() else {
            return Err(deleted_while_created(id));
        };
        if snapshot.is_complete() || self.allows_incomplete {
            return Ok(snapshot);
        }
        let missing = &snapshot.missing;
        let first = missing.first_unreadable.as_ref().map(|key| format!(", the first one is {key:?}"));
        let message = format!(
            "the new snapshot {id} is incomplete, because it lacks {missing}{}; check the layers and encryption \
             keys of the store, and create another one",
            first.unwrap_or_default()
        );
        Err(Error::new(ErrorKind::Corrupt, message).with_store(&self.source))
    }
}

impl IntoFuture for CreateSnapshot {
    type Output = Result<Snapshot>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
