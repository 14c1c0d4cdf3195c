//! The setting `store`: one store, or several that are combined.

use std::{fmt, time::Duration};

use leasehold_core::{Error, KeyPattern, Result};
use serde::{Deserialize, Deserializer, de};
use toml::Spanned;

use super::{
    Place, Stack,
    build::MIN_DISK_SIZE,
    error::{at_line, line_number},
    mirror::{GeoSettings, MirrorSettings, ReplicatedSource},
    settings::{DurationText, SizeText},
};

/// The number of stack files that can contain each other.
const MAX_DEPTH: usize = 8;

/// The store below the layers of a stack.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// The URL of a store.
    Url(String),
    /// Stores for different keys. Only the last one has no patterns.
    Route(Vec<RouteEntry>),
    /// A store for the values in use, and one for the others.
    Tiered(Box<TieredSource>),
    /// A store, and the one that replaces it.
    Migration(Box<[Stack; 2]>),
    /// Stores that are copied to each other.
    Replicated(Box<ReplicatedSource>),
    /// Stores that each have some of the partitions.
    Partitioned(PartitionedSource),
}

impl Source {
    /// Returns the stacks that this one combines.
    pub(super) fn members(&self) -> Vec<&Stack> {
        match self {
            Self::Url(_) => Vec::new(),
            Self::Route(entries) => entries.iter().map(|entry| &entry.stack).collect(),
            Self::Tiered(tiered) => vec![&tiered.hot, &tiered.cold],
            Self::Migration(stores) => stores.iter().collect(),
            Self::Partitioned(source) => source.stacks.iter().collect(),
            Self::Replicated(source) => source.members.iter().map(|(_, stack)| stack).collect(),
        }
    }

