//! [`Geo`]: stores each key in the region where it is used, with replicas in all other regions.

mod pattern_change;
mod pattern_guard;
mod stored_patterns;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    sync::Arc,
    time::Duration,
};

use leasehold_core::{
    BoxFuture, Capability, Error, Key, KeyPattern, PatternMap, Prefix, Result, StorageAdapter, Store,
    safety::Role,
};

use crate::{
    agreement::{Member, Record, agree_on_replicas},
    anywhere::{AnywhereAdapter, MissingReads, Regions, Replication},
    mirror::{
        LayersAbove, MirrorSettings, MirrorStore, READ_TIMEOUT, ReadSettings, RestorePlan, Scope, connect,
    },
    reserved_keys::{FOLDER, ReservedKeys},
    route::RouteAdapter,
};
use pattern_guard::PatternGuard;
use stored_patterns::join_settings;

pub use pattern_change::GeoPatternChange;

/// Combines stores in several regions. Each key has a primary region, and replicas in all others.
///
/// ```text
///     a process in eu ──► eu   keys of eu, and replicas of those of us
///                         ▲ │
///                         │ ▼
///     a process in us ──► us   keys of us, and replicas of those of eu
/// ```
///
/// Patterns choose the primary region of a key. Choose the region where most of its writes are,
/// such as the region of a user for the keys of this user.
///
/// - **Reads** use the store in the region of the process. Keys that it does not have yet, and
///   lists, are read from their primary region. If a writer has ended before it copied a value,
///   reads return the old one until the next sync.
/// - **Writes**, conditions, updates and counters use the primary region of the key. There they are
///   exact, also if processes in several regions write the same key.
/// - If a region fails, its keys can still be read in the other regions, but not written.
///   [`plan_restore`](Geo::plan_restore) replaces a region that is lost permanently.
/// - Keys that match a [`write_anywhere`](Geo::write_anywhere) pattern are multi-primary. Every
///   region accepts their writes, also while the others cannot be reached.
///
/// The stores are copied like those of a [`Mirror`](crate::Mirror), which explains the rules for
/// replicas and for several processes. Run [syncs](MirrorStore::run) in one of the regions.
///
/// # Capabilities
///
/// Each store must be [`Linearizable`](Capability::Linearizable), and have
/// [`ConditionalPut`](Capability::ConditionalPut) and [`Attributes`](Capability::Attributes). The
/// result claims what all stores claim, except `Linearizable`, [`Watch`](Capability::Watch) and
/// [`AtomicBatch`](Capability::AtomicBatch). So leases and locks need [`Store::latest`], which a
/// store with multi-primary keys lacks. Their records are in the primary region of their keys.
///
/// # Cost
///
/// A read in the region of the process costs up to 0.7 µs more than with the store alone. For each
/// write, three requests between the primary region and each other one. While a process uses a
/// region, it reads the settings there every 2 s.
///
/// # Examples
///
/// ```
/// # use leasehold_composites::Geo;
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (eu, us) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// let geo = Geo::at("eu")
///     .region("eu", eu.clone())
///     .region("us", us.clone())
///     .keys("users/us/**", "us")? // all other keys belong to eu
///     .open()
///     .await?;
/// geo.store().put("users/us/ada", "1815").await?;
/// assert!(us.get("users/us/ada").await?.is_some());
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the stores are combined by `open`"]
pub struct Geo {
    /// The region of this process.
    region: String,
    regions: Vec<(String, Store)>,
    /// The underlying stores of the regions, by the name of the region.
    parts: BTreeMap<String, Vec<Store>>,
    patterns: Vec<(KeyPattern, String)>,
    /// The valid patterns of the keys without a primary.
    anywhere: BTreeSet<String>,
    read_missing_from: Vec<String>,
    read_timeout: Duration,
    reads_replicas: bool,
    above: Option<LayersAbove>,
}

