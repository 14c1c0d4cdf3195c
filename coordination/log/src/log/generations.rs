//! Compares the settings of a log with its keys. A recovery can return older settings, or none.

use std::collections::BTreeMap;

use futures_util::TryStreamExt;
use leasehold_core::{Result, Store};
use leasehold_formats::log::{ROOT, SETTINGS};

use super::{Log, cut::check_has_layers, folder};
use crate::{
    Retention,
    damage::damaged,
    record,
    retry::retry,
    settings::{Generation, MAX_GENERATIONS, Settings, State, check_partitions},
};

/// The partitions that have keys, by the number of their generation.
#[derive(Default)]
pub(crate) struct StoredGenerations(BTreeMap<u32, Counts>);

/// The numbers of partitions in a generation, each up to the last one that has such a key.
#[derive(Clone, Copy, Default)]
struct Counts {
    with_keys: u32,
    /// A resize writes roots before the settings, so only other keys prove that these are old.
    with_messages: u32,
}

impl StoredGenerations {
    /// Lists the keys in `folder`. Read the settings afterwards, or a resize looks like damage.
    pub(crate) async fn list(store: &Store, folder: &str) -> Result<Self> {
        let list = || async {
            let (mut entries, mut stored) = (store.list(folder).stream(), Self::default());
            while let Some(entry) = entries.try_next().await? {
                stored.add(&entry.key[folder.len()..]);
            }
            Ok(stored)
        };
        retry(store, list).await
    }

    /// Returns `true` if a partition has messages that `settings` do not know.
    pub(crate) fn exceed(&self, settings: &Settings) -> bool {
        self.0.range(settings.generations[0].number..).any(|(number, counts)| {
            counts.with_messages > settings.generation(*number).map_or(0, |known| known.partitions)
        })
    }

    /// Returns the first generation with messages of a log that has no settings.
    ///
    /// The `found` settings can be those of a deleted log with the same name.
    pub(crate) fn without_settings(&self, found: Option<&Settings>) -> Option<Generation> {
        let first = match found {
            Some(deleted) if deleted.state == State::Deleted => deleted.current().number + 1,
            Some(_) => return None,
            None => 0,
        };
        let (&number, counts) = self.0.range(first..).find(|(_, counts)| counts.with_messages > 0)?;
        Some(Generation { number, partitions: counts.with_keys })
    }

    /// Adds the partitions that `settings` lack, and begins a resize.
    ///
    /// The last generation may have had more partitions, so new messages get another one. Otherwise
    /// the messages of one key could be in two open partitions.
    pub(super) fn extend(&self, settings: &mut Settings) -> Result<()> {
        let (first, current) = (settings.generations[0].number, settings.current().number);
        let last = self.0.last_key_value().map_or(current, |(last, _)| current.max(*last));
        if (last - first) as usize + 1 >= MAX_GENERATIONS {
            return Err(damaged(format!("the log has keys of generation {last}, which exceeds its limit")));
        }
        let generation = |number| {
            let stored = self.0.get(&number).copied().unwrap_or_default();
            let partitions = match (settings.generation(number), settings.state) {
                (Some(known), _) => known.partitions.max(stored.with_messages),
                (None, State::Resizing(count)) if number == current + 1 => count.max(stored.with_keys),
                (None, _) => stored.with_keys.max(1),
            };
            Generation { number, partitions }
        };
        settings.generations = (first..=last).map(generation).collect();
        settings.state = State::Resizing(settings.current().partitions);
        Ok(())
    }

    /// Counts a key, whose `name` starts after the folder of the log.
    fn add(&mut self, name: &str) {
        let (generation, partition, is_message) = match Vec::from_iter(name.split('/'))[..] {
            [generation, "groups", _, "offsets", partition] => (generation, partition, false),
            [generation, partition, kind, ..] => (generation, partition, kind != ROOT),
            _ => return,
        };
        let (Ok(generation), Ok(partition)) = (generation.parse(), partition.parse::<u32>()) else { return };
        let count = partition.saturating_add(1);
        if check_partitions(count).is_ok() {
            let counts = self.0.entry(generation).or_default();
            counts.with_keys = counts.with_keys.max(count);
            counts.with_messages = counts.with_messages.max(if is_message { count } else { 0 });
        }
    }
}

impl Log {
    /// Writes settings for the log `name`, if it has messages and has lost its settings.
    ///
    /// Returns `true` in that case. The log is then shared, and has no retention and no block
    /// stores. Call [`cut_at_gaps`](Self::cut_at_gaps) before it is used.
    #[doc(hidden)]
    pub async fn replace_lost_settings(store: &Store, name: &str, is_dry_run: bool) -> Result<bool> {
        let folder = folder(name)?;
        let stored = StoredGenerations::list(store, &folder).await?;
        let found = Self::find(store, &folder).await?.map(|(_, settings)| settings);
        let Some(first) = stored.without_settings(found.as_ref()) else { return Ok(false) };
        if let Some(entry) = store.list(&folder).stream().try_next().await? {
            check_has_layers(store, &entry.key).await?;
        }
        let mut settings = Settings {
            id: store.environment().random_id(),
            exclusive: false,
            state: State::Open,
            generations: vec![first],
            empty_generations: 0,
            retention: Retention::default(),
            restored_from: None,
            restored_checksum: None,
            blocks: None,
        };
        stored.extend(&mut settings)?;
        if !is_dry_run {
            let create = |old: Option<Settings>| {
                Ok(old.filter(|old| Some(old) != found.as_ref()).unwrap_or_else(|| settings.clone()))
            };
            record::update(store, &format!("{folder}{SETTINGS}"), create).await?;
        }
        Ok(true)
    }
}
