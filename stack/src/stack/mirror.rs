//! The settings of stores that are copied: `{ home, copies }` and `{ region, regions }`.

use std::{sync::OnceLock, time::Duration};

use leasehold_composites::{Geo, Mirror, MirrorStore};
use leasehold_core::{Error, ErrorKind, Key, KeyPattern, Limits, Result, Store, store_url::StoreUrl};
use leasehold_layers::Compress;
use leasehold_memory::Memory;
use serde::Deserialize;

use super::{
    OpenStack, Place, Stack,
    settings::{DurationText, LayerSettings},
    source::{Patterns, Source, member},
};

/// The stores and settings of a stack file with `copies` or `regions`, before they are opened.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum CopiedStores {
    /// A primary (setting `home`) and its replicas (setting `copies`).
    Mirror(Mirror),
    /// Stores in several regions.
    Geo(Geo),
}

impl CopiedStores {
    /// Opens the combined store, without the layers of the stack.
    ///
    /// # Errors
    /// Those of [`Mirror::open`] and [`Geo::open`].
    pub async fn open(self) -> Result<MirrorStore> {
        match self {
            Self::Mirror(mirror) => mirror.open().await,
            Self::Geo(geo) => geo.open().await,
        }
    }

    /// Names the parts of each primary. `members` are the underlying stores with their roles.
    pub(super) fn with_parts_of(self, members: &[(String, OpenStack)]) -> Self {
        match self {
            Self::Mirror(mirror) => Self::Mirror(mirror.home_parts(members[0].1.parts.clone())),
            Self::Geo(geo) => Self::Geo(
                members.iter().fold(geo, |geo, (name, region)| geo.region_parts(name, region.parts.clone())),
            ),
        }
    }
}

impl Stack {
    /// Applies the settings of this stack to `stores`, which are its opened
    /// [underlying stores](Self::members).
    ///
    /// Use it to restore a lost underlying store or to change the replicas. The stack cannot be
    /// opened then.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the stack has neither `copies`
    /// nor `regions`, or another number of underlying stores.
    pub fn copied_stores(&self, stores: &[Store]) -> Result<CopiedStores> {
        match &self.source {
            Source::Replicated(source) if source.members.len() == stores.len() => {
                Ok(self.declare_layers(source.configure(stores)?))
            }
            Source::Replicated(_) => {
                Err(Error::invalid_input("the stack has another number of underlying stores; open each one"))
            }
            _ => Err(Error::invalid_input(
                "the store has no replicas; use the stack file that has `copies` or `regions`",
            )),
        }
    }

    /// Adds the layers of this stack to `store`, which takes the place of its own store.
    ///
    /// Use it for a store that was restored from an underlying store.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if a setting is not valid.
    pub async fn open_over(&self, store: Store) -> Result<OpenStack> {
        Ok(self.build().await?.over(store))
    }

    /// Returns the text that the layers of this stack put before each key. It is empty, or ends
    /// with a slash.
    pub fn key_prefix(&self) -> String {
        let prefix = |(_, layer): &(usize, LayerSettings)| match layer {
            LayerSettings::Namespace(settings) => Some(format!("{}/", settings.name)),
            _ => None,
        };
        self.layers.iter().filter_map(prefix).collect()
    }

    /// Returns the layers of this stack that detect damage or change keys, and their prefix.
    pub(super) fn decoder(&self) -> Option<(String, impl Fn(Store) -> Result<Store> + Send + Sync + use<>)> {
        // A value of `Atomic` cannot be read in one underlying store alone. A registered layer may
        // change values, so that the layers above it would take all of them for damaged.
        let is_opaque = |it: &_| matches!(it, &LayerSettings::Atomic(_) | &LayerSettings::Registered(_));
        let layers = self.layers.iter().take_while(|(_, layer)| !is_opaque(layer));
        let above = Self { layers: layers.cloned().collect(), ..self.clone() };
        if above.changing_layers().is_empty() {
            return None;
        }
        let (prefix, encrypt) = (above.key_prefix(), OnceLock::new());
        let add = move |store: Store| -> Result<Store> {
            above.layers.iter().try_fold(store, |store, (_, layer)| {
                Ok(match layer {
                    LayerSettings::Compress(_) => store.layer(Compress::default()),
                    LayerSettings::Encrypt(settings) => {
                        store.layer(encrypt.get_or_init(|| settings.build()).clone()?)
                    }
                    LayerSettings::Namespace(settings) => store.namespace(settings.name.as_str())?,
                    LayerSettings::Verify(settings) => store.layer(settings.build()),
                    _ => store,
                })
            })
        };
        Some((prefix, add))
    }

    /// Lets `stores` read through these layers.
    fn declare_layers(&self, stores: CopiedStores) -> CopiedStores {
        let Some((prefix, add)) = self.decoder() else { return stores };
        match stores {
            CopiedStores::Mirror(mirror) => CopiedStores::Mirror(mirror.layers_above(&prefix, add)),
            CopiedStores::Geo(geo) => CopiedStores::Geo(geo.layers_above(&prefix, add)),
        }
    }
}