    pub(super) fn members_mut(&mut self) -> Vec<&mut Stack> {
        match self {
            Self::Url(_) => Vec::new(),
            Self::Route(entries) => entries.iter_mut().map(|entry| &mut entry.stack).collect(),
            Self::Tiered(tiered) => vec![&mut tiered.hot, &mut tiered.cold],
            Self::Migration(stores) => stores.iter_mut().collect(),
            Self::Partitioned(source) => source.stacks.iter_mut().collect(),
            Self::Replicated(source) => source.members.iter_mut().map(|(_, stack)| stack).collect(),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct RouteEntry {
    pub(super) patterns: Vec<String>,
    pub(super) stack: Stack,
}

#[derive(Clone, Debug)]
pub(super) struct TieredSource {
    pub(super) hot: Stack,
    pub(super) cold: Stack,
    pub(super) min_idle: Option<Duration>,
    pub(super) min_bytes: Option<u64>,
    pub(super) max_hot_bytes: Option<u64>,
    pub(super) grace: Option<Duration>,
    pub(super) promote: Option<u64>,
}

/// The setting as it is written in the file.
pub(super) enum SourceSettings {
    Url(String),
    Route(Vec<Spanned<EntrySettings>>),
    Tiered(TieredSettings),
    Migration(MigrationSettings),
    Mirror(MirrorSettings),
    Geo(GeoSettings),
    Partitioned(PartitionedSettings),
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct TieredSettings {
    /// The store for values that are in use.
    hot: String,
    /// The store for the others.
    cold: String,
    /// The time without use after which a value moves. The default is 7 days.
    min_idle: Option<DurationText>,
    /// The size of the smallest value that moves. The default is 128 KiB.
    min_bytes: Option<SizeText>,
    /// The capacity of the hot store. Values also move when it fills up.
    max_hot_bytes: Option<SizeText>,
    /// The time for which an unused cold value stays. The default is 7 days.
    grace: Option<DurationText>,
    /// The space in the hot store for copies of cold values that are read repeatedly.
    promote: Option<SizeText>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MigrationSettings {
    /// The store that is replaced.
    old: String,
    /// The store that replaces it.
    new: String,
}

#[derive(Clone, Debug)]
pub(super) struct PartitionedSource {
    pub(super) stacks: Vec<Stack>,
    pub(super) segments: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PartitionedSettings {
    /// The stores. The first one has the table of the partitions.
    partitions: Vec<String>,
    /// The number of segments of a key that choose its store. By default, the whole key counts.
    segments: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EntrySettings {
    /// The keys of this store. The last entry has all other keys, and no patterns.
    keys: Option<Patterns>,
    /// The store.
    url: String,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "keys is a pattern such as \"wal/**\", or a list of patterns")]
pub(super) enum Patterns {
    One(String),
    Several(Vec<String>),
}

impl Patterns {
    pub(super) fn into_vec(self) -> Vec<String> {
        match self {
            Self::One(pattern) => vec![pattern],
            Self::Several(patterns) => patterns,
        }
    }
}

impl<'de> Deserialize<'de> for SourceSettings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl<'de> de::Visitor<'de> for Visitor {
            type Value = SourceSettings;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(
                    "a string with the URL of a store, a list of stores, { hot, cold }, { old, new }, \
                     { home, copies }, { region, regions }, or { partitions }",
                )
            }

            fn visit_str<E: de::Error>(self, url: &str) -> Result<SourceSettings, E> {
                Ok(SourceSettings::Url(url.to_owned()))
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, stores: A) -> Result<SourceSettings, A::Error> {
                Vec::deserialize(de::value::SeqAccessDeserializer::new(stores)).map(SourceSettings::Route)
            }

            fn visit_map<A: de::MapAccess<'de>>(self, settings: A) -> Result<SourceSettings, A::Error> {
                // The first names decide which settings the others must belong to.
                let settings = toml::Table::deserialize(de::value::MapAccessDeserializer::new(settings))?;
                let has = |names: [&str; 2]| names.into_iter().any(|name| settings.contains_key(name));
                let result = if has(["old", "new"]) {
                    settings.try_into().map(SourceSettings::Migration)
                } else if has(["home", "copies"]) {
                    settings.try_into().map(SourceSettings::Mirror)
                } else if has(["region", "regions"]) {
                    settings.try_into().map(SourceSettings::Geo)
                } else if has(["partitions", "segments"]) {
                    settings.try_into().map(SourceSettings::Partitioned)
                } else {
                    settings.try_into().map(SourceSettings::Tiered)
                };
                result.map_err(|error| de::Error::custom(error.message()))
            }
        }

        deserializer.deserialize_any(Visitor)
    }
}

impl SourceSettings {
    /// Checks the setting, and reads the stack files that it contains.
    ///
    /// The setting is at `line` of `text`, which is in `place`.
    pub(super) fn check(self, text: &str, line: usize, place: Place<'_>) -> Result<Source> {
        let copied = |source: Result<ReplicatedSource>| {
            let source = source.map_err(|error| at_line(line, error.message().into()))?;
            Ok(Source::Replicated(Box::new(source)))
        };
        let entries = match self {
            Self::Mirror(settings) => return copied(settings.check(place)),
            Self::Geo(settings) => return copied(settings.check(place)),
            Self::Url(url) if url.is_empty() || Stack::is_stack_file(&url) => {
                let message = "store is the URL of a store, such as \"fs:/var/lib/app\" or \"s3://bucket\"";
                return Err(at_line(line, message.into()));
            }
            Self::Url(url) => return Ok(Source::Url(place.resolve(&url))),
            Self::Route(entries) if entries.len() < 2 => {
                let message = "a list has at least two stores; for a single one, write store = \"URL\"";
                return Err(at_line(line, message.into()));
            }
            Self::Route(entries) => entries,
            Self::Tiered(settings) => {
                let tiered = settings.check(place).map_err(|error| at_line(line, error.message().into()))?;
                return Ok(Source::Tiered(Box::new(tiered)));
            }
            Self::Migration(MigrationSettings { old, new }) => {
                let member =
                    |url: &str| member(url, place).map_err(|error| at_line(line, error.message().into()));
                return Ok(Source::Migration(Box::new([member(&old)?, member(&new)?])));
            }
            Self::Partitioned(PartitionedSettings { partitions, segments }) => {
                if partitions.is_empty() {
                    return Err(at_line(line, "partitions need at least one URL".into()));
                }
                let member =
                    |url: &String| member(url, place).map_err(|error| at_line(line, error.message().into()));
                let stacks = partitions.iter().map(member).collect::<Result<_>>()?;
                return Ok(Source::Partitioned(PartitionedSource { stacks, segments }));
            }
        };
        let mut checked: Vec<RouteEntry> = Vec::with_capacity(entries.len());
        let last = entries.len() - 1;
        for (position, entry) in entries.into_iter().enumerate() {
            let line = line_number(text, entry.span().start);
            let entry = entry.into_inner().check(position == last, &checked, place);
            checked.push(entry.map_err(|error| at_line(line, error.message().into()))?);
        }
        Ok(Source::Route(checked))
    }
}

impl EntrySettings {
    fn check(self, is_last: bool, earlier: &[RouteEntry], place: Place<'_>) -> Result<RouteEntry> {
        let patterns = self.keys.map_or_else(Vec::new, Patterns::into_vec);
        for pattern in &patterns {
            KeyPattern::new(pattern)?;
        }
        let invalid = |problem: &str| Err(Error::invalid_input(problem));
        match (patterns.is_empty(), is_last) {
            (true, false) => {
                return invalid(
                    "the store needs keys, for example keys = \"wal/**\"; only the last one has none",
                );
            }
            (false, true) => {
                return invalid("the last store has all other keys; remove keys, or add a store below");
            }
            _ => {}
        }
        let stack = member(&self.url, place)?;
        let is_used = |url: &str| earlier.iter().any(|entry| entry.stack.secret_urls().contains(&url));
        // Each `mem:` is another store.
        if stack.secret_urls().into_iter().any(|url| url != "mem:" && is_used(url)) {
            return invalid(
                "the list has this store already; write all patterns there: keys = [\"a/**\", \"b/**\"]",
            );
        }
        Ok(RouteEntry { patterns, stack })
    }
}

impl TieredSettings {
    fn check(self, place: Place<'_>) -> Result<TieredSource> {
        let promote = self.promote.map(|SizeText(bytes)| bytes);
        if promote.is_some_and(|bytes| bytes < MIN_DISK_SIZE) {
            return Err(Error::invalid_input("promote is at least \"64MiB\"; for no copies, leave it out"));
        }
        Ok(TieredSource {
            promote,
            hot: member(&self.hot, place)?,
            cold: member(&self.cold, place)?,
            min_idle: self.min_idle.map(|DurationText(time)| time),
            min_bytes: self.min_bytes.map(|SizeText(bytes)| bytes),
            max_hot_bytes: self.max_hot_bytes.map(|SizeText(bytes)| bytes),
            grace: self.grace.map(|DurationText(time)| time),
        })
    }
}

/// Returns the stack at `url`, one of several stores in a file.
pub(super) fn member(url: &str, place: Place<'_>) -> Result<Stack> {
    if place.depth == MAX_DEPTH {
        return Err(Error::invalid_input(
            "too many stack files contain each other; does one contain itself?",
        ));
    }
    Stack::from_url_at(url, Place { depth: place.depth + 1, ..place })
}
