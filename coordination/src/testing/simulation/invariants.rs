//! The invariants that are checked for each applied write.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use leasehold_core::{Bytes, Key, Precondition};
use parking_lot::Mutex;
use serde_json::Value;

use super::{
    executor::{Micros, Simulation},
    records::{
        BarrierRecord, ClaimRecord, HEARTBEATS, LatchRecord, LeaseRecord, LockRecord, MapRecord, StateRecord,
        TableRecord,
    },
};

/// The key prefix of the data that workloads write through a fenced store.
pub(super) const DATA: &str = "data/";

/// The namespace of cells, whose workload checks its own history.
pub(super) const CELLS: &str = "cells";

/// Keys that only a leader writes, under the token of its term.
const MAP: &str = "_cluster/shard-map";
const TOPOLOGY: &str = "_cluster/topology";

/// The key that announces changes. No decision depends on it.
const SIGNAL: &str = "_cluster/members/signal";

/// The key prefixes of records that may be deleted, because no fencing token depends on them.
const DELETABLE: [&str; 2] = ["_cluster/members/", "_cluster/requests/"];

#[derive(Default)]
struct LeaseHistory {
    token: u64,
    is_held: bool,
    sequence: u64,
    holder: Value,
    holders: BTreeMap<u64, Value>,
    operations: BTreeSet<String>,
}

#[derive(Default)]
struct LockHistory {
    last: LockRecord,
    sequence: u64,
    /// The claim of each token.
    claims: BTreeMap<u64, String>,
}

#[derive(Default)]
struct DataHistory {
    token: u64,
    /// The highest token whose holder has read the value.
    last_reader: u64,
    value: String,
    /// The identifiers of all applied writes.
    writes: BTreeSet<String>,
}

/// The start and the end of a period, in true time. `None` if it has not ended.
pub(super) type Period = (Micros, Option<Micros>);

/// The periods of each owner and lock.
pub(super) type LockPeriods = BTreeMap<(String, String), Vec<Period>>;

/// The state that the checks compare new writes with.
#[derive(Default)]
pub(super) struct Invariants {
    leases: BTreeMap<String, LeaseHistory>,
    locks: BTreeMap<String, LockHistory>,
    data: BTreeMap<String, DataHistory>,
    barriers: BTreeMap<String, BarrierRecord>,
    latches: BTreeMap<String, LatchRecord>,
    /// The last epoch of each shard in the map.
    epochs: BTreeMap<u32, u64>,
    /// The owner of each shard in each epoch.
    shard_owners: BTreeMap<(u32, u64), String>,
    /// The periods in which each owner held a lock, according to the applied writes.
    pub(super) holds: LockPeriods,
    /// The periods in which each owner waited for a lock, as reported by the workloads.
    pub(super) waits: LockPeriods,
    /// The victim of each deadlock, by the owners in its cycle.
    pub(super) victims: BTreeMap<Vec<String>, String>,
    /// The time at which each generation of a barrier opened.
    pub(super) barrier_openings: BTreeMap<(String, u64), Micros>,
    deleted_sessions: BTreeSet<String>,
    /// Sessions that a late write created again after they were deleted.
    pub(super) recreated_sessions: BTreeSet<String>,
    /// The number of times that each event happened, so that a test can check that it did.
    pub(super) events: BTreeMap<&'static str, u64>,
}

impl Invariants {
    pub(super) fn count(&mut self, event: &'static str) {
        *self.events.entry(event).or_default() += 1;
    }

    fn check_lease(&mut self, key: &str, bytes: &Bytes) -> Result<(), String> {
        let new: LeaseRecord = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let is_held = new.state == "held";
        if self.deleted_sessions.contains(key) {
            self.recreated_sessions.insert(key.to_owned());
        }
        let last = self.leases.entry(key.to_owned()).or_default();
        if new.token < last.token {
            return Err(format!("L1: the token decreased from {} to {}", last.token, new.token));
        }
        let has_new_holder = new.holder != last.holder || is_held && !last.is_held;
        if has_new_holder && new.token <= last.token {
            return Err(format!("L1: a new holder has the old token {}", new.token));
        }
        let is_takeover = has_new_holder && last.is_held;
        if *last.holders.entry(new.token).or_insert_with(|| new.holder.clone()) != new.holder {
            return Err(format!("L2: token {} has two holders", new.token));
        }
        if last.sequence > 0 && new.sequence != last.sequence + 1 {
            return Err(format!("L3: write {} follows write {}", new.sequence, last.sequence));
        }
        if !last.operations.insert(new.op_id.clone()) {
            return Err(format!("C7: operation {} was applied twice", new.op_id));
        }
        (last.token, last.is_held, last.sequence, last.holder) =
            (new.token, is_held, new.sequence, new.holder);
        self.count(if is_takeover { "takeovers" } else { "lease writes" });
        Ok(())
    }