/// Brings the writes of multi-primary keys from all regions into that of this process.
///
/// Work on all keys needs this first, because it lists and reads only that region.
///
/// # Errors
/// Returns [`Unavailable`](ErrorKind::Unavailable) if a key was not merged, and the first error
/// of a store.
pub async fn merge_regions(stack: &Stack) -> Result<()> {
    for stack in stack.with_descendants() {
        if matches!(&stack.source, Source::Replicated(source) if source.writes_anywhere())
            && let Some(regions) = stack.open_as_member().await?.mirrors.pop()
            && regions.merge_regions().await?.failed > 0
        {
            let message = "some multi-primary keys could not be merged; run `leasehold maintain` first";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
    }
    Ok(())
}

/// Returns an empty store in memory with the layers of `stack`, in place of a missing one.
///
/// # Errors
/// The errors of [`open_over`](Stack::open_over).
pub async fn open_stand_in(stack: &Stack) -> Result<Store> {
    // SQLite has the same limit for a value as memory, and directories and buckets have none.
    let memory = match stack.stores().iter().any(|url| StoreUrl(url).scheme() == Some("sqlite")) {
        true => Memory::stand_in(),
        false => Memory::stand_in().limits(Limits::default()),
    };
    Ok(stack.open_over(Store::new(memory)).await?.store)
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct MirrorSettings {
    /// The store that decides all writes.
    #[serde(rename = "home")]
    primary: String,
    /// The stores that follow it.
    #[serde(rename = "copies")]
    replicas: Vec<String>,
    /// The number of replicas for which a write waits, or `true` for all. The default is `false`.
    wait_for_copies: Option<AllOrCount>,
    /// Whether reads use a replica while the primary fails. The default is `false`.
    #[serde(default)]
    failover_reads: bool,
    /// The time after which a read asks a replica. The default is 2 seconds.
    read_timeout: Option<DurationText>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "wait-for-copies is true, false or a number of replicas")]
enum AllOrCount {
    All(bool),
    Count(usize),
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct GeoSettings {
    /// The name of the region in which this process runs.
    region: String,
    /// All regions.
    regions: Vec<RegionSettings>,
    /// The keys that every region writes. They have no primary and no conditions.
    write_anywhere: Option<Patterns>,
    /// The regions that a read asks for such a key if its own has never seen it, the nearest first.
    #[serde(default)]
    read_missing_from: Vec<String>,
    /// The time after which a read asks the next region. The default is 2 seconds.
    read_timeout: Option<DurationText>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RegionSettings {
    /// The name of the region.
    name: String,
    /// Its store.
    url: String,
    /// The keys whose primary it is.
    keys: Option<Patterns>,
}

/// Stores that are copied to each other.
#[derive(Clone, Debug)]
pub(super) struct ReplicatedSource {
    /// Each store with its role.
    pub(super) members: Vec<(String, Stack)>,
    kind: Kind,
    read_timeout: Option<Duration>,
    /// Whether regions read each key in its primary.
    pub(super) reads_primaries: bool,
}

#[derive(Clone, Debug)]
enum Kind {
    /// The first underlying store is the primary.
    Mirror { wait_for_copies: usize, failover_reads: bool },
    /// The region of this process, and the patterns of each underlying store. The first one
    /// has none.
    Geo { region: String, patterns: Vec<Vec<String>>, anywhere: Vec<String>, read_missing_from: Vec<String> },
}

impl MirrorSettings {
    pub(super) fn check(self, place: Place<'_>) -> Result<ReplicatedSource> {
        if self.replicas.is_empty() {
            return Err(Error::invalid_input(
                "copies has at least one URL; for a single store, write its URL",
            ));
        }
        let mut members = vec![("home".to_owned(), member(&self.primary, place)?)];
        for (index, url) in self.replicas.iter().enumerate() {
            members.push((format!("copy {}", index + 1), member(url, place)?));
        }
        let wait_for_copies = match self.wait_for_copies {
            None | Some(AllOrCount::All(false)) => 0,
            Some(AllOrCount::All(true)) => self.replicas.len(),
            Some(AllOrCount::Count(count)) => count,
        };
        let Self { failover_reads, read_timeout, .. } = self;
        let read_timeout = read_timeout.map(|DurationText(time)| time);
        Ok(ReplicatedSource {
            members,
            kind: Kind::Mirror { wait_for_copies, failover_reads },
            read_timeout,
            reads_primaries: false,
        })
    }
}

impl GeoSettings {
    pub(super) fn check(mut self, place: Place<'_>) -> Result<ReplicatedSource> {
        let anywhere = self.write_anywhere.map_or_else(Vec::new, Patterns::into_vec);
        for pattern in &anywhere {
            KeyPattern::new(pattern)?;
        }
        if anywhere.is_empty() && !self.read_missing_from.is_empty() {
            return Err(Error::invalid_input(
                "read-missing-from applies only to multi-primary keys; remove it",
            ));
        }
        let others = self.regions.iter().filter(|region| region.keys.is_none()).count();
        if others != 1 || self.regions.len() < 2 {
            return Err(Error::invalid_input(
                "regions has at least two entries, and one of them has no keys: it is the primary of all others",
            ));
        }
        let is_unknown = |name: &&String| !self.regions.iter().any(|region| region.name == **name);
        if let Some(name) = [&self.region].into_iter().chain(&self.read_missing_from).find(is_unknown) {
            let message = format!("region {name:?} is not one of the regions; add it there");
            return Err(Error::invalid_input(message));
        }
        self.regions.sort_by_key(|region| region.keys.is_some());
        let (mut members, mut patterns) = (Vec::new(), Vec::new());
        for RegionSettings { name, url, keys } in self.regions {
            let keys = keys.map_or_else(Vec::new, Patterns::into_vec);
            for pattern in &keys {
                KeyPattern::new(pattern)?;
            }
            members.push((name, member(&url, place)?));
            patterns.push(keys);
        }
        let read_timeout = self.read_timeout.map(|DurationText(time)| time);
        let Self { region, read_missing_from, .. } = self;
        Ok(ReplicatedSource {
            members,
            kind: Kind::Geo { region, patterns, anywhere, read_missing_from },
            read_timeout,
            reads_primaries: false,
        })
    }
}

impl ReplicatedSource {
    pub(super) fn is_mirror(&self) -> bool {
        matches!(self.kind, Kind::Mirror { .. })
    }

    /// Returns `true` if a read can return the value of a replica, which can be outdated.
    pub(super) fn reads_copies(&self) -> bool {
        !matches!(self.kind, Kind::Mirror { failover_reads: false, .. })
    }

    /// Returns the time for which a read or a start waits for a store that has replicas, or is one.
    pub(super) fn read_timeout(&self) -> Duration {
        self.read_timeout.unwrap_or(Mirror::DEFAULT_READ_TIMEOUT)
    }

    /// Returns `true` if a write returns only after some or all replicas have it.
    pub(super) fn waits_for_replicas(&self) -> bool {
        matches!(self.kind, Kind::Mirror { wait_for_copies: 1.., .. })
    }

    /// Returns the index of the primary of a mirror, or of the region of this process.
    pub(super) fn own_index(&self) -> usize {
        let Kind::Geo { region, .. } = &self.kind else { return 0 };
        self.members.iter().position(|(name, _)| name == region).unwrap_or(0)
    }

    /// Returns `true` for regions, and `false` for a mirror.
    pub(super) fn has_regions(&self) -> bool {
        matches!(self.kind, Kind::Geo { .. })
    }

    /// Returns `true` if `key` is a multi-primary key.
    pub(super) fn writes_anywhere_to(&self, key: &str) -> bool {
        let (Kind::Geo { anywhere, .. }, Ok(key)) = (&self.kind, Key::from_stored(key)) else { return false };
        anywhere.iter().any(|pattern| KeyPattern::new(pattern).is_ok_and(|it| it.matches(&key)))
    }

    /// Returns `true` if the regions have multi-primary keys.
    pub(super) fn writes_anywhere(&self) -> bool {
        matches!(&self.kind, Kind::Geo { anywhere, .. } if !anywhere.is_empty())
    }

    /// Removes the setting `failover-reads`.
    pub(super) fn disable_failover(&mut self) {
        if let Kind::Mirror { failover_reads, .. } = &mut self.kind {
            *failover_reads = false;
        }
    }

    fn configure(&self, stores: &[Store]) -> Result<CopiedStores> {
        match &self.kind {
            Kind::Mirror { wait_for_copies, failover_reads } => {
                let mut mirror = Mirror::new(stores[0].clone());
                for copy in &stores[1..] {
                    mirror = mirror.copy(copy.clone());
                }
                if *wait_for_copies == stores.len() - 1 {
                    // This includes the replicas that a caller adds to the result.
                    mirror = mirror.wait_for_copies();
                } else {
                    mirror = mirror.write_quorum(*wait_for_copies);
                }
                if *failover_reads {
                    mirror = mirror.failover_reads();
                }
                if let Some(time) = self.read_timeout {
                    mirror = mirror.read_timeout(time);
                }
                Ok(CopiedStores::Mirror(mirror))
            }
            Kind::Geo { region, patterns, anywhere, read_missing_from } => {
                let mut geo = Geo::at(region);
                for (((name, _), store), patterns) in self.members.iter().zip(stores).zip(patterns) {
                    geo = geo.region(name, store.clone());
                    for pattern in patterns {
                        geo = geo.keys(pattern, name)?;
                    }
                }
                for pattern in anywhere {
                    geo = geo.write_anywhere(pattern)?;
                }
                for region in read_missing_from {
                    geo = geo.read_missing_from(region);
                }
                if let Some(time) = self.read_timeout {
                    geo = geo.read_timeout(time);
                }
                Ok(CopiedStores::Geo(if self.reads_primaries { geo.read_primaries() } else { geo }))
            }
        }
    }
}
