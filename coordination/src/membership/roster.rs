//! The members that one observer knows, updated from listings of the store. No I/O and no clock.

use std::{collections::BTreeMap, time::Duration};

use leasehold_core::Version;

use super::{
    failure_detector::FailureDetector,
    record::MemberRecord,
    view::{MemberState, MemberView},
};
use crate::Node;

/// All nodes that have a record, by name.
pub(super) type Listing = BTreeMap<String, ListedMember>;

/// The versions of a node's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ListedMember {
    pub(super) record: Version,
    /// `None` if the node has not sent a heartbeat yet.
    pub(super) heartbeat: Option<Version>,
}

/// A change of one node between two listings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberChange {
    Joined,
    Left,
    StateChanged(MemberState),
}

/// The members that one observer knows. Times are readings of its monotonic clock.
#[derive(Default)]
pub(super) struct Roster {
    members: BTreeMap<String, KnownMember>,
    /// Grows whenever a member, its state or its record changes. Heartbeats alone do not change it.
    pub(super) generation: u64,
    /// The time of the last listing.
    pub(super) listed_at: Duration,
    first_listed_at: Option<Duration>,
}

struct KnownMember {
    listed: ListedMember,
    record: MemberRecord,
    /// The time at which this observer first saw the current heartbeat or incarnation.
    last_heartbeat: Duration,
    /// How long there had been no other heartbeat by then, according to the store.
    earlier_silence: Duration,
    failure_detector: FailureDetector,
    /// The state in the last view.
    state: MemberState,
}

impl KnownMember {
    fn set_heartbeat(&mut self, now: Duration) {
        (self.last_heartbeat, self.earlier_silence) = (now, Duration::ZERO);
    }

    /// Returns the time since the last heartbeat.
    fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last_heartbeat).saturating_add(self.earlier_silence)
    }
}

impl Roster {
    /// Returns the nodes whose records the caller must read and pass to [`update`](Roster::update).
    pub(super) fn changed_records(&self, listing: &Listing) -> Vec<String> {
        let has_changed = |(name, listed): &(&String, &ListedMember)| {
            self.members.get(*name).is_none_or(|member| member.listed.record != listed.record)
        };
        listing.iter().filter(has_changed).map(|(name, _)| name.clone()).collect()
    }

    /// Returns `true` if a node was in the last listing.
    pub(super) fn contains(&self, node: &str) -> bool {
        self.members.contains_key(node)
    }

    /// Returns `true` if a node has joined or sent a heartbeat after the first listing.
    pub(super) fn has_heard_from(&self, node: &str) -> bool {
        self.members.get(node).is_some_and(|member| Some(member.last_heartbeat) > self.first_listed_at)
    }

    /// Applies a listing that was received at `now`, and the records that were read for it.
    /// `silences` has the time since the last heartbeat of new nodes, if it is known.
    pub(super) fn update(
        &mut self,
        mut listing: Listing,
        mut records: BTreeMap<String, MemberRecord>,
        silences: &BTreeMap<String, Duration>,
        now: Duration,
    ) -> Vec<(String, MemberChange)> {
        let left = self.members.keys().filter(|name| !listing.contains_key(*name));
        let mut changes: Vec<_> = left.map(|name| (name.clone(), MemberChange::Left)).collect();
        self.members.retain(|name, _| listing.contains_key(name));
        let mut has_changed = !changes.is_empty();
        for (name, member) in &mut self.members {
            let Some(listed) = listing.remove(name) else { continue };
            if let Some(record) = records.remove(name) {
                has_changed |= record != member.record;
                if record.incarnation != member.record.incarnation {
                    member.failure_detector.reset_heartbeats();
                    member.set_heartbeat(now);
                }
                member.record = record;
                member.listed.record = listed.record;
            }
            if listed.heartbeat != member.listed.heartbeat {
                member.listed.heartbeat = listed.heartbeat;
                member.set_heartbeat(now);
                member.failure_detector.record_heartbeat(now);
            }
        }
        for (name, listed) in listing {
            // A node whose record was not read is added by a later update.
            let Some(record) = records.remove(&name) else { continue };
            let mut failure_detector = FailureDetector::new(record.ttl().renewal());
            failure_detector.record_heartbeat(now);
            changes.push((name.clone(), MemberChange::Joined));
            let member = KnownMember {
                listed,
                record,
                last_heartbeat: now,
                earlier_silence: silences.get(&name).copied().unwrap_or_default(),
                failure_detector,
                state: MemberState::Alive,
            };
            self.members.insert(name, member);
            has_changed = true;
        }
        for (name, member) in &mut self.members {
            let state = if member.silence(now) >= member.record.ttl().takeover_delay() {
                MemberState::Dead
            } else if member.record.draining {
                MemberState::Draining
            } else {
                MemberState::Alive
            };
            if state == member.state {
                continue;
            }
            if state == MemberState::Dead {
                member.failure_detector.reset_heartbeats();
            }
            member.state = state;
            changes.push((name.clone(), MemberChange::StateChanged(state)));
            has_changed = true;
        }
        self.generation += u64::from(has_changed);
        self.listed_at = now;
        self.first_listed_at.get_or_insert(now);
        changes
    }

