//! The hints of an alarm that a node has in memory, and the order of their jobs. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_core::Error;

use super::hint::{Hint, Millis, Target};

/// The limit of the hints in memory. Each takes about 250 bytes.
const MAX_HINTS: usize = 100_000;

/// The time after which a job that has not started is overdue.
const OVERDUE_AFTER: Millis = 1_000;

/// The work on one hint.
#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) hint: Hint,
    /// `None` until the hint has been read.
    pub(crate) target: Option<Target>,
    /// The number of attempts in a row that have failed, or changed nothing.
    pub(crate) failures: u32,
}

/// The end of one attempt of a job.
pub(crate) enum Outcome {
    /// The hint is deleted, or belongs to another node.
    Done,
    /// The cell can still be due.
    Again,
    Failed(Error),
}

#[derive(Default)]
pub(crate) struct Schedule {
    /// The jobs that wait or run.
    jobs: BTreeMap<Hint, Job>,
    /// The starts of the waiting jobs. The second queue has those that have failed.
    queues: [BTreeSet<(Millis, Hint)>; 2],
    running: [usize; 2],
    /// The earliest start of the jobs that were dropped for lack of memory.
    dropped: Option<Millis>,
    /// The last error of a job. It counts while one is failing.
    job_error: Option<Error>,
    /// The errors of the last list and of the last sweep.
    pub(crate) errors: [Option<Error>; 2],
}

impl Schedule {
    /// Adds a hint, unless it has a job.
    pub(crate) fn add(&mut self, hint: Hint, target: Option<Target>) {
        if self.jobs.contains_key(&hint) {
            return;
        }
        self.queue(Job { hint, target, failures: 0 }, hint.time);
        if self.jobs.len() > MAX_HINTS
            && let Some((start, hint)) =
                self.queues.iter_mut().max_by_key(|it| it.last().copied()).and_then(BTreeSet::pop_last)
        {
            self.jobs.remove(&hint);
            self.dropped = Some(self.dropped.map_or(start, |earliest| earliest.min(start)));
        }
    }

    /// Starts a job, or returns the time at which to ask again.
    ///
    /// Jobs that have failed get half of the `max_running` places, so that they delay no other.
    pub(crate) fn start(&mut self, now: Millis, max_running: usize) -> Result<Job, Millis> {
        let is_free = self.running[0] + self.running[1] < max_running;
        let may_start = [is_free, is_free && self.running[1] < max_running.div_ceil(2)];
        let firsts =
            (0..2).filter(|queue| may_start[*queue]).filter_map(|it| Some((*self.queues[it].first()?, it)));
        match firsts.min() {
            Some(((start, hint), queue)) if start <= now => {
                self.queues[queue].pop_first();
                self.running[queue] += 1;
                Ok(self.jobs[&hint].clone())
            }
            next => Err(next.map_or(Millis::MAX, |((start, _), _)| start)),
        }
    }

    /// Ends an attempt. Unless the job is done, it starts again at `next`.
    pub(crate) fn finish(&mut self, job: Job, outcome: Outcome, next: Millis) {
        self.running[usize::from(job.failures > 0)] -= 1;
        match outcome {
            Outcome::Done => drop(self.jobs.remove(&job.hint)),
            Outcome::Again => self.queue(Job { failures: 0, ..job }, next),
            Outcome::Failed(error) => {
                self.job_error = Some(error);
                self.queue(Job { failures: job.failures.saturating_add(1), ..job }, next);
            }
        }
    }

    /// Returns `true` once when the jobs that were dropped are next.
    pub(crate) fn needs_list(&mut self, now: Millis) -> bool {
        let is_idle = self.queues[0].first().is_none_or(|(start, _)| *start > now);
        self.dropped.take_if(|start| is_idle && *start <= now).is_some()
    }

    /// Returns the numbers of the overdue jobs and of the failing ones, and a current error.
    pub(crate) fn status(&self, now: Millis) -> (usize, usize, Option<Error>) {
        let overdue = self.queues[0].iter().take_while(|(start, _)| start + OVERDUE_AFTER < now).count();
        let (failing, errors) = (self.queues[1].len() + self.running[1], self.errors.iter().flatten());
        let error = errors.clone().next().or(self.job_error.as_ref().filter(|_| failing > 0));
        (overdue, failing + errors.count(), error.cloned())
    }

    fn queue(&mut self, job: Job, start: Millis) {
        self.queues[usize::from(job.failures > 0)].insert((start, job.hint));
        self.jobs.insert(job.hint, job);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_beyond_the_limit_are_listed_when_they_are_next() {
        let (mut schedule, count) = (Schedule::default(), MAX_HINTS as u64);
        (0..count + 5).rev().for_each(|time| schedule.add(Hint::new("a", time, 0), None));
        assert_eq!((schedule.jobs.len(), schedule.needs_list(count)), (MAX_HINTS, false));
        for time in 0..count {
            let job = schedule.start(count, 1).unwrap();
            assert_eq!(job.hint.time, time);
            schedule.finish(job, Outcome::Done, 0);
        }
        assert_eq!([count - 1, count, count].map(|now| schedule.needs_list(now)), [false, true, false]);
    }
}