    fn check_lock(&mut self, name: &str, now: Micros, record: StateRecord<LockRecord>) -> Result<(), String> {
        let history = self.locks.entry(name.to_owned()).or_default();
        let (old, new) = (std::mem::take(&mut history.last), record.state);
        if record.sequence != history.sequence + 1 {
            return Err(format!("L3: write {} follows write {}", record.sequence, history.sequence));
        }
        history.sequence = record.sequence;
        if new.token < old.token {
            return Err(format!("L1: the token decreased from {} to {}", old.token, new.token));
        }
        let was_holder = |id: &str| old.holders.iter().any(|holder| holder.claim.id == id);
        for holder in &new.holders {
            if !was_holder(&holder.claim.id) && (holder.token <= old.token || holder.token > new.token) {
                return Err(format!("L1: a grant after token {} has token {}", old.token, holder.token));
            }
            let claim = history.claims.entry(holder.token).or_insert_with(|| holder.claim.id.clone());
            if *claim != holder.claim.id {
                return Err(format!("L2: token {} has two claims", holder.token));
            }
        }
        let is_exclusive = new.holders.iter().any(|holder| !holder.claim.shared);
        if new.permits == 0 && is_exclusive && new.holders.len() > 1
            || new.permits > 0 && new.holders.len() > new.permits
        {
            return Err("exclusion: the record has too many holders".into());
        }
        check_queue(&old, &new)?;
        let granted = new.holders.iter().filter(|holder| !was_holder(&holder.claim.id)).count();
        let is_granted = |claim: &&ClaimRecord| new.holders.iter().any(|holder| holder.claim.id == claim.id);
        let granted_from_queue = old.queue.iter().filter(is_granted).count();
        let owners = |record: &LockRecord| -> BTreeSet<String> {
            record.holders.iter().map(|holder| holder.claim.owner.clone()).collect()
        };
        let (old_owners, new_owners) = (owners(&old), owners(&new));
        history.last = new;
        *self.events.entry("grants").or_default() += granted as u64;
        *self.events.entry("grants from the queue").or_default() += granted_from_queue as u64;
        for owner in old_owners.difference(&new_owners) {
            end_period(&mut self.holds, owner, name, now);
        }
        for owner in new_owners.difference(&old_owners) {
            self.holds.entry((owner.clone(), name.to_owned())).or_default().push((now, None));
        }
        Ok(())
    }

    /// Checks each name that a table has ever had like a plain lock. They all share one record.
    fn check_table(&mut self, now: Micros, mut record: StateRecord<TableRecord>) -> Result<(), String> {
        for name in record.state.locks.keys() {
            let new = || LockHistory { sequence: record.sequence - 1, ..LockHistory::default() };
            self.locks.entry(name.clone()).or_insert_with(new);
        }
        for (name, token) in Vec::from_iter(self.locks.iter().map(|(name, it)| (name.clone(), it.last.token)))
        {
            let state =
                record.state.locks.remove(&name).unwrap_or(LockRecord { token, ..LockRecord::default() });
            self.check_lock(&name, now, StateRecord { sequence: record.sequence, state })?;
        }
        Ok(())
    }

