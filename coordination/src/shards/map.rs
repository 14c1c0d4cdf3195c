//! The shard map, and the operations that return its next version.

use leasehold_core::{Error, ErrorKind, Result};

use super::{
    plan::{Change, Plan},
    rendezvous::WeightedNode,
    shard::{Shard, ShardId, ShardState},
};
use crate::{NodeName, Token};

/// One version of the assignment of shards to nodes. It is always stored as a whole.
///
/// Only the leader writes it, with a precondition on the version that it read and under its fencing
/// fencing token. Each operation returns the next map and does not change this one, so a rejected
/// write needs no cleanup. An operation that changes nothing returns the same version, which does
/// not have to be written. Several operations can be combined into one write, because versions may
/// have gaps.
///
/// An operation copies the map, which takes about 10 ns per shard.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ShardMap {
    version: u64,
    token: Token,
    /// Sorted by number, without duplicates.
    shards: Vec<Shard>,
}

impl ShardMap {
    /// The maximum number of shards in a map: 65,536.
    pub const MAX_SHARDS: usize = 65_536;

    /// Creates the first map, with all shards unassigned. `token` is the fencing token of the
    /// leader.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if a shard is listed twice, if there are
    /// more than [`MAX_SHARDS`](Self::MAX_SHARDS), or if `token` is 0.
    pub fn new(token: Token, shards: impl IntoIterator<Item = ShardId>) -> Result<Self> {
        // Take one more than the limit, so that an endless iterator is rejected, too.
        let shards = shards.into_iter().take(Self::MAX_SHARDS + 1);
        let shards = shards.map(|id| Shard::recorded(id, 0, ShardState::Free)).collect();
        Self::recorded(1, token, shards)
    }

    /// Creates a map from its stored fields.
    pub(super) fn recorded(version: u64, token: Token, mut shards: Vec<Shard>) -> Result<Self> {
        if shards.len() > Self::MAX_SHARDS {
            return Err(Error::invalid_input(format!("a map has at most {} shards", Self::MAX_SHARDS)));
        }
        if token.get() == 0 || token.get() == u64::MAX || version == u64::MAX {
            return Err(Error::invalid_input(
                "the fencing token or the version of the shard map is outside of its range",
            ));
        }
        shards.sort_unstable_by_key(Shard::id);
        if let Some(pair) = shards.windows(2).find(|pair| pair[0].id() == pair[1].id()) {
            return Err(Error::invalid_input(format!("shard {} is in the map twice", pair[0].id())));
        }
        Ok(Self { version, token, shards })
    }

    /// Returns the version, which grows with every change.
    ///
    /// A process that has read a higher version must not use this map.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the fencing token of the leader that wrote the map.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns all shards, sorted by number.
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// Returns one shard, or `None` if it is not in the map.
    pub fn shard(&self, id: ShardId) -> Option<&Shard> {
        self.position(id).map(|index| &self.shards[index])
    }

    /// Returns the shards that a node owns. This includes shards that move away from it, but not
    /// shards that move to it.
    pub fn owned_by<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Shard> {
        self.shards.iter().filter(move |shard| shard.owner().is_some_and(|owner| owner.as_str() == node))
    }

    /// Returns the number of moving shards.
    pub fn moves(&self) -> usize {
        self.shards.iter().filter(|shard| shard.moving_to().is_some()).count()
    }

    /// Takes over the map for a new leader.
    ///
    /// The leader must write the result before anything else. From then on, the store rejects the
    /// writes of the former leader.
    ///
    /// # Errors
    /// Returns [`Fenced`](ErrorKind::Fenced) if `token` is older than the fencing token of the map,
    /// because there is a newer leader.
    pub fn with_token(&self, token: Token) -> Result<Self> {
        if token < self.token {
            return Err(Error::new(
                ErrorKind::Fenced,
                format!(
                    "a leader with fencing token {} wrote the shard map, and {token} is older",
                    self.token
                ),
            ));
        }
        let mut next = self.clone();
        if token > self.token {
            next.token = token;
            next.increment_version();
        }
        Ok(next)
    }

    /// Returns the map with the shards from 0 to `count - 1`. New shards are unassigned.
    pub(super) fn with_count(self, count: u32) -> Result<Self> {
        if self.shards.len() == count as usize {
            return Ok(self);
        }
        let shard = |id| self.shard(id).cloned().unwrap_or_else(|| Shard::recorded(id, 0, ShardState::Free));
        Self::recorded(self.version + 1, self.token, (0..count).map(ShardId::new).map(shard).collect())
    }

