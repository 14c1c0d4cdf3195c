//! Keys whose value may be newer in the active location than in the second copy.

use std::collections::HashMap;

use leasehold_core::Key;
use parking_lot::Mutex;

/// Keys that are being written, or that had a write with an unknown outcome.
#[derive(Debug, Default)]
pub(crate) struct UnsettledKeys(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The number of writes so far, of all keys.
    writes: u64,
    keys: HashMap<Key, KeyState>,
}

#[derive(Debug, Default)]
struct KeyState {
    /// The number of running writes.
    running: u32,
    /// The number of the last write with an unknown outcome. It may still be applied.
    unknown: Option<u64>,
}

/// A running write. If it is dropped, its outcome is unknown.
#[derive(Debug)]
pub(crate) struct RunningWrite<'a> {
    unsettled: &'a UnsettledKeys,
    key: &'a Key,
    number: u64,
    outcome: WriteOutcome,
}

#[derive(Clone, Copy, Debug)]
enum WriteOutcome {
    Unknown,
    Rejected,
    Settled,
}

impl UnsettledKeys {
    pub(crate) fn start_write<'a>(&'a self, key: &'a Key) -> RunningWrite<'a> {
        let mut state = self.0.lock();
        state.writes += 1;
        state.keys.entry(key.clone()).or_default().running += 1;
        RunningWrite { unsettled: self, key, number: state.writes, outcome: WriteOutcome::Unknown }
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.0.lock().keys.contains_key(key)
    }
}

impl RunningWrite<'_> {
    /// Ends a write that was applied and copied.
    ///
    /// Earlier writes of the key can no longer be applied: each write of a fenced store replaces a
    /// certain version, which does not exist any more.
    pub(crate) fn settle(mut self) {
        self.outcome = WriteOutcome::Settled;
    }

    /// Ends a write that has changed nothing.
    pub(crate) fn reject(mut self) {
        self.outcome = WriteOutcome::Rejected;
    }
}

impl Drop for RunningWrite<'_> {
    fn drop(&mut self) {
        let keys = &mut self.unsettled.0.lock().keys;
        let Some(state) = keys.get_mut(self.key) else { return };
        state.running -= 1;
        match self.outcome {
            WriteOutcome::Unknown => state.unknown = state.unknown.max(Some(self.number)),
            WriteOutcome::Settled if state.unknown < Some(self.number) => state.unknown = None,
            WriteOutcome::Settled | WriteOutcome::Rejected => {}
        }
        if state.running == 0 && state.unknown.is_none() {
            keys.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_write_is_unsettled_until_a_later_one_is_settled() {
        let (keys, key) = (UnsettledKeys::default(), Key::new("k").unwrap());
        keys.start_write(&key).settle();
        keys.start_write(&key).reject();
        assert!(!keys.contains(&key));

        let earlier = keys.start_write(&key);
        drop(keys.start_write(&key));
        earlier.settle();
        keys.start_write(&key).reject();
        assert!(keys.contains(&key));
        keys.start_write(&key).settle();
        assert!(!keys.contains(&key));
    }
}
