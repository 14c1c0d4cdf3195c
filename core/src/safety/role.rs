//! The kinds of combined stores, and the roles of their underlying stores.
//!
//! Released programs compare and print the stored texts, so these keep their bytes. This module is
//! the only one that interprets them.

use std::{fmt, iter};

use serde::{Deserialize, Serialize};

/// The kind of a combined store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A hot store and a cold one.
    Tiered,
    /// A primary and its replicas.
    Mirror,
    /// Regions, which are replicas of each other.
    Regions,
    /// An old store and the one that replaces it.
    Migration,
    /// Stores that divide the keys by patterns.
    Route,
    /// Stores that divide the keys by a hash.
    Partitions,
}

impl Kind {
    /// Returns the kind that stored settings describe, or `None` for one of a newer release.
    pub fn of_settings(settings: &str) -> Option<Self> {
        [Self::Tiered, Self::Mirror, Self::Regions, Self::Migration, Self::Route, Self::Partitions]
            .into_iter()
            .find(|kind| settings.starts_with(kind.as_str()))
    }

    /// Returns the start of the stored settings, such as `a mirror`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Tiered => "a tiered store",
            Self::Mirror => "a mirror",
            Self::Regions => "regions",
            Self::Migration => "a migration",
            Self::Route => "a route",
            Self::Partitions => "partitions",
        }
    }

    /// Returns the subcommand of `leasehold` that changes the underlying stores.
    pub const fn command(self) -> &'static str {
        match self {
            Self::Tiered => "tier",
            Self::Mirror | Self::Regions => "mirror",
            Self::Migration => "migrate",
            Self::Route => "routes",
            Self::Partitions => "partitions",
        }
    }
}

/// Returns the patterns in the stored settings of a route, each with the number of its store.
pub(super) fn routes(settings: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut rest = settings.strip_prefix("a route with ").unwrap_or_default();
    iter::from_fn(move || {
        let (pattern, after) = rest.split_once(" in store ")?;
        let number;
        (number, rest) = after.split_once(", ").unwrap_or((after, ""));
        Some((pattern, number.parse().ok()?))
    })
}

/// The part of a store in a combined store. It is displayed as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Role {
    /// The store that has the keys of a tiered store, and stubs in place of cold values.
    Hot,
    /// The store that has the unused values of a tiered store.
    Cold,
    /// The primary, which accepts the writes of a mirror.
    Primary,
    /// A replica of a mirror. The first has the number 1.
    Replica(usize),
    /// A region, with its name.
    Region(String),
    /// A store of a route or of partitions. The first has the number 1.
    Store(usize),
    /// The store that a migration replaces while processes use it.
    Old,
    /// The store that a migration replaces while no process uses it.
    OldOffline,
    /// The store to which a migration copies.
    New,
    /// The old store of a migration, after it was allowed to accept writes again.
    Released,
    /// A store that had lost its record when it left a combined store.
    Former,
    /// A role of a newer release, or one that exists only during a change of underlying stores.
    Other(String),
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hot => f.write_str("the hot store"),
            Self::Cold => f.write_str("the cold store"),
            Self::Primary => f.write_str("home"),
            Self::Replica(number) => write!(f, "copy {number}"),
            Self::Region(name) => write!(f, "region {name}"),
            Self::Store(number) => write!(f, "store {number}"),
            Self::Old => f.write_str("the old store"),
            Self::OldOffline => f.write_str("the old store of an offline migration"),
            Self::New => f.write_str("the new store"),
            Self::Released => f.write_str("a released store"),
            Self::Former => f.write_str("a former member"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl From<String> for Role {
    fn from(text: String) -> Self {
        let rest = text.split_once(' ').map_or("", |(_, rest)| rest);
        let (number, region) = (rest.parse().unwrap_or(0), Self::Region(rest.to_owned()));
        let numbered = [Self::Replica(number), Self::Store(number), region];
        [
            Self::Hot,
            Self::Cold,
            Self::Primary,
            Self::Old,
            Self::OldOffline,
            Self::New,
            Self::Released,
            Self::Former,
        ]
        .into_iter()
        .chain(numbered)
        .find(|role| role.to_string() == text)
        .unwrap_or(Self::Other(text))
    }
}

impl From<Role> for String {
    fn from(role: Role) -> Self {
        role.to_string()
    }
}