    /// Applies the changes of a plan.
    ///
    /// # Errors
    /// Returns [`Conflict`](ErrorKind::Conflict) if the plan was made for another map. Plan again.
    pub fn apply(&self, plan: &Plan) -> Result<Self> {
        if plan.version() != self.version {
            return Err(outdated_plan());
        }
        let mut next = self.clone();
        for change in plan.changes() {
            next.change(change)?;
        }
        if !plan.is_empty() {
            next.increment_version();
        }
        Ok(next)
    }

    fn change(&mut self, change: &Change) -> Result<()> {
        let token = self.token;
        let shard = self.shard_mut(change.shard())?;
        match (change, shard.owner().cloned()) {
            (Change::Assign { to, .. }, owner) if owner.as_ref() != Some(to) => {
                shard.start_epoch(ShardState::Owned { owner: to.clone() }, token);
            }
            (Change::Move { from, to, .. }, Some(owner)) if owner == *from && owner != *to => {
                shard.start_move(owner, to.clone());
            }
            (Change::CancelMove { .. }, Some(owner)) if shard.moving_to().is_some() => {
                shard.start_epoch(ShardState::Owned { owner }, token);
            }
            _ => return Err(outdated_plan()),
        }
        Ok(())
    }

    /// Releases a shard: its owner has sealed it under `epoch` and no longer serves it.
    ///
    /// If the shard was moving, its target becomes the owner. Otherwise it is unassigned.
    ///
    /// # Errors
    /// - [`Conflict`](ErrorKind::Conflict) if `owner` does not own the shard in this epoch. Read
    ///   the map again.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the shard is not in the map.
    pub fn release(&self, shard: ShardId, epoch: u64, owner: &str) -> Result<Self> {
        let (mut next, token) = (self.clone(), self.token);
        let released = next.shard_mut(shard)?;
        if released.epoch() != epoch || released.owner().is_none_or(|name| name.as_str() != owner) {
            return Err(Error::conflict(format!(
                "{owner} does not own shard {shard} in epoch {epoch}; read the shard map again"
            )));
        }
        let state = match released.moving_to().cloned() {
            Some(owner) => ShardState::Owned { owner },
            None => ShardState::Free,
        };
        released.start_epoch(state, token);
        next.increment_version();
        Ok(next)
    }

    /// Assigns a shard to the node that requested it, outside of a plan.
    ///
    /// An unassigned shard is assigned immediately. Any other shard starts to move. If `to` would
    /// then hold at least two shards more than the old owner, one of its shards moves there in
    /// exchange. Otherwise the next plan would undo the request.
    ///
    /// # Errors
    /// - [`Conflict`](ErrorKind::Conflict) if the shard already moves to another node.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the shard is not in the map.
    pub fn reassign(&self, shard: ShardId, to: &NodeName) -> Result<Self> {
        let (mut next, token) = (self.clone(), self.token);
        let requested = next.shard_mut(shard)?;
        let owner = match requested.state().clone() {
            ShardState::Owned { owner } if owner == *to => return Ok(next),
            ShardState::Moving { to: target, .. } if target == *to => return Ok(next),
            ShardState::Moving { to: target, .. } => {
                return Err(Error::conflict(format!(
                    "shard {shard} already moves to {target}; try again later"
                )));
            }
            ShardState::Free => {
                requested.start_epoch(ShardState::Owned { owner: to.clone() }, token);
                next.increment_version();
                return Ok(next);
            }
            ShardState::Owned { owner } => owner,
        };
        requested.start_move(owner.clone(), to.clone());
        if next.count_after_moves(to) > next.count_after_moves(&owner) + 1 {
            let node = WeightedNode::new(to, 1);
            let exchangeable = next
                .shards
                .iter_mut()
                .filter(|shard| *shard.state() == ShardState::Owned { owner: to.clone() });
            let lowest = exchangeable.min_by(|a, b| node.score(a.id()).total_cmp(&node.score(b.id())));
            if let Some(lowest) = lowest {
                lowest.start_move(to.clone(), owner);
            }
        }
        next.increment_version();
        Ok(next)
    }

    /// Returns how many shards a node owns after all running moves.
    fn count_after_moves(&self, node: &NodeName) -> usize {
        self.shards.iter().filter(|shard| shard.moving_to().or(shard.owner()) == Some(node)).count()
    }

