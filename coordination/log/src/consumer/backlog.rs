//! Finds the first generation in which a group has messages that it has not committed.

use leasehold_core::Result;

use super::Join;
use crate::{
    Position,
    progress::{FencedProgress, progress_key},
    settings::Generation,
    tail::Tail,
};

/// The knowledge of one member about the stored offsets of its group.
///
/// Offsets only grow while the group has a member, so it reads no closed partition twice.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The generation in which the group works.
    pub(super) generation: Generation,
    /// The number of partitions of that generation that are closed and completely committed.
    finished: u32,
    /// The end of a partition that the group had not reached at the last check.
    awaited: Option<Position>,
}

impl Backlog {
    /// Starts at `generation`. The group must have recorded its start.
    pub(super) fn new(generation: Generation) -> Self {
        Self { generation, finished: 0, awaited: None }
    }

    /// Moves to the first generation in which the group can still receive messages.
    ///
    /// Returns `true` if the consumer ends at an empty log, and the group has committed everything.
    pub(super) async fn check(&mut self, options: &Join) -> Result<bool> {
        if let Some(end) = self.awaited
            && !has_reached(options, end).await?
        {
            return Ok(false);
        }
        self.awaited = None;
        let settings = options.log.settings().await?;
        loop {
            let next = settings.generation(self.generation.number + 1);
            if next.is_none() && !options.ends_if_empty {
                return Ok(false);
            }
            for number in self.finished..self.generation.partitions {
                let partition = options.log.partition(self.generation.number, number);
                let end = partition.position(Tail::at_end(&partition).await?.cursor.offset);
                if !has_reached(options, end).await? {
                    self.awaited = Some(end);
                    return Ok(false);
                }
                self.finished += u32::from(next.is_some());
            }
            let Some(next) = next else { return Ok(true) };
            *self = Self::new(next);
        }
    }
}

async fn has_reached(Join { log, group, .. }: &Join, end: Position) -> Result<bool> {
    let key = progress_key(log, end.generation, group, end.partition);
    let stored = FencedProgress::read(log.store(), &key).await?;
    Ok(stored.map_or(0, |stored| stored.progress.offset) >= end.offset)
}
