//! Finds cycles in the wait-for graph of locks and their owners, without input or output.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    deadlock::{Deadlock, WaitEdge},
    state::{Holder, LockState, TABLES},
};

/// The maximum number of locks in one search. A search that would need more finds no cycle.
pub(super) const MAX_LOCKS: usize = 256;

/// The states of some locks, by name.
pub(super) type LockStates = BTreeMap<String, LockState>;

/// A deadlock cycle and its victim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cycle {
    pub(super) deadlock: Deadlock,
    /// The owner whose request must fail.
    pub(super) victim: String,
    /// The claims in the cycle. If they are unchanged, so is the cycle.
    claims: Vec<String>,
}

/// Finds a deadlock cycle that contains `owner`, which waits for `lock`.
///
/// An owner can continue if it does not wait, or if it waits for a lock that will become free. A
/// lock will become free if all its holders can continue. A semaphore needs only one such holder.
/// The remaining owners are in a deadlock or wait behind one.
///
/// All owners in the deadlock determine the same victim: the one with the greatest ID. IDs are
/// random, so no owner is preferred. Those that wait for a table come first, because release 0.2.0
/// cannot see their waits.
pub(super) fn find_cycle(owner: &str, lock: &str, locks: &LockStates) -> Option<Cycle> {
    let graph = WaitForGraph::new(owner, lock, locks);
    let steps = graph.blocked_from(owner);
    steps.contains_key(owner).then_some(())?;
    let waits_for_table =
        |owner| graph.waits.get(owner).copied().flatten().is_some_and(|id| id.starts_with(TABLES));
    let in_cycle = steps.keys().filter(|other| graph.blocked_from(other).contains_key(owner));
    let victim = in_cycle.max_by_key(|other| (waits_for_table(**other), **other))?;
    // Follow the shortest cycle backwards from `owner` to itself.
    let (mut cycle, mut claims) = (Vec::new(), Vec::new());
    let mut current = owner;
    loop {
        let Step { from, lock, holder } = steps.get(current)?;
        cycle.push(WaitEdge {
            owner: current.to_owned(),
            node: holder.claim.node.clone(),
            holds: (*lock).to_owned(),
            waits_for: graph.waits.get(current).copied().flatten().unwrap_or_default().to_owned(),
        });
        claims.push(holder.claim.id.clone());
        current = from;
        if current == owner {
            break;
        }
    }
    cycle[1..].reverse();
    Some(Cycle { deadlock: Deadlock { cycle }, victim: (*victim).to_owned(), claims })
}

struct WaitForGraph<'a> {
    locks: &'a LockStates,
    /// The lock that each owner waits for, if any.
    waits: BTreeMap<&'a str, Option<&'a str>>,
    /// The owners that can continue, immediately or after others have released their locks.
    unblocked: BTreeSet<&'a str>,
}

/// The last step of the path to an owner: `from` waits for `lock`, which the owner holds.
struct Step<'a> {
    from: &'a str,
    lock: &'a str,
    holder: &'a Holder,
}

impl<'a> WaitForGraph<'a> {
    fn new(owner: &'a str, lock: &'a str, locks: &'a LockStates) -> Self {
        let mut waits: BTreeMap<&str, Option<&str>> = BTreeMap::new();
        for Holder { claim, waiting, .. } in locks.values().flat_map(|state| &state.holders) {
            let waits_for = if claim.owner == owner { Some(lock) } else { waiting.as_deref() };
            waits
                .entry(&claim.owner)
                // If the claims of an owner disagree, it has just started or stopped waiting.
                .and_modify(|known| *known = known.filter(|known| waits_for == Some(known)))
                .or_insert(waits_for);
        }
        let mut graph = Self { locks, waits, unblocked: BTreeSet::new() };
        graph.find_unblocked();
        graph
    }

    fn find_unblocked(&mut self) {
        loop {
            let can_continue = |lock: &Option<&str>| lock.is_none_or(|lock| self.becomes_free(lock));
            let found: Vec<_> = self
                .waits
                .iter()
                .filter(|(owner, lock)| !self.unblocked.contains(*owner) && can_continue(lock))
                .map(|(owner, _)| *owner)
                .collect();
            if found.is_empty() {
                return;
            }
            self.unblocked.extend(found);
        }
    }

    fn becomes_free(&self, lock: &str) -> bool {
        let Some(state) = self.locks.get(lock) else { return true };
        let mut can_release =
            state.holders.iter().map(|holder| self.unblocked.contains(&*holder.claim.owner));
        match state.permits {
            0 => can_release.all(|can_release| can_release),
            permits => state.holders.len() < permits as usize || can_release.any(|can_release| can_release),
        }
    }