    /// Records a heartbeat between two listings, if its `version` is new. `None` is always new.
    pub(super) fn record_heartbeat(&mut self, name: &str, version: Option<Version>, now: Duration) {
        if let Some(member) = self.members.get_mut(name)
            && (version.is_none() || version != member.listed.heartbeat)
        {
            member.listed.heartbeat = version;
            member.set_heartbeat(now);
            member.failure_detector.record_heartbeat(now);
        }
    }

    /// Records whether a call to a node succeeded.
    pub(super) fn record_call(&mut self, name: &str, answered: bool, now: Duration) {
        if let Some(member) = self.members.get_mut(name) {
            if answered {
                member.failure_detector.record_success(now);
            } else {
                member.failure_detector.record_timeout(now);
            }
        }
    }

    /// Returns when the next node is dead if no more heartbeats arrive.
    pub(super) fn next_expiry(&self) -> Option<Duration> {
        let alive = self.members.values().filter(|member| member.state != MemberState::Dead);
        let remaining = |member: &KnownMember| {
            member.record.ttl().takeover_delay().saturating_sub(member.earlier_silence)
        };
        alive.map(|member| member.last_heartbeat + remaining(member)).min()
    }

    /// Returns all members, sorted by name.
    pub(super) fn members(&self, now: Duration) -> Vec<MemberView> {
        let view = |(name, member): (&String, &KnownMember)| MemberView {
            node: Node::recorded(name.clone(), member.record.incarnation.clone()),
            role: member.record.role,
            state: member.state,
            metadata: member.record.metadata.clone(),
            ttl: member.record.ttl(),
            silent: member.silence(now),
            unreliability: member.failure_detector.score(now),
            round_trip: None,
        };
        self.members.iter().map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ttl;

    const TTL: Duration = Duration::from_secs(10);

    fn record(incarnation: &str) -> MemberRecord {
        MemberRecord {
            incarnation: incarnation.into(),
            ttl_ms: TTL.as_millis() as u64,
            ..MemberRecord::default()
        }
    }

    /// A roster and the stored state that it observes.
    #[derive(Default)]
    struct Cluster {
        roster: Roster,
        listing: Listing,
        records: BTreeMap<String, MemberRecord>,
    }

    impl Cluster {
        fn write_record(&mut self, name: &str, record: MemberRecord) {
            let version = Version::new(format!("{record:?}"));
            self.records.insert(name.into(), record);
            let heartbeat = self.listing.get(name).and_then(|listed| listed.heartbeat.clone());
            self.listing.insert(name.into(), ListedMember { record: version, heartbeat });
        }

        fn send_heartbeat(&mut self, name: &str, version: &str) {
            self.listing.get_mut(name).unwrap().heartbeat = Some(Version::new(version));
        }

        /// Returns the states and the number of records that were read.
        fn observe(&mut self, seconds: u64) -> (Vec<(String, MemberState)>, usize) {
            let changed = self.roster.changed_records(&self.listing);
            let read = changed.iter().map(|name| (name.clone(), self.records[name].clone())).collect();
            let now = Duration::from_secs(seconds);
            self.roster.update(self.listing.clone(), read, &BTreeMap::new(), now);
            let members = self.roster.members(now).into_iter();
            let states = members.map(|member| (member.node.name().to_owned(), member.state));
            (states.collect(), changed.len())
        }
    }

    #[test]
    fn node_without_heartbeats_is_dead_until_the_next_one() {
        let mut cluster = Cluster::default();
        cluster.write_record("a", record("1"));
        cluster.write_record("b", record("1"));
        let (states, reads) = cluster.observe(0);
        assert_eq!((states.len(), reads), (2, 2));
        let generation = cluster.roster.generation;
        for second in 1..=10 {
            cluster.send_heartbeat("a", &second.to_string());
            assert_eq!(cluster.observe(second).1, 0, "a heartbeat causes no read");
        }
        assert_eq!(cluster.roster.generation, generation, "only heartbeats changed");
        cluster.send_heartbeat("a", "11");
        // 11 s is more than the time to live, 1 % and the guard time.
        let (states, _) = cluster.observe(11);
        assert_eq!(states[0].1, MemberState::Alive);
        assert_eq!(states[1].1, MemberState::Dead);
        assert_eq!(cluster.roster.generation, generation + 1);
        assert!(cluster.roster.members(Duration::from_secs(11))[1].unreliability < 1.0 + f64::EPSILON);
        cluster.send_heartbeat("b", "back");
        assert_eq!(cluster.observe(12).0[1].1, MemberState::Alive);
        assert_eq!(
            cluster.roster.next_expiry(),
            Some(Duration::from_secs(11) + Ttl::new(TTL).unwrap().takeover_delay())
        );
    }

    #[test]
    fn new_node_is_dead_if_the_store_knows_its_silence() {
        let listed = ListedMember { record: Version::new("1"), heartbeat: Some(Version::new("1")) };
        let names = ["fresh", "old"].map(str::to_owned);
        let listing: Listing = names.iter().map(|name| (name.clone(), listed.clone())).collect();
        let records = names.iter().map(|name| (name.clone(), record("1"))).collect();
        let silences = [("fresh".to_owned(), Duration::from_secs(8)), ("old".to_owned(), TTL * 2)].into();
        let mut roster = Roster::default();
        roster.update(listing, records, &silences, Duration::ZERO);
        let members = roster.members(Duration::from_secs(1));
        assert_eq!([members[0].state, members[1].state], [MemberState::Alive, MemberState::Dead]);
        assert_eq!(members[0].silent, Duration::from_secs(9));
        assert!(roster.next_expiry().is_some_and(|expiry| expiry < Duration::from_secs(3)));
    }

    #[test]
    fn changed_record_is_read_once_and_changes_the_generation() {
        let mut cluster = Cluster::default();
        cluster.write_record("a", record("1"));
        cluster.observe(0);
        cluster.write_record("a", MemberRecord { draining: true, ..record("1") });
        assert_eq!(cluster.observe(1), (vec![("a".to_owned(), MemberState::Draining)], 1));
        cluster.write_record("a", record("2"));
        let generation = cluster.roster.generation;
        assert_eq!(cluster.observe(2), (vec![("a".to_owned(), MemberState::Alive)], 1));
        assert_eq!(cluster.roster.generation, generation + 1);
        cluster.listing.clear();
        assert_eq!(cluster.observe(3), (vec![], 0));
        assert_eq!(cluster.roster.generation, generation + 2);
    }

    #[test]
    fn failed_calls_raise_unreliability_and_successes_lower_it() {
        let mut cluster = Cluster::default();
        cluster.write_record("a", record("1"));
        cluster.observe(0);
        for second in 1..4 {
            cluster.roster.record_call("a", false, Duration::from_secs(second));
        }
        let score = |cluster: &Cluster| cluster.roster.members(Duration::from_secs(4))[0].unreliability;
        assert!(score(&cluster) > 0.5);
        for _ in 0..8 {
            cluster.roster.record_call("a", true, Duration::from_secs(4));
        }
        assert!(score(&cluster) < 0.5);
        cluster.roster.record_call("unknown", false, Duration::from_secs(4));
    }
}
