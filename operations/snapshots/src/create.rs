//! [`CreateSnapshot`]: starts or continues a snapshot, and stores how it has ended.

mod entry;

use std::{future::IntoFuture, sync::Arc};

use leasehold_core::{
    BoxFuture, ErrorKind, Key, OmittedNames, Result, Store,
    job::{MAX_CONCURRENT_KEYS, Memory},
    safety::Identity,
};
use leasehold_formats::snapshots::CATALOG;
use leasehold_log::Opener;
use tokio::sync::Semaphore;

use self::entry::Started;
use crate::{
    Snapshot, SnapshotProgress, SnapshotRepository,
    base::{Trust, reusable_values},
    data::StoredData,
    index::IndexWriter,
    interruption::Interruption,
    origin::{RecordedLayers, SOURCE, read_id},
    source::{Reopen, has_changed, if_readable},
    verify::{find_damaged, find_damaged_in_sample, find_missing, record_damage},
    writer::SnapshotWriter,
};

/// The number of attempts in a row that may save no more values than an earlier one.
const MAX_FUTILE_ATTEMPTS: usize = 10;

/// A request to create a snapshot, created by
/// [`SnapshotRepository::create`](crate::SnapshotRepository::create).
///
/// `.await` returns the complete snapshot.
///
/// If the source [has moments](Store::has_moments), the snapshot shows one of them. If the server
/// gives that moment up, the request starts again at a new one, and reads only the values that it
/// lacks. It fails after ten attempts without progress. In any other source, keys are read one by
/// one, so the snapshot can have a part of a transaction. [`Snapshot::is_point_in_time`] records
/// the difference.
///
/// The request writes the key `_snapshots/source` of the source, which gives it an identity and a
/// [series](Snapshot::series). If that fails, the snapshot has the identity that it can read.
/// Without any, it is complete only if the source is a replica or refuses writes. Two records below
/// `_leasehold/` show later whether a directory is [a clone](Snapshot::is_of_a_copy) of the source.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the repository is the source, or
///   a part of it, or if the source is used through the layer `Atomic` and lacks it. Also for the
///   reasons of [`check_source`](crate::SnapshotRepository::check_source), and if the first
///   snapshot of an encrypted source would be [plain text](Store::allow_plain_text).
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

    fn name(&self) -> String {
        self.source_name
            .clone()
            .or_else(|| self.default_name.clone())
            .unwrap_or_else(|| self.source.to_string())
    }

    async fn run(self) -> Result<Snapshot> {
        // A refusal would stop the backups that an earlier release has started.
        if let Err(refusal) = self.repository.check_plain_text_from(&self.source)
            && !SnapshotRepository::new(self.repository.clone())?
                .has_plain_text(&self.source, &self.name())
                .await?
        {
            return Err(refusal);
        }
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
        // Unreadable values can mean a wrong key. Programs with the right key could not read an
        // identity that is written with it.
        if snapshot.missing.unreadable == 0 && generation > 0 {
            // The snapshot is correct without the identity, and the next one tries again.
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
        let (mut most_values, mut futile_attempts) = (0, 0);
        loop {
            let mut writer = SnapshotWriter {
                source: self.source.clone(),
                live: self.source.clone(),
                repository: self.repository.clone(),
                id: started.unfinished.id.clone(),
                layers: RecordedLayers::read(&self.source).await?.encoding,
                omitted: OmittedNames::default(),
                progress: self.progress.clone(),
                permits: Semaphore::new(MAX_CONCURRENT_KEYS),
                memory: Memory::default(),
                opener: self.opener.clone(),
                interruption: Interruption::new(self.source.has_moments()),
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
            if !self.source.has_moments() {
                return Err(error);
            }
            // The server has given the moment up if only the view has stopped to respond.
            let responds = async |store: &Store| if_readable(store.head(SOURCE).await).is_ok();
            let is_lost = writer.interruption.is_outdated() || !responds(&writer.source).await;
            drop(writer);
            // A failure of the repository here would hide the first one.
            let is_saved = index.flush().await.is_ok();
            futile_attempts = if index.added > most_values { 0 } else { futile_attempts + 1 };
            most_values = most_values.max(index.added);
            if !is_lost
                || !is_saved
                || futile_attempts == MAX_FUTILE_ATTEMPTS
                || !responds(&self.source).await
            {
                return Err(error);
            }
            self.restart(started).await?;
        }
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
}

impl IntoFuture for CreateSnapshot {
    type Output = Result<Snapshot>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl SnapshotRepository {
    /// Returns `true` if the repository has a snapshot of `source`, or of its `name`, in plain
    /// text.
    ///
    /// # Errors
    /// The errors of [`series`](Self::series).
    pub async fn has_plain_text(&self, source: &Store, name: &str) -> Result<bool> {
        let all = self.series().await?;
        let own = all.of_store(source, Some(name)).await?;
        let named = all.snapshots().iter().filter(|snapshot| snapshot.source == name);
        Ok(own.snapshots().iter().chain(named).any(Snapshot::is_plain_text))
    }
}
