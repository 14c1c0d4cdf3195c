//! Follows the shard map: serves the shards that it assigns to this node, and revokes the others.

use std::sync::{Arc, Weak};

use leasehold_core::{Key, Result};
use tokio::sync::watch;

use super::{
    node::{Identity, OWNER_LABEL, OwnedShard, OwnedState, ShardNode},
    records::{MAP, owner_name, read_map},
    releases::ShardRelease,
};
use crate::{
    EndReason, Token, Wait,
    lease::validity::Validity,
    locks::session::Session,
    membership::Member,
    shards::{
        events::ShardEvent,
        failures::Failures,
        guard::ShardGuard,
        map::ShardMap,
        shard::{Shard, ShardState},
    },
    watch::DeadlineWaiter,
};

/// Follows the shard map until the coordinator is dropped, or has left and released all shards.
pub(super) async fn run(node: Weak<ShardNode>, _running: watch::Receiver<()>) {
    let Some((store, changed, ttl)) =
        node.upgrade().map(|node| (node.store().clone(), node.changed.clone(), node.ttl))
    else {
        return;
    };
    let Ok(key) = Key::new(MAP) else { return };
    let mut map_changes = DeadlineWaiter::of_key(&store, &key, Wait::Forever);
    let mut failures = Failures::default();
    loop {
        let map = read_map(&store).await;
        let Some(strong) = node.upgrade() else { return };
        // If the record of the member is being changed, the next round checks it.
        let was_removed =
            || strong.member.try_lock().is_ok_and(|member| member.as_ref().is_some_and(Member::has_left));
        if !strong.has_left() && was_removed() {
            strong.stop();
        }
        let renewed = strong.renew_session().await;
        let applied = map.map(|map| {
            map.iter().for_each(|map| strong.apply_map(map));
            if *strong.map.borrow() != map {
                strong.map.send_replace(map);
            }
        });
        failures.report(applied.and(renewed), &strong.events);
        if !strong.report_releases() {
            return strong.end_session().await;
        }
        drop(strong);
        // The task holds no strong reference while it waits, so that dropping the coordinator ends
        // it.
        let interval = if map_changes.is_subscribed() { ttl.poll() * 10 } else { ttl.poll() };
        tokio::select! {
            biased;
            () = changed.notified() => {}
            _ = map_changes.pause(interval) => {}
        }
    }
}

impl ShardNode {
    /// Opens a new session if the last one ended. The node then owns no shards.
    async fn renew_session(&self) -> Result<()> {
        let end_reason = self.identity.lock().session.validity().end_reason();
        if end_reason.is_none() || self.has_left() {
            return Ok(());
        }
        let session = Session::open(&self.leases, self.ttl).await?;
        let owner = owner_name(self.leases.node(), &session.id)?;
        let metadata = self.metadata.clone().label(OWNER_LABEL, owner.as_str());
        let member = self.member.lock().await;
        let Some(member) = &*member else { return Ok(()) };
        member.set_metadata(metadata).await?;
        self.revoke_all();
        self.owned.lock().clear();
        *self.identity.lock() = Identity { session: Arc::new(session), owner };
        self.signal.notify();
        Ok(())
    }

    /// Releases all remaining shards by ending the session. This also works without a leader.
    async fn end_session(&self) {
        let session = self.identity.lock().session.clone();
        // After an error, the session ends with its time to live.
        let _ = tokio::join!(biased; session.close(), self.controller.closed());
        self.signal.send().await;
        // This completes all calls of `release`.
        self.owned.lock().clear();
    }

    /// Serves the shards that the map assigns to this node, and revokes those that it moves away.
    fn apply_map(self: &Arc<Self>, map: &ShardMap) {
        let Identity { session, owner } = self.identity.lock().clone();
        if session.validity().end_reason().is_some() {
            return;
        }
        let (has_left, now) = (self.has_left(), self.store().environment().clock.monotonic());
        let mut assigned = Vec::new();
        let mut revoked = Vec::new();
        let mut owned = self.owned.lock();
        owned.retain(|shard, owned| {
            let current = map.shard(*shard).filter(|shard| shard.owner() == Some(&owner));
            let is_owned = current.is_some_and(|shard| owned.continues_in(shard.epoch(), now));
            if !is_owned {
                let by = Token::new(map.shard(*shard).map_or(owned.epoch, Shard::epoch));
                owned.validity.end(EndReason::Superseded { by });
            }
            // Removing a shard completes its release. The last one of a node that leaves must wait
            // for the end of the session.
            is_owned || has_left && matches!(owned.state, OwnedState::Released { reply: Some(_), .. })
        });
        for shard in map.owned_by(owner.as_str()) {
            match (owned.get(&shard.id()), shard.state()) {
                (None, ShardState::Owned { .. }) if !self.has_left() => {
                    let (revoke, revocation) = watch::channel(false);
                    let validity = Arc::new(Validity::within(session.validity().clone()));
                    let (id, epoch) = (shard.id(), shard.epoch());
                    assigned.push((id, epoch, validity.clone(), revocation));
                    owned.insert(
                        id,
                        OwnedShard {
                            epoch,
                            validity,
                            revoke,
                            state: OwnedState::Served,
                            superseded_at: None,
                        },
                    );
                }
                (None, _) => {
                    // The shard is already moving away, or this node has left: release it without
                    // serving it.
                    let (revoke, _) = watch::channel(true);
                    let validity = Arc::new(Validity::within(session.validity().clone()));
                    validity.end(EndReason::Released);
                    let state = OwnedState::Released { reply: None, is_reported: false };
                    owned.insert(
                        shard.id(),
                        OwnedShard { epoch: shard.epoch(), validity, revoke, state, superseded_at: None },
                    );
                }
                (Some(owned), _) => {
                    let has_to_release = shard.moving_to().is_some() || shard.epoch() != owned.epoch;
                    if has_to_release && !owned.revoke.send_replace(true) {
                        revoked.push(shard.id());
                    }
                }
            }
        }
        drop(owned);
        for shard in revoked {
            self.events.push(ShardEvent::Revoked(shard));
        }
        for (shard, epoch, validity, revocation) in assigned {
            let release = Box::new(ShardRelease { node: Arc::downgrade(self), shard, epoch });
            let (token, gauge) = (Token::new(epoch), self.gauge.clone());
            let guard = ShardGuard::new(shard, token, validity, self.ttl, revocation, gauge, release);
            match self.waiting.lock().remove(&shard) {
                Some(caller) => {
                    // If the caller no longer waits, deliver the shard as an event.
                    if let Err(guard) = caller.send(guard) {
                        self.events.push(ShardEvent::Assigned(guard));
                    }
                }
                None => self.events.push(ShardEvent::Assigned(guard)),
            }
        }
    }
}