    /// Returns the blocked owners that `start` waits for, directly or through others, with the
    /// shortest path to each.
    fn blocked_from(&self, start: &'a str) -> BTreeMap<&'a str, Step<'a>> {
        let mut steps = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            let waits_for = self.waits.get(from).copied().flatten();
            let Some((lock, state)) = waits_for.and_then(|lock| self.locks.get_key_value(lock)) else {
                continue;
            };
            for holder in &state.holders {
                let owner = &*holder.claim.owner;
                if !self.unblocked.contains(owner) && !steps.contains_key(owner) {
                    steps.insert(owner, Step { from, lock, holder });
                    queue.push_back(owner);
                }
            }
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Token,
        locks::state::{Claim, QueuePolicy},
    };

    /// Parses lock states. `a=A>b,B` is the lock `a`, held by `A`, which waits for `b`, and by `B`,
    /// which does not wait. `a/2` is a semaphore with two permits.
    fn locks(text: &str) -> LockStates {
        let lock = |text: &str| {
            let (name, holders) = text.split_once('=').unwrap();
            let (name, permits) = name.split_once('/').unwrap_or((name, "0"));
            let mut state = LockState { permits: permits.parse().unwrap(), ..LockState::default() };
            for (number, holder) in holders.split(',').filter(|holder| !holder.is_empty()).enumerate() {
                let (owner, waiting) = holder.split_once('>').unwrap_or((holder, ""));
                let claim = Claim {
                    id: format!("{name}{number}"),
                    owner: owner.into(),
                    node: owner.to_lowercase(),
                    session: owner.into(),
                    shared: true,
                };
                let token = Token::new(number as u64 + 1);
                let waiting = (!waiting.is_empty()).then(|| waiting.to_owned());
                state.holders.push(Holder { claim, token, since: None, waiting });
                state.token = token;
            }
            (name.to_owned(), state)
        };
        text.split(' ').map(lock).collect()
    }

    fn victim(owner: &str, lock: &str, text: &str) -> Option<String> {
        find_cycle(owner, lock, &locks(text)).map(|cycle| cycle.victim)
    }

    #[test]
    fn mutual_wait_has_one_victim() {
        let text = "a=A>b b=B>a";
        assert_eq!(victim("A", "b", text).as_deref(), Some("B"));
        assert_eq!(victim("B", "a", text).as_deref(), Some("B"));
        let deadlock = find_cycle("B", "a", &locks(text)).unwrap().deadlock;
        let edges: Vec<_> = deadlock.cycle.iter().map(|w| (&*w.owner, &*w.holds, &*w.waits_for)).collect();
        assert_eq!(edges, [("B", "b", "a"), ("A", "a", "b")]);
        let error = deadlock.clone().into_error();
        assert_eq!(Deadlock::of(&error), Some(&deadlock));
        assert!(deadlock.to_string().contains("b (owner B) holds \"b\" and waits for \"a\"; a (owner A)"));
    }

    #[test]
    fn wait_for_own_lock_is_a_cycle() {
        assert_eq!(victim("A", "a", "a=A>a").as_deref(), Some("A"));
    }

    #[test]
    fn longer_cycle_is_in_wait_order() {
        let deadlock = find_cycle("B", "c", &locks("a=A>b b=B>c c=C>a")).unwrap().deadlock;
        assert_eq!(deadlock.cycle.iter().map(|w| &*w.owner).collect::<Vec<_>>(), ["B", "C", "A"]);
    }

    #[test]
    fn no_cycle_if_one_owner_can_continue() {
        assert_eq!(victim("A", "b", "a=A>b b=B"), None);
        assert_eq!(victim("A", "b", "a=A>b b=B>c c="), None, "c is free");
        assert_eq!(victim("A", "b", "a=A>b b=B>elsewhere"), None, "the other lock was not read");
        // B has acquired `c`, but its entry is not removed yet.
        assert_eq!(victim("A", "b", "a=A>b b=B>c c=B"), None);
    }

    #[test]
    fn owner_waiting_behind_a_cycle_is_not_part_of_it() {
        let text = "x=X>a a=A>b b=B>a";
        assert_eq!(victim("X", "a", text), None);
        assert_eq!(victim("A", "b", text).as_deref(), Some("B"));
    }

    #[test]
    fn shared_lock_needs_all_holders_semaphore_one() {
        assert_eq!(
            victim("A", "b", "a=A>b b=B,C>a").as_deref(),
            Some("C"),
            "A needs both B and C to release b"
        );
        assert_eq!(victim("A", "b", "a=A>b b/2=B,C>a"), None);
        assert_eq!(victim("A", "b", "a=A>b b/2=B>a,C>a").as_deref(), Some("C"));
        assert_eq!(victim("A", "b", "a=A>b b/3=B>a,C>a"), None, "one permit is free");
    }

    #[test]
    fn cycle_is_found_with_a_queue() {
        let mut state = locks("a=A>b b=B>a");
        let waiting = Claim { shared: false, ..state["a"].holders[0].claim.clone() };
        let claim = Claim { id: "w".into(), owner: "W".into(), ..waiting };
        state.get_mut("a").unwrap().enter(&claim, 0, QueuePolicy::Always).unwrap();
        assert_eq!(find_cycle("A", "b", &state).unwrap().victim, "B");
    }
}
