//! A counter that applies each addition exactly once.

use std::fmt;

use futures_util::future::try_join;
use leasehold_core::{Error, Key, Result, Store};
use serde::{Deserialize, Serialize};

use super::floor::{self, STORE_FLOOR};
use crate::{
    cas_record::{CasRecord, ChangeOptions, State, Transition},
    node::check_name,
    preflight,
};

/// The start of the keys of counters.
pub(super) const COUNTERS: &str = "_cluster/counters/";
/// The start of the keys of their floors.
pub(super) const COUNTER_FLOORS: &str = "_cluster/counter-floors/";

/// A counter in a store that applies each addition exactly once.
///
/// [`Store::increment`](leasehold_core::Store::increment) can fail with an unknown outcome if a
/// reply is lost. This counter then finds its own operation in the record and continues. The
/// outcome stays unknown only if more than eight other operations were applied meanwhile.
///
/// The counter is one record under `_cluster/counters/`. A restore treats its value like any other,
/// and lets only [`next`](Self::next) skip the numbers that may have been used.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::Counter;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let orders = Counter::connect(store, "orders").await?;
/// assert_eq!(orders.add(5).await?, 5);
/// assert_eq!(orders.next().await?, 6);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Counter {
    record: CasRecord<CounterState>,
    name: String,
    /// The number after which [`next`](Self::next) starts if the value is 0.
    store_floor: i64,
    floor: CounterFloor,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CounterState {
    pub(super) value: i64,
    /// A copy of the floor, for the handles that have connected before it was raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) floor: Option<i64>,
    /// The time of the value in microseconds since 1970, if that copy has changed the record since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) modified: Option<u64>,
}

/// The last number that [`Counter::next`] may have returned before a recovery.
///
/// It has a key of its own, because programs that do not know the field of the counter drop that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CounterFloor {
    pub(super) last: Option<i64>,
}

impl State for CounterFloor {
    const KIND: &'static str = "counter-floor";

    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }
}

impl State for CounterState {
    const KIND: &'static str = "counter";

    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }
}

impl Counter {
    /// Connects to the counter `name` in `store`. A new counter starts at 0.
    ///
    /// `name` is a key of up to 128 bytes. The store is checked first, as by
    /// [`Leases::connect`](crate::Leases::connect).
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid.
    /// Otherwise as for [`Leases::connect`](crate::Leases::connect).
    pub async fn connect(store: Store, name: impl AsRef<str> + Send) -> Result<Self> {
        let name = name.as_ref().to_owned();
        check_name("a counter", &name)?;
        preflight::check_store(&store).await?;
        let record = CasRecord::new(store.clone(), Key::new(format!("{COUNTERS}{name}"))?);
        let floor = CasRecord::new(store.clone(), Key::new(format!("{COUNTER_FLOORS}{name}"))?);
        let (store_floor, floor) = try_join(floor::read(&store, STORE_FLOOR), floor.read()).await?;
        Ok(Self { record, name, store_floor: store_floor.try_into().unwrap_or(i64::MAX), floor })
    }

    /// Adds `delta` and returns the new value.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the new value does not fit
    ///   into 64 bits.
    /// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if other processes changed the counter
    ///   during a hundred attempts.
    /// - Any other error of the store. Transient errors are retried for 10 s. After an error with
    ///   [`is_indeterminate`](Error::is_indeterminate), `delta` may have been added.
    ///
    /// # Cancel safety
    /// If the future is dropped, `delta` may have been added.
    ///
    /// # Cost
    /// One conditional put if this handle changed the counter last, otherwise one more read.
    /// Concurrent calls of this handle and its clones share them.
    pub async fn add(&self, delta: i64) -> Result<i64> {
        self.add_to(|state| state.value, delta).await
    }

    /// Sets the value to the sum of `start` and `delta`.
    async fn add_to(&self, start: impl Fn(&CounterState) -> i64 + Send + 'static, delta: i64) -> Result<i64> {
        self.record
            .change_together(ChangeOptions::default(), move |state| {
                let value = start(state);
                let sum = value.checked_add(delta).ok_or_else(|| {
                    Error::invalid_input(format!("{value} plus {delta} does not fit into 64 bits"))
                })?;
                (state.value, state.modified) = (sum, None);
                Ok(Transition::Write(sum))
            })
            .await
    }

    /// Adds 1 and returns the new value. No other call returns the same number, if all callers use
    /// this method.
    ///
    /// After a restore, a recovery or the adoption of a clone, it continues above the numbers that
    /// these have skipped. So count a sum only with [`add`](Counter::add).
    ///
    /// # Errors
    /// As for [`add`](Counter::add).
    ///
    /// # Cancel safety
    /// As for [`add`](Counter::add).
    ///
    /// # Cost
    /// As for [`add`](Counter::add).
    pub async fn next(&self) -> Result<i64> {
        let (store_floor, last) = (self.store_floor, self.floor.last);
        let start = move |state: &CounterState| {
            let value = if state.value == 0 { store_floor } else { state.value };
            state.floor.max(last).map_or(value, |floor| floor.max(value))
        };
        self.add_to(start, 1).await
    }

    /// Returns the current value.
    ///
    /// # Errors
    /// Any error of the store. Transient errors are retried for 10 s.
    ///
    /// # Cost
    /// One read.
    pub async fn get(&self) -> Result<i64> {
        Ok(self.record.read().await?.value)
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Counter({:?})", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_format_matches_the_sample() {
        use crate::cas_record::assert_stored_as;
        assert_stored_as(&CounterState { value: -7, floor: None, modified: None }, r#"{"value":-7}"#);
        assert_stored_as(
            &CounterState { value: 1, floor: Some(9), modified: Some(5) },
            r#"{"value":1,"floor":9,"modified":5}"#,
        );
        assert_stored_as(&CounterFloor { last: Some(9) }, r#"{"last":9}"#);
    }
}
