//! The settings: the record that says which partitions a log has.

use std::ops::RangeInclusive;

use leasehold_core::{Error, Result};
use leasehold_formats::log::{EXTENDED_FORMAT, FORMAT, NEWEST_FORMAT};
use serde::{Deserialize, Serialize};

use crate::{Retention, blocks::Layout, record::Record};

/// The next step for a log that has messages, and no settings.
pub(crate) const LOST_SETTINGS_ADVICE: &str = "get them from a replica, restore a snapshot into this store, or run \
    `leasehold log repair --cut` if none has the log";
/// The possible numbers of partitions in a generation.
const PARTITIONS: RangeInclusive<u32> = 1..=256;
/// The limit of the generations of a log.
pub(crate) const MAX_GENERATIONS: usize = 1024;
const MAX_NAME_BYTES: usize = 128;

/// The settings of a log. They are never deleted, so no generation is used twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// A random id. A log that is deleted and created again has another one.
    pub(crate) id: String,
    pub(crate) exclusive: bool,
    pub(crate) state: State,
    /// The generations, with consecutive numbers. All but the last one are closed.
    pub(crate) generations: Vec<Generation>,
    /// The number of the first generations that have no message, and that no group owes.
    ///
    /// It only saves requests, so an earlier release may drop it. Each group has an offset in a
    /// later generation.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) empty_generations: usize,
    pub(crate) retention: Retention,
    /// The name of the backup from which the log was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restored_from: Option<String>,
    /// The checksum of the log's other keys at the end of that restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restored_checksum: Option<u32>,
    /// The stores that have the segments, unless that is the store of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) blocks: Option<Layout>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum State {
    Open,
    /// The last generation is being closed. The next one gets this number of partitions.
    Resizing(u32),
    Restoring,
    Deleting,
    Deleted,
}

/// The partitions of a log between two resizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Generation {
    pub(crate) number: u32,
    pub(crate) partitions: u32,
}

impl Settings {
    /// Returns the last generation.
    pub(crate) fn current(&self) -> Generation {
        *self.generations.last().expect("valid settings have a generation")
    }

    /// Returns a view without the [empty generations](Self::empty_generations). Never store it.
    pub(crate) fn without_empty(&self) -> Self {
        let generations = self.generations[self.empty_generations..].to_vec();
        Self { generations, empty_generations: 0, ..self.clone() }
    }

    pub(crate) fn generation(&self, number: u32) -> Option<Generation> {
        self.generations.iter().copied().find(|generation| generation.number == number)
    }
}

impl Record for Settings {
    fn is_valid(&self) -> bool {
        let is_valid = |it: &Generation| PARTITIONS.contains(&it.partitions) && it.number < u32::MAX / 2;
        (1..=MAX_GENERATIONS).contains(&self.generations.len())
            && self.empty_generations < self.generations.len()
            && self.generations.iter().all(is_valid)
            && self.generations.windows(2).all(|pair| pair[0].number + 1 == pair[1].number)
            && !matches!(self.state, State::Resizing(partitions) if !PARTITIONS.contains(&partitions))
            && self.blocks.as_ref().is_none_or(Layout::is_valid)
    }

    fn format(&self) -> u8 {
        match self.blocks {
            _ if self.retention.removes_consumed() => NEWEST_FORMAT,
            Some(_) => EXTENDED_FORMAT,
            None => FORMAT,
        }
    }
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

pub(crate) fn check_partitions(count: u32) -> Result<()> {
    if PARTITIONS.contains(&count) {
        return Ok(());
    }
    Err(Error::invalid_input(format!("a log cannot have {count} partitions; use 1 to {}", PARTITIONS.end())))
}

/// Checks the name of a log or a group. `subject` says which.
pub(crate) fn check_name(subject: &str, name: &str) -> Result<()> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if is_valid {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "{name:?} is not a name for a {subject}; use up to {MAX_NAME_BYTES} letters, digits, dots, hyphens and \
         underscores, and start with a letter or a digit"
    )))
}
