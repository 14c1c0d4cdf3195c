//! The time of the next round of a node. No I/O and no clock.

use std::time::Duration;

use crate::{Ttl, membership::MembershipView};

/// The results of one round. Times are readings of the monotonic clock.
pub(super) struct Round<'a> {
    pub(super) view: &'a MembershipView,
    pub(super) listed_at: Duration,
    pub(super) ended_at: Duration,
    /// The number of shards that the node still lacks.
    pub(super) missing: usize,
    pub(super) has_outage: bool,
    /// The time from `ended_at` until the next member is dead without a further heartbeat.
    pub(super) until_next_death: Duration,
    /// The polling interval, with its jitter.
    pub(super) shortest_interval: Duration,
}

/// The state from which the time of the next round follows.
#[derive(Clone, Copy)]
pub(super) struct Schedule {
    ttl: Ttl,
    parks: bool,
    /// The generation of the members and the number of missing shards, after the last round.
    last: Option<(u64, usize)>,
    interval: Duration,
}

impl Schedule {
    pub(super) fn new(ttl: Ttl, parks: bool) -> Self {
        Self { ttl, parks, last: None, interval: Duration::ZERO }
    }

    /// Returns the state after `round`, and the time of the next one.
    pub(super) fn after(self, round: &Round<'_>) -> (Self, Duration) {
        let (members, last) = (&round.view.members, Some((round.view.generation, round.missing)));
        // A node that parks shards receives no signal of a release.
        let must_poll = self.parks && round.missing > 0 || round.has_outage;
        // A list is the most expensive request of a bucket. Changes tend to follow each other, so
        // lists become rare only while there are none.
        let longest = members.iter().map(|member| member.ttl).fold(self.ttl, Ord::min).get() / 2;
        let interval = if last != self.last || must_poll {
            round.shortest_interval
        } else {
            longest.min(self.interval * 2)
        };
        // The wait for the leases of a member starts when it misses a heartbeat. Nodes that park
        // shards miss some on purpose.
        let overdue = members.iter().map(|member| member.until_overdue());
        let overdue =
            overdue.filter(|time| !time.is_zero() && !self.parks).map(|time| round.listed_at + time);
        let next_round = overdue.fold(round.ended_at + interval.min(round.until_next_death), Ord::min);
        (Self { last, interval, ..self }, next_round)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Node,
        membership::{MemberState, MemberView},
    };

    const SECOND: Duration = Duration::from_secs(1);

    fn ttl() -> Ttl {
        Ttl::new(30 * SECOND).unwrap()
    }

    fn view(silent: Duration) -> MembershipView {
        let member = MemberView::new(Node::new("a").unwrap(), MemberState::Alive, ttl());
        MembershipView::new(1, vec![MemberView { silent, ..member }])
    }

    fn quiet(view: &MembershipView) -> Round<'_> {
        Round {
            view,
            listed_at: Duration::ZERO,
            ended_at: Duration::ZERO,
            missing: 0,
            has_outage: false,
            until_next_death: Duration::MAX,
            shortest_interval: SECOND,
        }
    }

    /// Returns the seconds until the next round, after each of six equal rounds.
    fn intervals(parks: bool, round: &Round<'_>) -> [u64; 6] {
        let mut schedule = Schedule::new(ttl(), parks);
        [(); 6].map(|()| {
            let next_round;
            (schedule, next_round) = schedule.after(round);
            next_round.as_secs()
        })
    }

    #[test]
    fn interval_without_changes_grows_to_half_the_ttl() {
        let view = view(Duration::ZERO);
        assert_eq!(intervals(false, &quiet(&view)), [1, 2, 4, 8, 15, 15]);
        assert_eq!(intervals(false, &Round { missing: 1, ..quiet(&view) }), [1, 2, 4, 8, 15, 15]);
    }

    #[test]
    fn interval_stays_short_if_no_signal_can_arrive() {
        let view = view(Duration::ZERO);
        assert_eq!(intervals(true, &Round { missing: 1, ..quiet(&view) }), [1; 6]);
        assert_eq!(intervals(false, &Round { has_outage: true, ..quiet(&view) }), [1; 6]);
    }

    #[test]
    fn round_starts_when_a_member_is_overdue_or_dead() {
        let view = view(10 * SECOND);
        assert_eq!(intervals(false, &quiet(&view))[5], 5);
        assert_eq!(intervals(true, &quiet(&view))[5], 15);
        assert_eq!(intervals(true, &Round { until_next_death: 3 * SECOND, ..quiet(&view) })[5], 3);
    }
}
