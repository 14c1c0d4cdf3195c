//! [`CreateSnapshot`]: starts or continues a snapshot, and stores how it has ended.

use std::{future::IntoFuture, mem, sync::Arc};

use leasehold_core::{
    BoxFuture, Environment, Error, ErrorKind, Key, OmittedNames, Result, Store,
    safety::{Encoding, Identity, MissingKey},
};
use leasehold_formats::snapshots::{CATALOG, index_folder};
use leasehold_log::Opener;
use tokio::sync::Semaphore;

use crate::{
    Snapshot, SnapshotProgress, SnapshotRepository, UnfinishedSnapshot,
    base::{Trust, reusable_values},
    catalog::Catalog,
    data::StoredData,
    groups::MAX_CONCURRENT_VALUES,
    index::{IndexWriter, deleted_while_created},
    origin::{Encodings, Origin, RecordedLayers, SOURCE, read_id},
    source::{Reopen, check_source, has_changed, if_readable},
    verify::{find_damaged, find_damaged_in_sample, find_missing, record_damage},
    writer::SnapshotWriter,
};

/// The number of hexadecimal digits in the id of a snapshot.
const ID_DIGITS: usize = 16;
/// The number of moments that a server may give up during one request.
const MAX_RESTARTS: usize = 10;

/// A request to create a snapshot, created by
/// [`SnapshotRepository::create`](crate::SnapshotRepository::create).
///
/// `.await` returns the complete snapshot.
///
/// If the source [has moments](Store::has_moments), the snapshot shows one of them. If the server
/// gives that moment up, the request starts again at a new one, up to ten times, and reads only the
/// values that it lacks. In any other source, keys are read one by one, so the snapshot can have a
/// part of a transaction. [`Snapshot::is_point_in_time`] records the difference.
///
/// The request writes the key `_snapshots/source` of the source, which gives it an identity and a
/// [series](Snapshot::series). If that fails, the snapshot has the identity that it can read.
/// Without any, it is complete only if the source is a replica or refuses writes. Two records below
/// `_leasehold/` show later whether a directory is [a clone](Snapshot::is_of_a_copy) of the source.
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

/// A snapshot that has its entry in the catalog.
struct Started {
    unfinished: UnfinishedSnapshot,
    base: Option<Snapshot>,
    /// The unfinished snapshots of earlier moments, whose data this one takes over.
    attempts: Vec<(UnfinishedSnapshot, Trust)>,
    /// The error that has left it without an identity.
    identity_error: Option<String>,
}

