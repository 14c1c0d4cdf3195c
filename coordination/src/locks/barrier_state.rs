//! The stored state of a barrier and its transitions, without input or output.

use leasehold_core::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::cas_record::State;

/// The stored state of a barrier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct BarrierState {
    pub(super) parties: u32,
    /// The number of times that the barrier has opened.
    pub(super) generation: u64,
    pub(super) arrived: Vec<Arrival>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Arrival {
    pub(super) id: String,
    pub(super) node: String,
    pub(super) session: String,
}

impl State for BarrierState {
    const KIND: &'static str = "barrier";

    fn check(&self) -> Result<(), &'static str> {
        if self.generation == u64::MAX {
            return Err("no generation is left");
        }
        let full = self.parties > 0 && self.arrived.len() >= self.parties as usize;
        if full { Err("all parties have arrived, but it did not open") } else { Ok(()) }
    }
}

impl BarrierState {
    /// Adds `arrival` and opens the barrier if it is the last one. Returns the generation to wait
    /// for.
    pub(super) fn arrive(&mut self, arrival: &Arrival, parties: u32) -> Result<u64> {
        if self.parties != parties {
            if !self.arrived.is_empty() {
                return Err(Error::invalid_input(format!(
                    "it is in use for {} parties, but was requested for {parties}; use one number, \
                     or another name",
                    self.parties
                )));
            }
            self.parties = parties;
        }
        let next = self.generation + 1;
        if !self.arrived.iter().any(|other| other.id == arrival.id) {
            self.arrived.push(arrival.clone());
        }
        if self.arrived.len() >= parties as usize {
            self.generation = next;
            self.arrived.clear();
        }
        Ok(next)
    }

    pub(super) fn leave(&mut self, id: &str) {
        self.arrived.retain(|arrival| arrival.id != id);
    }

    pub(super) fn remove_sessions(&mut self, sessions: &[String]) {
        self.arrived.retain(|arrival| !sessions.contains(&arrival.session));
    }
}
