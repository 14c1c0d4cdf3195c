//! [`CreateLog`]: creates a log, or opens the one that exists.

use std::future::ready;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{BoxFuture, Error, ErrorKind, Result, Store};
use leasehold_formats::log::SETTINGS;
use leasehold_formats::{log::ROOT, namespace_of};

use super::{Log, folder};
use crate::{
    BlockStores, Opener, Retention,
    blocks::Layout,
    partition::MAX_CONCURRENT_REQUESTS,
    record,
    retry::retry,
    settings::{Generation, LOST_SETTINGS_ADVICE, Settings, State, check_partitions},
};

impl Log {
    /// Creates a log, or opens it if it exists. Await the result.
    ///
    /// A name has up to 128 ASCII letters, digits, dots, hyphens and underscores. It starts with a
    /// letter or a digit.
    pub fn create(store: &Store, name: &str) -> CreateLog {
        CreateLog {
            store: store.clone(),
            name: name.to_owned(),
            exclusive: false,
            partitions: None,
            retention: None,
            block_stores: None,
            opener: Opener::default(),
        }
    }

    /// Creates the roots of a generation. This comes before the settings name it.
    pub(crate) async fn create_roots(&self, generation: Generation) -> Result<()> {
        let partitions = stream::iter(self.partitions(generation)).map(Ok);
        partitions
            .try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, |it| async move { it.create_root().await })
            .await
    }
}

/// A request to create a log, created by [`Log::create`]. `.await` returns the log.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name or an option is invalid.
/// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if the log exists in the other mode, or
///   differs in an option that the caller has set.
/// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the log has messages, but no settings.
/// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if the store is not `Linearizable`,
///   lacks `ConditionalPut`, or fails a test of its conditional writes.
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct CreateLog {
    store: Store,
    name: String,
    exclusive: bool,
    partitions: Option<u32>,
    retention: Option<Retention>,
    block_stores: Option<BlockStores>,
    opener: Opener,
}

impl CreateLog {
    /// Sets the number of partitions, from 1 to 256. The default is 1.
    ///
    /// An existing log with a [`Scaling`](crate::Scaling) can have any number.
    pub fn partitions(mut self, count: u32) -> Self {
        self.partitions = Some(count);
        self
    }

    /// Makes the log exclusive, so that only the [owner](Log::take_over) of a partition appends.
    pub fn exclusive(mut self) -> Self {
        self.exclusive = true;
        self
    }

    /// Sets when old messages are removed. By default, they are kept.
    pub fn retention(mut self, retention: Retention) -> Self {
        self.retention = Some(retention);
        self
    }

    /// Keeps the segments in other stores, which must exist. Also set an [`opener`](Self::opener).
    pub fn block_stores(mut self, stores: BlockStores) -> Self {
        self.block_stores = Some(stores);
        self
    }

    /// Sets how block stores are opened, as [`Log::with_opener`] does.
    pub fn opener(mut self, opener: &Opener) -> Self {
        self.opener = opener.clone();
        self
    }

    async fn run(mut self) -> Result<Log> {
        let folder = folder(&self.name)?;
        self.partitions.map_or(Ok(()), check_partitions)?;
        self.retention.unwrap_or_default().check()?;
        self.block_stores.as_ref().map(BlockStores::empty_layout).transpose()?;
        let mut found = Log::find(&self.store, &folder).await?.map(|(_, settings)| settings);
        if found.is_none() && has_content(&self.store, &folder).await? {
            // Another process may have created the log since the first read.
            let lost = || {
                let fact = format!("log {:?} has messages, but its settings are missing", self.name);
                Error::new(ErrorKind::Corrupt, format!("{fact}; {LOST_SETTINGS_ADVICE}"))
            };
            found = Some(Log::find(&self.store, &folder).await?.ok_or_else(lost)?.1);
        }
        loop {
            if let Some(settings) = found.take_if(|settings| settings.state != State::Deleted) {
                let log = Log::new(&self.store, &folder, &settings).with_opener(&self.opener);
                let differs = self.partitions.is_some_and(|count| count != settings.current().partitions);
                if differs && log.scaling().await?.is_some() {
                    // A program that creates its log at each start must also start after a resize.
                    self.partitions = None;
                }
                return self.compare(&log.usable(Some(settings))?).map(|()| log);
            }
            let number = found.as_ref().map_or(0, |deleted| deleted.current().number + 1);
            let new = Settings {
                id: self.store.environment().random_id(),
                exclusive: self.exclusive,
                state: State::Open,
                generations: vec![Generation { number, partitions: self.partitions.unwrap_or(1) }],
                empty_generations: 0,
                retention: self.retention.unwrap_or_default(),
                restored_from: None,
                restored_checksum: None,
                blocks: self.admit_block_stores().await?,
            };
            let log = Log::new(&self.store, &folder, &new).with_opener(&self.opener);
            log.check_store().await?;
            log.create_roots(new.current()).await?;
            let publish = |old: Option<Settings>| {
                Ok(old.filter(|old| Some(old) != found.as_ref()).unwrap_or(new.clone()))
            };
            let stored = record::update(&self.store, &log.key(SETTINGS), publish).await?;
            if stored == new {
                if let Some(blocks) = &log.blocks {
                    blocks.start().await?;
                }
                return Ok(log);
            }
            found = Some(stored);
        }
    }

    async fn admit_block_stores(&self) -> Result<Option<Layout>> {
        let Some(stores) = &self.block_stores else { return Ok(None) };
        let mut layout = stores.empty_layout()?;
        for address in &stores.addresses {
            layout.stores.push(self.opener.admit(address, &self.store, &layout.stores).await?);
        }
        Ok(Some(layout))
    }

    fn compare(&self, settings: &Settings) -> Result<()> {
        let partitions = settings.current().partitions;
        let difference = if settings.exclusive != self.exclusive {
            if settings.exclusive { "as an exclusive log" } else { "as a shared log" }.to_owned()
        } else if self.partitions.is_some_and(|count| count != partitions) {
            format!("with another number of partitions, {partitions}")
        } else if self.retention.is_some_and(|retention| retention != settings.retention) {
            "with another retention".to_owned()
        } else if let Some(stores) = &self.block_stores
            && !settings.blocks.as_ref().is_some_and(|layout| stores.matches(layout))
        {
            "with other block stores or copies".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::conflict(format!(
            "log {:?} exists {difference}; use it as it is, or use another name",
            self.name
        )))
    }
}

/// Returns `true` if `folder` has more keys than an interrupted creation leaves.
async fn has_content(store: &Store, folder: &str) -> Result<bool> {
    retry(store, || {
        store.list(folder).stream().try_any(|entry| ready(namespace_of(&entry.key, ROOT).is_none()))
    })
    .await
}

impl IntoFuture for CreateLog {
    type Output = Result<Log>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