impl Started {
    fn attempt_ids(&self) -> Vec<String> {
        self.attempts.iter().map(|(attempt, _)| attempt.id.clone()).collect()
    }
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
    /// Values that were saved before the interruption are not read again, so they can be older. A
    /// source with moments is listed at a new one instead, and only unchanged values are reused.
    /// The snapshot then has another id.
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
        let mut started = Box::pin(self.start()).await?;
        let id = match started.unfinished.source_id() {
            Some(id) => Some(id.to_owned()),
            None => read_id(&self.source).await.unwrap_or_default(),
        };
        // The source has the generation only if its record was written.
        let written = started.unfinished.origin.as_ref().filter(|origin| origin.stamp.is_some());
        let generation = written.map_or(0, |origin| origin.generation);
        let base = started.base.take();
        let base = Box::pin(self.if_intact(base.as_ref())).await?;
        let is_unfilled = if_readable(SnapshotRepository::has_unfinished_restore(&self.source).await)?;
        let (index, omitted) = Box::pin(self.write(&mut started, base)).await?;
        let mut snapshot = started.unfinished.to_snapshot();
        snapshot.is_point_in_time = self.source.has_moments();
        snapshot.missing.identity = started.identity_error.take();
        snapshot.missing.is_truncated = is_unfilled == Some(true)
            || Box::pin(has_changed(&self.source, id, generation, self.reopen.as_ref())).await?;
        match &self.omitted {
            Some(counter) => {
                snapshot.omitted = omitted;
                counter.add(omitted);
            }
            None => snapshot.missing.foreign = omitted,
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
        if snapshot.missing.unreadable == 0 && generation > 0 && !is_recorded {
            // The snapshot is correct without the identity, and the next full one tries again.
            let _ = Box::pin(Identity::record(&self.source)).await;
        }
        // The repository may have lost data meanwhile, most likely during an interruption.
        let damaged = if self.resumes && base.is_none() && started.unfinished.base.is_some() {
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
        self.finish(&snapshot, &started.attempt_ids()).await
    }

    /// Saves all values. Returns the index, which lacks its end, and the number of omitted names.
    async fn write(&self, started: &mut Started, base: Option<&Snapshot>) -> Result<(IndexWriter, u64)> {
        let base = match base {
            Some(base) => Some((base, Trust::between(base, &started.unfinished, &self.source).await?)),
            None => None,
        };
        let mut restarts = 0..MAX_RESTARTS;
        loop {
            let mut writer = SnapshotWriter {
                source: self.source.clone(),
                live: self.source.clone(),
                repository: self.repository.clone(),
                id: started.unfinished.id.clone(),
                layers: RecordedLayers::read(&self.source).await?.encoding,
                omitted: OmittedNames::default(),
                progress: self.progress.clone(),
                permits: Semaphore::new(MAX_CONCURRENT_VALUES),
                opener: self.opener.clone(),
                checked_log: Default::default(),
            };
            writer.check_not_inside(&Key::new(CATALOG)?).await?;
            let mut index = IndexWriter::open(&self.repository, &writer.id).await?;
            index.attempts = started.attempt_ids();
            let known = reusable_values(&self.repository, base, &started.attempts).await?;
            writer.source = self.source.at_one_moment().await?.unwrap_or(writer.source);
            let Err(error) = writer.write(&mut index, known).await else {
                return Ok((index, writer.omitted.count()));
            };
            // The server has given the moment up if only the view has stopped to respond.
            let responds = async |store: &Store| if_readable(store.head(SOURCE).await).is_ok();
            if !self.source.has_moments() || responds(&writer.source).await {
                return Err(error);
            }
            drop(writer);
            index.flush().await?;
            if restarts.next().is_none() || !responds(&self.source).await {
                return Err(error);
            }
            self.restart(started).await?;
        }
    }

    /// Starts another attempt. An index is never rewritten, so the attempt has another id.
    async fn restart(&self, started: &mut Started) -> Result<()> {
        let (old, environment) = (&started.unfinished, self.repository.environment());
        let new =
            UnfinishedSnapshot { id: new_id(environment), started: environment.clock.wall(), ..old.clone() };
        let catalog = Catalog::change(&self.repository, |catalog| Ok(catalog.restart(&old.id, &new))).await?;
        if !catalog.is_unfinished(&new.id) {
            return Err(deleted_while_created(&old.id));
        }
        started.attempts.push((mem::replace(&mut started.unfinished, new), Trust::Version));
        Ok(())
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

    /// Adds the snapshot to the catalog, or finds the one to continue.
    async fn start(&self) -> Result<Started> {
        let (repository, environment) = (&self.repository, self.repository.environment());
        let name = self.source_name.clone().or_else(|| self.default_name.clone());
        let mut new = UnfinishedSnapshot {
            id: new_id(environment),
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
        let (origin, identity_error) = match Box::pin(self.origin(seen)).await {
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
        let started = |catalog: &Catalog, unfinished: &UnfinishedSnapshot, attempts| Started {
            unfinished: unfinished.clone(),
            base: unfinished.base.as_ref().and_then(|base| catalog.find(base)).cloned(),
            attempts,
            identity_error,
        };
        if let Some(same) = resumable.iter().rfind(is_same).filter(|_| !self.source.has_moments()) {
            return Ok(started(&catalog, same, Vec::new()));
        }
        let mut attempts = Vec::new();
        for old in resumable.iter().filter(is_same) {
            attempts.push((old.clone(), Trust::between(&old.to_snapshot(), &new, &self.source).await?));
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
        let own = catalog.unfinished.iter().find(|it| it.id == new.id && it.source_id() == new.source_id());
        own.map(|own| started(&catalog, own, attempts)).ok_or_else(|| {
            Error::conflict(format!("another process continues or has deleted snapshot {}", new.id))
        })
    }

    /// Checks the source. Returns its origin, and the error if that lacks an identity it should have.
    async fn origin<'a>(
        &self,
        seen: impl Fn(&str) -> Option<&'a Origin> + Sync,
    ) -> Result<(Origin, Option<String>)> {
        if Box::pin(check_source(&self.source)).await? {
            // A replica has the record of its primary, but can have older values.
            return Ok((Box::pin(Origin::anonymous(&self.source)).await?, None));
        }
        let error = match Box::pin(Origin::advance(&self.source, &seen)).await {
            Ok(origin) => return Ok((origin, None)),
            Err(error) => error,
        };
        // A store that is read-only, full or partly down still gets a snapshot.
        let is_refused = matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported(_))
            && MissingKey::of(&error).is_none();
        Ok(match Box::pin(Origin::read(&self.source, &seen)).await {
            Ok(origin) if is_refused || origin.id.is_some() => (origin, None),
            Ok(origin) => (origin, Some(error.message().to_owned())),
            Err(error) => (Origin::default(), Some(error.message().to_owned())),
        })
    }

    /// Stores the result, and deletes the earlier `attempts`.
    async fn finish(&self, snapshot: &Snapshot, attempts: &[String]) -> Result<Snapshot> {
        let id = &snapshot.id;
        let finish = |catalog: &mut Catalog| {
            Ok(match attempts.iter().all(|attempt| catalog.is_unfinished(attempt)) {
                true if catalog.finish(snapshot) => {
                    catalog.delete(attempts);
                    true
                }
                // A prune may have deleted the data of that attempt.
                false if catalog.is_unfinished(id) => catalog.delete(std::slice::from_ref(id)),
                _ => catalog.abandon(id),
            })
        };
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

fn new_id(environment: &Environment) -> String {
    environment.random_id()[..ID_DIGITS].to_owned()
}

impl IntoFuture for CreateSnapshot {
    type Output = Result<Snapshot>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
