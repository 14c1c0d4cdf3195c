//! All partitions of a consumer, which deliver their batches in turn.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures_util::future::join_all;
use leasehold_core::Result;
use parking_lot::Mutex;

use super::claim::{Claim, Offer, State, Stop};

#[derive(Debug, Default)]
pub(super) struct Claims(Mutex<VecDeque<Arc<Claim>>>);

impl Claims {
    pub(super) fn add(&self, claim: Arc<Claim>) {
        let mut claims = self.0.lock();
        // A partition that was lost with commits stays, so that a flush reports it.
        claims.retain(|claim| {
            let state = claim.state.borrow();
            state.is_active() || !state.is_saved()
        });
        claims.push_back(claim);
    }

    /// Returns the batch of the next partition that has one.
    pub(super) fn take(&self) -> Offer {
        let mut claims = self.0.lock();
        claims.retain(|claim| claim.state.borrow().is_active());
        // A lost partition can return to this member while the job of its last batch still runs.
        let lost = claims.iter().filter(|claim| claim.state.borrow().end.is_some());
        let blocked: Vec<_> = lost.map(|claim| claim.partition.position(0)).collect();
        let mut delay = None::<Duration>;
        for index in 0..claims.len() {
            if blocked.contains(&claims[index].partition.position(0)) {
                continue;
            }
            match claims[index].take() {
                Offer::Nothing => {}
                Offer::After(next) => delay = Some(delay.map_or(next, |delay| delay.min(next))),
                // It stays the first one. So a crash costs at most one attempt that had no job.
                Offer::Counting => {
                    claims.rotate_left(index);
                    return Offer::Counting;
                }
                ready @ Offer::Ready(_) => {
                    claims.rotate_left(index + 1);
                    return ready;
                }
            }
        }
        delay.map_or(Offer::Nothing, Offer::After)
    }

    /// Returns `true` if no partition has work. If `must_be_closed`, none may get more either.
    pub(super) fn are_idle(&self, must_be_closed: bool) -> bool {
        let is_idle =
            |state: &State| state.end.is_some() || (state.is_empty() && (state.is_at_end || !must_be_closed));
        self.0.lock().iter().all(|claim| is_idle(&claim.state.borrow()))
    }

    pub(super) async fn save(&self) -> Result<()> {
        let claims = self.0.lock().clone();
        let saves = claims.into_iter().map(|claim| async move { claim.save().await });
        join_all(saves).await.into_iter().collect()
    }

    pub(super) fn stop(&self, stop: Stop) {
        self.0.lock().iter().for_each(|claim| claim.stop(stop));
    }
}
