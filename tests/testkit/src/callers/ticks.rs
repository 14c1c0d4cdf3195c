//! A caller that drops its call at each tick, and calls again.

use std::time::Duration;

use leasehold_core::{Result, Store};
use tokio::time::{self, Instant};

use super::link::Link;
use crate::Hooked;

const PERIODS_MS: [u64; 5] = [10, 100, 250, 1000, 2000];

/// The latency in milliseconds, and the share of lost requests.
const NETWORKS: [(u64, f64); 4] = [(0, 0.0), (30, 0.0), (100, 0.0), (30, 0.1)];

/// A caller that drops its call at each tick, and the network between it and the store.
///
/// Use it with paused time. A test that fails has printed its case last.
#[derive(Clone, Copy, Debug)]
pub struct Ticks {
    /// The time after which a call is dropped.
    pub period: Duration,
    /// The duration of a request. It takes effect after half of this time.
    pub latency: Duration,
    /// The share of requests that fail, from 0 to 1. Half of them have taken effect.
    pub loss: f64,
}

impl Ticks {
    /// Returns periods from 10 ms to 2 s, each with fast, slow and lost requests.
    ///
    /// A call that keeps its progress must complete in all of them.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::covering(0)
    }

    /// Returns the cases whose period is longer than `requests` requests in a row.
    ///
    /// A call that restarts, and needs this many requests, must complete in all of them.
    pub fn covering(requests: u32) -> impl Iterator<Item = Self> {
        let cases = PERIODS_MS.into_iter().flat_map(|period| {
            NETWORKS.map(|(latency, loss)| Self {
                period: Duration::from_millis(period),
                latency: Duration::from_millis(latency),
                loss,
            })
        });
        cases.filter(move |case| case.latency * requests < case.period).inspect(|case| println!("{case:?}"))
    }

    /// Returns a handle on `store` whose requests are slow and get lost. It keeps the clock.
    pub fn connect(&self, store: &Store) -> Store {
        Store::new(Hooked(Link::new(store.adapter().clone(), self)))
            .with_environment(store.environment().clone())
    }

    /// Repeats `call` until it returns before a tick.
    ///
    /// # Panics
    /// Panics if no call has returned after `limit`.
    pub async fn until_done<T>(&self, limit: Duration, mut call: impl AsyncFnMut() -> T) -> T {
        self.until_ok(limit, async || Ok(call().await)).await
    }

    /// Repeats `call` until it succeeds before a tick. After an error, it waits for the next tick.
    ///
    /// # Panics
    /// Panics if no call has succeeded after `limit`.
    pub async fn until_ok<T>(&self, limit: Duration, mut call: impl AsyncFnMut() -> Result<T>) -> T {
        let started = Instant::now();
        let (mut calls, mut last_error) = (0, None);
        while started.elapsed() < limit {
            let tick = Instant::now() + self.period;
            calls += 1;
            match time::timeout_at(tick, call()).await {
                Ok(Ok(output)) => return output,
                Ok(Err(error)) => last_error = Some(error),
                Err(_) => continue,
            }
            time::sleep_until(tick).await;
        }
        panic!("none of {calls} calls in {limit:?} succeeded with {self:?}; last error: {last_error:?}");
    }
}
