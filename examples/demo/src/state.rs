//! The state of the nodes and shards, as the parent process knows it from their events.

use std::{collections::BTreeSet, time::Duration};

use crate::protocol::Event;

/// One process. A node that is started again is another process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Process {
    /// The name of the node.
    pub(crate) name: String,
    pub(crate) is_killed: bool,
    /// The shards that the process serves, or believes to serve, with their tokens. A process can
    /// acquire a shard again before it reports the end of the former lease.
    pub(crate) shards: BTreeSet<(usize, u64)>,
    /// The shards whose leases expired during a pause, until the process reports their end.
    pub(crate) expired: BTreeSet<(usize, u64)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Shard {
    pub(crate) files: usize,
    /// The number of files that are processed.
    pub(crate) done: usize,
    /// The index of the process that acquired the shard last.
    pub(crate) owner: Option<usize>,
    pub(crate) token: u64,
}

/// A write that the store acknowledged: the shard, the fencing token, and the number of processed
/// files.
pub(crate) type Acknowledged = (usize, u64, usize);

#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) processes: Vec<Process>,
    pub(crate) shards: Vec<Shard>,
    /// The process that failed last, and the time of its failure.
    pub(crate) fault: Option<(usize, Duration)>,
    /// For each shard that was taken over, the time between the failure and the takeover.
    pub(crate) failovers: Vec<Duration>,
    pub(crate) acknowledged: Vec<Acknowledged>,
    pub(crate) stale_refused: usize,
    pub(crate) stale_accepted: usize,
}

impl State {
    /// Applies an event of a process. Returns a line for the user, or `None` if the event is
    /// routine.
    ///
    /// Events of different processes can arrive out of order.
    pub(crate) fn apply(&mut self, process: usize, event: Event, now: Duration) -> Option<String> {
        match event {
            Event::Acquired { shard, token, done } => {
                self.processes[process].shards.insert((shard, token));
                let known = &mut self.shards[shard];
                known.done = known.done.max(done);
                if token < known.token {
                    return None;
                }
                known.token = token;
                let previous = known.owner.replace(process)?;
                let (_, failed_at) =
                    self.fault.filter(|(failed, _)| *failed == previous && previous != process)?;
                let failover = now.saturating_sub(failed_at);
                self.failovers.push(failover);
                let [from, to] = [previous, process].map(|process| &self.processes[process].name);
                Some(format!("{to} took shard {shard} over from {from} after {} ms", failover.as_millis()))
            }
            Event::Written { shard, token, done } => {
                self.acknowledged.push((shard, token, done));
                self.shards[shard].done = self.shards[shard].done.max(done);
                None
            }
            Event::Ended { shard, token, refused } => {
                let process = &mut self.processes[process];
                process.shards.remove(&(shard, token));
                process.expired.remove(&(shard, token));
                let (count, outcome) = match refused? {
                    true => (&mut self.stale_refused, "refused"),
                    false => (&mut self.stale_accepted, "ACCEPTED"),
                };
                *count += 1;
                Some(format!("the stale write of {} to shard {shard} was {outcome}", process.name))
            }
        }
    }

    /// Returns the indexes of the processes that serve shards.
    pub(crate) fn serving(&self) -> Vec<usize> {
        let serves = |process: &Process| !process.is_killed && !process.shards.is_empty();
        (0..self.processes.len()).filter(|process| serves(&self.processes[*process])).collect()
    }

    /// Returns whether other processes have acquired all shards of `process`.
    pub(crate) fn is_replaced(&self, process: usize) -> bool {
        self.shards.iter().all(|shard| shard.owner != Some(process))
    }

    /// Records that all leases of `process` have expired.
    pub(crate) fn expire(&mut self, process: usize) {
        self.processes[process].expired = self.processes[process].shards.clone();
    }

    /// Returns whether each shard is served, and each process serves its share.
    pub(crate) fn is_balanced(&self) -> bool {
        let running = || self.processes.iter().filter(|process| !process.is_killed);
        let share = self.shards.len() / running().count().max(1);
        let is_served = |(number, shard): (usize, &Shard)| {
            running().any(|process| process.shards.contains(&(number, shard.token)))
        };
        running().all(|process| process.shards.len() >= share)
            && self.shards.iter().enumerate().all(is_served)
    }

    /// Returns whether at most `left` files of each shard remain to be processed.
    pub(crate) fn is_done_except(&self, left: usize) -> bool {
        self.shards.iter().all(|shard| shard.done + left >= shard.files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failover_is_measured_once_and_late_event_changes_no_owner() {
        let (processes, shards) = (vec![Process::default(); 2], vec![Shard::default()]);
        let mut state = State { processes, shards, ..State::default() };
        let acquire = |state: &mut State, process, token, second| {
            let now = Duration::from_secs(second);
            state.apply(process, Event::Acquired { shard: 0, token, done: 0 }, now);
            (state.is_replaced(0), state.failovers.len())
        };
        assert_eq!(acquire(&mut state, 0, 1, 1), (false, 0));
        state.fault = Some((0, Duration::from_secs(2)));
        assert_eq!(acquire(&mut state, 1, 3, 5), (true, 1));
        assert_eq!(acquire(&mut state, 0, 2, 5), (true, 1));
        assert_eq!(acquire(&mut state, 1, 4, 6), (true, 1));
        assert_eq!(state.failovers, [Duration::from_secs(3)]);
        state.expire(0);
        assert_eq!(state.processes[0].expired.len(), 2);
        state.apply(0, Event::Ended { shard: 0, token: 1, refused: None }, Duration::ZERO);
        state.apply(0, Event::Ended { shard: 0, token: 2, refused: Some(true) }, Duration::ZERO);
        assert_eq!((state.processes[0].expired.len(), state.stale_refused, state.stale_accepted), (0, 1, 0));
    }

    #[test]
    fn shard_is_served_until_its_newest_lease_ends() {
        let (processes, shards) = (vec![Process::default(); 2], vec![Shard::default()]);
        let mut state = State { processes, shards, ..State::default() };
        let acquired = |token| Event::Acquired { shard: 0, token, done: 0 };
        let ended = |token| Event::Ended { shard: 0, token, refused: None };
        let balanced = [acquired(1), ended(1), acquired(2), acquired(3), ended(2), ended(3)].map(|event| {
            state.apply(0, event, Duration::ZERO);
            state.is_balanced()
        });
        assert_eq!(balanced, [true, false, true, true, true, false]);
    }
}