    fn check_fenced(&mut self, key: &str, bytes: &Bytes) -> Result<(), String> {
        let text = String::from_utf8_lossy(bytes);
        let (header, value) = text.split_once('\n').ok_or("a fenced record has no header")?;
        let token = header.split(' ').find_map(|field| field.strip_prefix("token=")?.parse::<u64>().ok());
        let token = token.ok_or("a fenced record has no token")?;
        let last = self.data.entry(key.to_owned()).or_default();
        if token < last.token {
            return Err(format!("L5: a write of token {token} follows a write of token {}", last.token));
        }
        if token < last.last_reader {
            return Err(format!("L5: a write of token {token} follows a read of token {}", last.last_reader));
        }
        last.token = token;
        if value != last.value && key.starts_with(DATA) {
            let (id, predecessor) = value.split_once(' ').ok_or("a value has no predecessor")?;
            let current = last.value.split(' ').next().unwrap_or_default();
            if predecessor != current {
                return Err(format!(
                    "lost update: {id} replaced {current}, but was based on {predecessor:?}"
                ));
            }
            last.writes.insert(id.to_owned());
            last.value = value.to_owned();
            self.count("fenced writes");
        }
        Ok(())
    }

    /// Checks that the epochs of a shard never decrease, and that each has one owner.
    fn check_map(&mut self, bytes: &Bytes) -> Result<(), String> {
        let text = String::from_utf8_lossy(bytes);
        let Some((_, map)) = text.split_once('\n').filter(|(_, map)| !map.is_empty()) else { return Ok(()) };
        let map: MapRecord = serde_json::from_str(map).map_err(|error| error.to_string())?;
        let shards =
            map.groups.iter().flat_map(|group| group.shards.iter().map(move |shard| (group, *shard)));
        for (group, (shard, epoch)) in shards {
            let last = self.epochs.entry(shard).or_default();
            if epoch < *last {
                return Err(format!("L1: the epoch of shard {shard} decreased from {last} to {epoch}"));
            }
            *last = epoch;
            if let Some(owner) = &group.owner {
                let first = self.shard_owners.entry((shard, epoch)).or_insert_with(|| owner.clone());
                if first != owner {
                    return Err(format!("L2: epoch {epoch} of shard {shard} has owners {first} and {owner}"));
                }
            }
        }
        self.count("maps");
        Ok(())
    }

    fn check_barrier(&mut self, name: &str, now: Micros, new: BarrierRecord) -> Result<(), String> {
        let old = self.barriers.insert(name.to_owned(), new.clone()).unwrap_or_default();
        match new.generation.checked_sub(old.generation) {
            Some(0) => {}
            Some(1) if old.arrived.len() + 1 >= new.parties && new.arrived.is_empty() => {
                self.barrier_openings.insert((name.to_owned(), new.generation), now);
                self.count("openings");
            }
            _ => return Err("barrier: it opened before all parties had arrived".into()),
        }
        Ok(())
    }

    fn check_latch(&mut self, name: &str, new: LatchRecord) -> Result<(), String> {
        let old = self.latches.insert(name.to_owned(), new.clone());
        match old {
            Some(old) if new.left > old.left || new.count != old.count => {
                Err("latch: its count increased".into())
            }
            _ => Ok(()),
        }
    }

    fn check_delete(&mut self, key: &str) -> Result<(), String> {
        if key.contains("/.sessions/") {
            self.leases.remove(key);
            self.deleted_sessions.insert(key.to_owned());
            return Ok(());
        }
        if key.contains("/.preflight/")
            || key.starts_with(CELLS)
            || DELETABLE.iter().any(|prefix| key.starts_with(prefix))
        {
            return Ok(());
        }
        Err("C4: a record with a fencing token was deleted".into())
    }

    fn check_put(
        &mut self,
        now: Micros,
        key: &str,
        bytes: &Bytes,
        precondition: &Precondition,
    ) -> Result<(), String> {
        if key.contains("/.preflight/") || key.starts_with(HEARTBEATS) || key == SIGNAL {
            return Ok(());
        }
        if *precondition == Precondition::None && !key.contains("/_cluster/alarms/") {
            return Err("L3: a record was written without a precondition".into());
        }
        if key.starts_with(CELLS) {
            return Ok(());
        }
        if key == MAP {
            self.check_map(bytes)?;
        }
        if key.starts_with(DATA) || key.ends_with("/proclamation") || key == MAP || key == TOPOLOGY {
            return self.check_fenced(key, bytes);
        }
        let value: Value = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let name = || key.rsplit('/').next().unwrap_or_default().to_owned();
        let message = |error: serde_json::Error| error.to_string();
        match value.get("kind").and_then(Value::as_str) {
            None => Err(format!("{key} has no kind")),
            Some("lease") => self.check_lease(key, bytes),
            Some("lock") => self.check_lock(&name(), now, serde_json::from_value(value).map_err(message)?),
            Some("lock table") => self.check_table(now, serde_json::from_value(value).map_err(message)?),
            Some("barrier") => {
                let record: StateRecord<BarrierRecord> = serde_json::from_value(value).map_err(message)?;
                self.check_barrier(&name(), now, record.state)
            }
            Some("latch") => {
                let record: StateRecord<LatchRecord> = serde_json::from_value(value).map_err(message)?;
                self.check_latch(&name(), record.state)
            }
            Some(_) => Ok(()),
        }
    }