    fn increment_version(&mut self) {
        // It cannot overflow in practice: a stored map with the last version is rejected.
        self.version = self.version.saturating_add(1);
    }

    fn position(&self, id: ShardId) -> Option<usize> {
        self.shards.binary_search_by_key(&id, Shard::id).ok()
    }

    fn shard_mut(&mut self, id: ShardId) -> Result<&mut Shard> {
        match self.position(id) {
            Some(index) => Ok(&mut self.shards[index]),
            None => Err(Error::invalid_input(format!("shard {id} is not in the shard map"))),
        }
    }
}

fn outdated_plan() -> Error {
    Error::conflict("the plan was made for another version of the shard map; plan again")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shards::{Candidate, PlanOptions, plan};

    fn name(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    /// Shard 0 is free, 1 is owned by a, 2 moves from a to b, and 3 moves from b to a.
    fn map() -> ShardMap {
        let states = [
            ShardState::Free,
            ShardState::Owned { owner: name("a") },
            ShardState::Moving { owner: name("a"), to: name("b") },
            ShardState::Moving { owner: name("b"), to: name("a") },
        ];
        let shards = states.into_iter().zip(0..);
        let shards = shards.map(|(state, id)| Shard::recorded(ShardId::new(id), 5, state)).collect();
        ShardMap::recorded(9, Token::new(3), shards).unwrap()
    }

    fn fields(map: &ShardMap, id: u32) -> (u64, Option<&str>, Option<&str>) {
        let shard = map.shard(ShardId::new(id)).unwrap();
        (shard.epoch(), shard.owner().map(NodeName::as_str), shard.moving_to().map(NodeName::as_str))
    }

    #[test]
    fn completed_move_changes_the_owner_once_and_in_its_epoch() {
        let next = map().release(ShardId::new(2), 5, "a").unwrap();
        assert_eq!((next.version(), fields(&next, 2)), (10, (6, Some("b"), None)));
        for (map, shard, epoch) in [(&map(), 2, 4), (&map(), 2, 6), (&map(), 0, 5), (&next, 2, 5)] {
            let error = map.release(ShardId::new(shard), epoch, "a").unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Conflict, "{shard} {epoch}: {error}");
        }
        assert_eq!(map().release(ShardId::new(4), 5, "a").unwrap_err().kind(), ErrorKind::InvalidInput);
    }

    #[test]
    fn released_shard_is_free_in_the_next_epoch() {
        let next = map().release(ShardId::new(1), 5, "a").unwrap();
        assert_eq!((next.version(), fields(&next, 1)), (10, (6, None, None)));
        // A leader gets a greater token than all before, also if the map was lost or restored.
        let next = map().with_token(Token::new(100)).unwrap().release(ShardId::new(1), 5, "a").unwrap();
        assert_eq!(fields(&next, 1), (100, None, None));
    }

    #[test]
    fn older_leader_token_is_fenced() {
        let next = map().with_token(Token::new(4)).unwrap();
        assert_eq!((next.version(), next.token()), (10, Token::new(4)));
        assert_eq!(next.with_token(Token::new(4)).unwrap(), next);
        assert_eq!(next.with_token(Token::new(3)).unwrap_err().kind(), ErrorKind::Fenced);
    }

    #[test]
    fn plan_for_another_map_conflicts() {
        let outdated = plan(&map(), &[Candidate::new(name("b"))], &PlanOptions::default());
        assert!(!outdated.is_empty());
        assert!(map().apply(&outdated).is_ok());
        let later = map().release(ShardId::new(1), 5, "a").unwrap();
        assert_eq!(later.apply(&outdated).unwrap_err().kind(), ErrorKind::Conflict);
        // Another map with the same version.
        let other = ShardMap::recorded(9, Token::new(3), vec![]).unwrap();
        assert!(other.apply(&outdated).is_err());
    }

    #[test]
    fn invalid_maps_are_rejected() {
        let ids = |count: u32| (0..count).map(ShardId::new);
        assert!(ShardMap::new(Token::new(1), ids(65_536)).is_ok());
        for error in [
            ShardMap::new(Token::new(1), ids(65_537)).unwrap_err(),
            ShardMap::new(Token::new(0), ids(1)).unwrap_err(),
            ShardMap::new(Token::new(1), ids(2).chain(ids(1))).unwrap_err(),
            ShardMap::new(Token::new(1), std::iter::repeat(ShardId::new(1))).unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        }
    }
}
