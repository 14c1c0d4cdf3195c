//! Chooses the offsets of groups that a backup saves.
//!
//! A group can append to another log, as it does with dead letters, before it commits a message. If
//! a backup had that commit but not the append, the message would be lost. So the offsets of all
//! logs are read before the first log is saved.

use std::collections::{BTreeMap, HashMap};

use leasehold_core::{ErrorKind, Result, Store};
use leasehold_formats::log::LOGS;

use super::Frame;
use crate::{
    Log, Position,
    damage::needs_cut,
    progress::{FencedProgress, Offsets, Progress, progress_key, read_groups},
    settings::Settings,
};

/// The offsets of the groups of one log, by their names.
type Groups = BTreeMap<String, Offsets>;

/// The offsets of all groups in a namespace, from before any of its logs was saved.
#[derive(Debug, Default)]
pub struct EarlyOffsets {
    /// The start of the keys of the namespace.
    prefix: Option<String>,
    by_log_id: HashMap<String, Groups>,
}

impl EarlyOffsets {
    /// Reads the offsets in the namespace of the log in `folder`, unless it has them already.
    ///
    /// # Errors
    /// The error of the store. A damaged log is left out, because its own archive reports it.
    pub async fn read_beside(&mut self, store: &Store, folder: &str) -> Result<()> {
        let prefix = folder.rsplit_once(LOGS).map_or("", |(prefix, _)| prefix);
        if self.prefix.as_deref() == Some(prefix) {
            return Ok(());
        }
        *self = Self { prefix: Some(prefix.to_owned()), ..Self::default() };
        let list = async {
            match prefix.strip_suffix('/') {
                Some(name) => Log::list(&store.namespace(name)?).await,
                None => Log::list(store).await,
            }
        };
        let names = unless_damaged(list.await)?;
        for name in names.iter().filter(|_| names.len() > 1) {
            let found = Log::find(store, &format!("{prefix}{LOGS}{name}/")).await;
            if let Some((log, settings)) = unless_damaged(found)? {
                let groups = unless_damaged(read_groups(&log, &settings).await)?;
                self.by_log_id.insert(settings.id, groups);
            }
        }
        Ok(())
    }
}

/// The offsets of the groups of one log, from before its partitions are saved.
#[derive(Debug)]
pub(super) struct SavedGroups {
    log: Log,
    early: Groups,
    current: Groups,
}

impl SavedGroups {
    /// Reads the offsets. None of them is then ahead of the saved end of its partition.
    pub(super) async fn read(log: &Log, settings: &Settings, early: &EarlyOffsets) -> Result<Self> {
        let early = early.by_log_id.get(&settings.id).cloned().unwrap_or_default();
        Ok(Self { log: log.clone(), early, current: read_groups(log, settings).await? })
    }

    /// Checks that no group has committed messages after `end`. The log has lost these.
    pub(super) fn check_end(&self, end: Position) -> Result<()> {
        let place = (end.generation, end.partition);
        let is_ahead =
            |offsets: &Offsets| offsets.get(&place).is_some_and(|it| it.progress.offset > end.offset);
        match self.current.iter().find(|(_, offsets)| is_ahead(offsets)) {
            Some((group, _)) => {
                Err(needs_cut(format!("group {group:?} is ahead of the end {end} of its log")))
            }
            None => Ok(()),
        }
    }

    /// Returns the frames for the partition whose first saved message is at `first`.
    pub(super) async fn frames(&self, first: Position) -> Result<Vec<Frame>> {
        let Position { generation, partition, .. } = first;
        let mut frames = Vec::new();
        for (group, offsets) in &self.current {
            let Some(current) = offsets.get(&(generation, partition)) else { continue };
            let early = self.early.get(group).and_then(|offsets| offsets.get(&(generation, partition)));
            let stored = match early {
                Some(early) if (first.offset..=current.progress.offset).contains(&early.progress.offset) => {
                    early.clone()
                }
                _ => self.skip_consumed(group, current.clone(), first).await?,
            };
            frames.push(Frame::Progress { generation, partition, group: group.clone(), stored });
        }
        Ok(frames)
    }

    /// Moves `stored` to `first`, if the group has committed the removed messages before it since.
    ///
    /// A restored group would otherwise report these as missed. A state belongs to its offset, so a
    /// group that has one stays.
    async fn skip_consumed(
        &self,
        group: &str,
        mut stored: FencedProgress,
        first: Position,
    ) -> Result<FencedProgress> {
        if stored.progress.offset < first.offset {
            let key = progress_key(&self.log, first.generation, group, first.partition);
            if let Some(FencedProgress { progress, .. }) =
                FencedProgress::read(self.log.store(), &key).await?
                && progress.offset >= first.offset
                && progress.state.is_none()
            {
                let owes_later = stored.progress.owes_later;
                stored.progress = Progress { offset: first.offset, owes_later, ..Progress::default() };
            }
        }
        Ok(stored)
    }
}

fn unless_damaged<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) => {
            Ok(T::default())
        }
        result => result,
    }
}