    /// Returns whether the write with this identifier was ever applied to a key.
    pub(super) fn was_applied(&self, key: &str, id: &str) -> bool {
        self.data.get(key).is_some_and(|history| history.writes.contains(id))
    }

    /// Records that the holder of a token has read a key. Older tokens must not write it
    /// afterwards.
    pub(super) fn record_read(&mut self, key: &str, token: u64) {
        let history = self.data.entry(key.to_owned()).or_default();
        history.last_reader = history.last_reader.max(token);
    }
}

/// Checks that a lock serves its queue in order.
fn check_queue(old: &LockRecord, new: &LockRecord) -> Result<(), String> {
    let still_waits = |claim: &&ClaimRecord| new.queue.iter().any(|other| other.id == claim.id);
    let remaining: Vec<&str> = old.queue.iter().filter(still_waits).map(|claim| &*claim.id).collect();
    if !new.queue.iter().map(|claim| &*claim.id).take(remaining.len()).eq(remaining.iter().copied()) {
        return Err("FIFO: the order of the queue changed".into());
    }
    let mut last_token = 0;
    for claim in &old.queue {
        if let Some(holder) = new.holders.iter().find(|holder| holder.claim.id == claim.id) {
            if holder.token < last_token {
                return Err("FIFO: the order of the tokens differs from the queue".into());
            }
            last_token = holder.token;
        }
    }
    let overtakes = new.holders.iter().any(|holder| {
        let was_holder = old.holders.iter().any(|old| old.claim.id == holder.claim.id);
        let position = old.queue.iter().position(|claim| claim.id == holder.claim.id);
        let ahead = &old.queue[..position.unwrap_or(old.queue.len())];
        !was_holder && ahead.iter().any(|claim| still_waits(&claim))
    });
    if overtakes { Err("FIFO: a claim overtook the queue".into()) } else { Ok(()) }
}

/// Ends the last period of an owner and a lock.
pub(super) fn end_period(periods: &mut LockPeriods, owner: &str, lock: &str, now: Micros) {
    let last = periods.get_mut(&(owner.to_owned(), lock.to_owned())).and_then(|periods| periods.last_mut());
    if let Some(period) = last {
        period.1 = Some(now);
    }
}

/// Returns whether there was a moment, not before `start`, at which each list had a current period.
pub(super) fn overlap(periods: &[Vec<Period>], start: Micros) -> bool {
    let starts = periods.iter().flatten().map(|(begin, _)| (*begin).max(start));
    starts.chain([start]).any(|moment| {
        let includes = |(begin, end): &Period| *begin <= moment && end.is_none_or(|end| end >= moment);
        periods.iter().all(|periods| periods.iter().any(includes))
    })
}

impl Simulation {
    pub(super) fn invariants(&self) -> Arc<Mutex<Invariants>> {
        self.extension()
    }

    /// Counts an event, so that a test can check that it happened.
    pub(super) fn count(&self, event: &'static str) {
        self.invariants().lock().count(event);
    }

    /// Checks an applied write. `bytes` is `None` for a delete.
    pub(super) fn check_write(
        &self,
        machine: usize,
        key: &Key,
        bytes: Option<&Bytes>,
        precondition: &Precondition,
    ) {
        let now = self.now();
        let key = key.as_str();
        let result = match bytes {
            Some(bytes) => self.invariants().lock().check_put(now, key, bytes, precondition),
            None => self.invariants().lock().check_delete(key),
        };
        if let Err(violation) = result {
            self.fail(format_args!("{violation} ({key}, from m{machine})"));
        }
    }
}