impl Geo {
    /// Creates the settings for a process that runs in `region`.
    pub fn at(region: &str) -> Self {
        Self {
            region: region.to_owned(),
            regions: Vec::new(),
            parts: BTreeMap::new(),
            patterns: Vec::new(),
            anywhere: BTreeSet::new(),
            read_missing_from: Vec::new(),
            read_timeout: READ_TIMEOUT,
            reads_replicas: true,
            above: None,
        }
    }

    /// Adds a region and its store.
    ///
    /// The first region is the primary of all keys that match no pattern. If a region fails, the
    /// others are asked in this order.
    pub fn region(mut self, name: &str, store: Store) -> Self {
        self.regions.push((name.to_owned(), store));
        self
    }

    /// Works like [`Mirror::home_parts`](crate::Mirror::home_parts) for the store of
    /// `region`.
    pub fn region_parts(mut self, region: &str, parts: impl IntoIterator<Item = Store>) -> Self {
        self.parts.insert(region.to_owned(), parts.into_iter().collect());
        self
    }

    /// Makes `region` the primary of all keys that match `pattern`.
    ///
    /// If several patterns match a key, the first one applies. [`KeyPattern`] describes them.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `pattern` is not valid.
    #[doc(alias = "primary")]
    pub fn keys(mut self, pattern: &str, region: &str) -> Result<Self> {
        self.patterns.push((KeyPattern::new(pattern)?, region.to_owned()));
        Ok(self)
    }

    /// Makes every region accept writes of the keys that match `pattern`, such as shopping carts.
    ///
    /// These multi-primary keys have no single primary, whichever other pattern matches them.
    /// Reads, writes and lists use only the region of the process. Writes reach the other regions
    /// in the background.
    ///
    /// - A write replaces the value that a read in its region returns, and earlier writes of its
    ///   region.
    /// - Of concurrent writes in several regions, reads return the one with the latest clock. The
    ///   others are kept as [conflicts](MirrorStore::conflicts), one for each region.
    /// - Conditions and counters fail with [`Unsupported`](leasehold_core::ErrorKind::Unsupported).
    /// - A value has at most 1 MiB. A deleted key leaves a small record permanently.
    ///
    /// All processes need the same patterns. [`plan_patterns`](Geo::plan_patterns) changes them.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `pattern` is not valid.
    ///
    /// # Cost
    /// A write waits for one read and one write in the region of the process. For each other
    /// region, one read here and two requests there follow. A list costs one read for each key.
    #[doc(alias = "multi-primary")]
    pub fn write_anywhere(mut self, pattern: &str) -> Result<Self> {
        self.anywhere.insert(KeyPattern::new(pattern)?.to_string());
        Ok(self)
    }

    /// Makes reads ask `region` for [multi-primary](Geo::write_anywhere) keys that the region of
    /// the process has never seen, and store what they find.
    ///
    /// Call it for the nearest region first. A region that fails is skipped, and so is that of the
    /// process.
    pub fn read_missing_from(mut self, region: &str) -> Self {
        self.read_missing_from.push(region.to_owned());
        self
    }

    /// Sets the time after which a read asks the next region. The default is 2 s.
    ///
    /// [`open`](Geo::open) waits no longer for a region, unless the regions are new.
    pub fn read_timeout(mut self, timeout: Duration) -> Self {
        self.read_timeout = timeout;
        self
    }

    /// Makes each read use the primary region of its key, and fail while that region fails.
    ///
    /// Use it for backups, because a replica can be outdated. Multi-primary keys are still read in
    /// the region of the process. [`MirrorStore::merge_regions`] updates these.
    pub fn read_primaries(mut self) -> Self {
        self.reads_replicas = false;
        self
    }

    /// Works like [`Mirror::layers_above`](crate::Mirror::layers_above), for keys with a primary.
    pub fn layers_above(
        mut self,
        prefix: &str,
        add: impl Fn(Store) -> Result<Store> + Send + Sync + 'static,
    ) -> Self {
        self.above = Some(LayersAbove::new(prefix, add));
        self
    }

