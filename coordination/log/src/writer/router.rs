//! The task of a shared writer: passes each call to its partition, and follows resizes.

use std::collections::{BTreeMap, VecDeque};

use leasehold_core::{Error, Result};
use tokio::{
    sync::mpsc::{self, UnboundedReceiver},
    task::JoinSet,
};

use super::{appender::Appender, compaction::Compaction, request::Request, task};
use crate::{
    Log, Retention,
    damage::damaged,
    settings::{Generation, Settings},
};

/// Appends the calls from `requests` until the channel ends.
pub(super) async fn run(log: Log, requests: UnboundedReceiver<Request>) {
    let sequence = log.store().environment().random.next_u64() >> 1;
    let mut router = Router { log, requests, waiting: VecDeque::new(), sequence, compactions: Vec::new() };
    let mut closed = None;
    loop {
        if router.waiting.is_empty() {
            let Some(request) = router.receive().await else { break };
            router.waiting.push_back(request);
        }
        match open_generation(&router.log, closed).await {
            Ok(settings) => closed = router.route(settings.current(), settings.retention).await,
            Err(error) => {
                let queued = std::iter::from_fn(|| router.requests.try_recv().ok());
                router.waiting.drain(..).chain(queued).for_each(|request| request.reject(&error));
            }
        }
    }
    for mut compaction in router.compactions {
        compaction.finish().await;
    }
}

struct Router {
    log: Log,
    requests: UnboundedReceiver<Request>,
    /// The calls that wait for the next generation, in their order.
    waiting: VecDeque<Request>,
    /// The number of the next call. It starts at random, and selects the partition without a key.
    sequence: u64,
    compactions: Vec<Compaction>,
}

impl Router {
    async fn receive(&mut self) -> Option<Request> {
        let request = self.requests.recv().await?;
        self.sequence += 1;
        Some(Request { sequence: self.sequence, ..request })
    }

    /// Appends to `generation` until one of its partitions is closed, or the channel ends.
    ///
    /// Returns `None` if it has stopped because an appender has panicked. The calls of that
    /// appender have received an error, and later ones get a new appender.
    async fn route(&mut self, generation: Generation, retention: Retention) -> Option<Generation> {
        let (mut senders, mut appenders, mut remaining) = (BTreeMap::new(), JoinSet::new(), Vec::new());
        let mut ended = Vec::new();
        loop {
            let request = match self.waiting.pop_front() {
                Some(request) => request,
                None => tokio::select! {
                    biased;
                    Some(result) = appenders.join_next() => break ended.push(result),
                    request = self.receive() => match request {
                        Some(request) => request,
                        None => break,
                    },
                },
            };
            let select = |()| request.partition(generation.partitions, request.sequence);
            let number = match request.check_generation(generation.number).and_then(select) {
                Ok(number) => number,
                Err(error) => {
                    request.reject(&error);
                    continue;
                }
            };
            let sender = senders.entry(number).or_insert_with(|| {
                let (sender, receiver) = mpsc::unbounded_channel();
                let partition = self.log.partition(generation.number, number);
                appenders.spawn(Appender::shared(&self.log, partition, retention, receiver).run());
                sender
            });
            remaining.extend(sender.send(request).err().map(|closed| closed.0));
        }
        // No call goes to the next generation while an earlier one can still succeed in this one.
        drop(senders);
        while let Some(result) = appenders.join_next().await {
            ended.push(result);
        }
        let closed = ended.iter().all(Result::is_ok).then_some(generation);
        self.compactions.retain_mut(Compaction::is_running);
        for (requests, compaction) in ended.into_iter().flatten() {
            remaining.extend(requests);
            self.compactions.push(compaction);
        }
        remaining.sort_by_key(|request| request.sequence);
        for request in remaining {
            match request.at {
                None => self.waiting.push_back(request),
                Some(_) if closed.is_none() => request.reject(&task::ended()),
                Some(_) => request.reject(&Error::conflict(
                    "the partition was closed by a resize or a deletion; read the log and decide again",
                )),
            }
        }
        closed
    }
}

/// Returns settings whose last generation accepts messages. It must not be `closed`.
async fn open_generation(log: &Log, closed: Option<Generation>) -> Result<Settings> {
    let name = log.name();
    if log.is_exclusive() {
        return Err(Error::invalid_input(format!(
            "log {name:?} is exclusive; take over a partition to append"
        )));
    }
    let settings = log.finish_resize().await?;
    if Some(settings.current()) == closed {
        return Err(damaged(format!("log {name:?} has a closed partition, but its settings show no resize")));
    }
    Ok(settings)
}
