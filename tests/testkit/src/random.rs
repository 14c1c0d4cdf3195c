//! Random numbers that a test decides.

use std::sync::Arc;

use leasehold_core::Random;
use parking_lot::Mutex;

/// Random numbers that depend only on a seed.
#[derive(Debug)]
pub struct SeededRandom(pub Mutex<fastrand::Rng>);

impl SeededRandom {
    /// Creates the numbers of `seed`.
    pub fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(fastrand::Rng::with_seed(seed))))
    }
}

impl Random for SeededRandom {
    fn next_u64(&self) -> u64 {
        self.0.lock().u64(..)
    }
}

/// A generator that always returns this number. With 0, each delay is as short as possible.
#[derive(Debug)]
pub struct SameNumber(pub u64);

impl Random for SameNumber {
    fn next_u64(&self) -> u64 {
        self.0
    }
}