    /// Opens the combined store.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a region is not known or is
    ///   there twice, or if other processes use other regions or patterns. Also if the regions are
    ///   new, and one has keys of another.
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a store lacks a capability.
    /// - The error of a store that cannot be read. If the regions were opened before, it is enough
    ///   that one of them is available.
    ///
    /// # Cost
    /// One read for each store.
    pub fn open(self) -> BoxFuture<'static, Result<MirrorStore>> {
        Box::pin(async move {
            // A wrong name must be refused before the settings are stored.
            self.index(&self.region)?;
            self.parts.keys().try_for_each(|region| self.index(region).map(drop))?;
            self.missing_reads()?;
            let (members, settings, patterns) = self.layout()?;
            let is_hidden = |index: usize, key: &Key| {
                // The index after the last region is that of multi-primary keys.
                ![index, members.len()].contains(patterns.get(key).unwrap_or(&0))
            };
            let now = |member: &Member<'_>| member.store.environment().clock.boottime();
            let started: Vec<_> = members.iter().map(now).collect();
            let (reserved, stores) =
                agree_on_replicas(&members, &settings, &is_hidden, &|_| Some(self.read_timeout)).await?;
            let guard = |(store, started)| PatternGuard::wrap(store, self.anywhere.clone(), started);
            self.combine(&stores.into_iter().zip(started).map(guard).collect::<Vec<_>>(), reserved)
        })
    }

    /// Checks that the `lost` regions can be restored from the others, and counts their values.
    /// Writes nothing.
    ///
    /// The store of each lost region must be a new, empty one. All other settings must be the same
    /// as before. The rules of [`Mirror::plan_restore`](crate::Mirror::plan_restore) apply. The
    /// first sync after the restore copies the keys of the other regions to the new stores, and the
    /// multi-primary keys.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the store of a lost region
    ///   has keys, or if another store is not the region that it is used as.
    /// - The errors of [`open`](Geo::open).
    ///
    /// # Cost
    /// A list of each remaining store, and one request to each for each key of the lost regions.
    pub async fn plan_restore(&self, lost: &[&str]) -> Result<RestorePlan> {
        let mut lost = lost.iter().map(|region| self.index(region)).collect::<Result<Vec<_>>>()?;
        lost.sort_unstable();
        lost.dedup();
        if lost.is_empty() {
            return Err(Error::invalid_input("no region is named as lost; name one with --region"));
        }
        let (members, settings, patterns) = self.layout()?;
        let regions = Arc::new(patterns);
        let scope = |primary, reserved: &ReservedKeys| self.scope(primary, &regions, reserved);
        let is_source = |member: &Member<'_>, record: &Record| {
            record.role == member.role && record.settings() == settings
        };
        Box::pin(RestorePlan::new(&members, &settings, &lost, scope, is_source)).await
    }

    /// Combines the stores of the regions, whose records the caller has checked.
    fn combine(&self, stores: &[Store], reserved: ReservedKeys) -> Result<MirrorStore> {
        let (at, patterns, missing_reads) =
            (self.index(&self.region)?, self.layout()?.2, self.missing_reads()?);
        let regions = Arc::new(patterns.clone());
        let (mut adapters, mut all_replicas) = (Vec::new(), Vec::new());
        for (primary, store) in stores.iter().enumerate() {
            let others = stores.iter().enumerate().filter(|(index, _)| *index != primary);
            let (indexes, replicas): (Vec<_>, Vec<_>) = others.unzip();
            let nearest = indexes.iter().position(|index| *index == at);
            let reads = self.reads_replicas.then_some(ReadSettings { nearest, timeout: self.read_timeout });
            let scope = self.scope(primary, &regions, &reserved);
            let settings = MirrorSettings { quorum: 0, reads };
            let (adapter, replicas) = connect(store, &replicas, scope, settings);
            adapters.push(Arc::new(adapter) as Arc<dyn StorageAdapter>);
            all_replicas.extend(replicas);
        }
        let anywhere = (!self.anywhere.is_empty()).then(|| {
            let names = self.regions.iter().map(|(name, _)| name);
            Replication::new(Regions::new(names.zip(stores), at, regions, &reserved))
        });
        if let Some(replication) = anywhere.clone() {
            adapters.push(Arc::new(AnywhereAdapter { replication, missing_reads }));
        }
        let environment = self.regions[at].1.environment().clone();
        let store = Store::new(RouteAdapter::new(adapters, patterns, reserved)).with_environment(environment);
        Ok(MirrorStore::new(store.combining("geo", self.regions.clone()), all_replicas, anywhere))
    }

    /// Checks the settings. Returns the underlying stores, the text for their records, and the
    /// index of the region of each pattern. Multi-primary patterns have the index after the last
    /// region.
    fn layout(&self) -> Result<(Vec<Member<'_>>, String, PatternMap<usize>)> {
        let mut patterns = self.anywhere_patterns()?;
        let mut settings = "regions with ".to_owned();
        for (pattern, region) in &self.patterns {
            write!(settings, "{pattern} in {region}, ").expect("a string can be written");
            patterns.insert(pattern.clone(), self.index(region)?);
        }
        write!(settings, "other keys in {}", self.regions[0].0).expect("a string can be written");
        let settings = join_settings(settings, &self.anywhere)?;
        for (name, store) in &self.regions {
            if Key::from_name(name)?.segments().count() > 1 {
                return Err(Error::invalid_input(format!("region {name:?} has a slash; use another name")));
            }
            if self.regions.iter().filter(|(other, _)| other == name).count() > 1 {
                return Err(Error::invalid_input(format!("region {name:?} is there twice; rename one")));
            }
            for capability in [Capability::Linearizable, Capability::ConditionalPut, Capability::Attributes] {
                store.require(capability)?;
            }
        }
        let member =
            |(name, store): (&String, _)| Member { role: Role::Region(name.clone()), store, can_join: false };
        let members: Vec<_> = self.regions.iter().map(|(name, store)| member((name, store))).collect();
        Ok((members, settings, patterns))
    }

    fn anywhere_patterns(&self) -> Result<PatternMap<usize>> {
        let anywhere = self.anywhere.iter().map(KeyPattern::new).collect::<Result<Vec<_>>>()?;
        let (mut patterns, records) = (PatternMap::default(), Prefix::new(FOLDER)?);
        // The records of combined stores need conditions, and differ between the regions.
        if anywhere.iter().any(|pattern| pattern.matches_some(&records)) {
            patterns.insert(KeyPattern::new(format!("{FOLDER}*/**"))?, 0);
        }
        anywhere.into_iter().for_each(|pattern| patterns.insert(pattern, self.regions.len()));
        Ok(patterns)
    }

    fn missing_reads(&self) -> Result<MissingReads> {
        let others = self.read_missing_from.iter().filter(|region| **region != self.region);
        let regions = others.map(|region| self.index(region)).collect::<Result<_>>()?;
        Ok(MissingReads { regions, timeout: self.read_timeout })
    }

    /// Returns the keys of the region at `index`.
    fn scope(&self, index: usize, regions: &Arc<PatternMap<usize>>, reserved: &ReservedKeys) -> Scope {
        let (primary, region) = (self.regions[index].0.clone(), Some((regions.clone(), index)));
        let parts = self.parts.get(&primary).cloned().unwrap_or_default();
        Scope {
            reserved: reserved.clone(),
            primary,
            parts,
            region,
            above: self.above.clone(),
            peers: Vec::new(),
        }
    }

    fn index(&self, region: &str) -> Result<usize> {
        self.regions.iter().position(|(name, _)| name == region).ok_or_else(|| {
            Error::invalid_input(format!("region {region:?} has no store; add it, or correct the name"))
        })
    }
}
