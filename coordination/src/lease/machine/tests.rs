//! Tests of single steps of the state machines.

use std::time::{Duration, SystemTime};

use leasehold_core::{Error, ErrorKind, Precondition, ProcessStatus, Version};

use super::*;
use crate::{LeaseState, Node, Token, Ttl, call::CALL_WITHIN, lease::record::Record};

const TTL: Duration = Duration::from_secs(10);

fn at(seconds: f64, nonce: u128) -> Now {
    let now = Duration::from_secs_f64(1000.0 + seconds);
    Now { monotonic: now, boottime: now, wall: SystemTime::UNIX_EPOCH, nonce }
}

fn unknown() -> Event {
    Event::Failed(Error::new(ErrorKind::Timeout, "lost").indeterminate())
}

fn conflict() -> Event {
    Event::Failed(Error::conflict("another version"))
}

fn record(token: u64, state: LeaseState, operation: &str) -> Box<Record> {
    Box::new(Record {
        token: Token::new(token),
        holder: Node::recorded("other".into(), "1".into()),
        process: None,
        state,
        sequence: token,
        ttl: Ttl::new(TTL).unwrap(),
        operation: operation.into(),
        recent: Vec::new(),
        written_ms: None,
    })
}

fn acquire(wait: WaitLimit) -> AcquireMachine {
    AcquireMachine::new(Node::new("me").unwrap(), Ttl::new(TTL).unwrap(), wait, None)
}

/// Returns the record and the precondition of a command that must be a write.
fn written<T: std::fmt::Debug>(command: Command<T>) -> (Record, Precondition) {
    match command {
        Command::Write { bytes, precondition, .. } => (Record::decode(&bytes).unwrap(), precondition),
        other => panic!("not a write: {other:?}"),
    }
}

fn grant(seconds: f64) -> Grant {
    let mut machine = acquire(WaitLimit::Forever);
    machine.step(&at(seconds, 1), Event::Woke);
    machine.step(&at(seconds, 2), Event::Absent);
    match machine.step(&at(seconds + 0.5, 3), Event::Written(Version::new("v1"))) {
        Command::Done(Ok(Some(grant))) => grant,
        other => panic!("not granted: {other:?}"),
    }
}

#[test]
fn validity_counts_from_the_time_of_sending() {
    let mut machine = RenewMachine::new(grant(0.0));
    assert_eq!(machine.valid_until(), at(9.9, 0).boottime);
    assert!(matches!(machine.step(&at(4.0, 4), Event::Woke), Command::Write { .. }));
    assert!(matches!(machine.step(&at(6.0, 5), Event::Written(Version::new("v2"))), Command::Sleep(_)));
    assert_eq!(machine.valid_until(), at(13.9, 0).boottime, "sent at 4, acknowledged at 6");
}

#[test]
fn renewal_found_by_read_counts_from_first_copy() {
    let mut machine = RenewMachine::new(grant(0.0));
    let (renewal, _) = written(machine.step(&at(3.5, 4), Event::Woke));
    assert!(matches!(machine.step(&at(4.0, 5), unknown()), Command::Sleep(_)));
    let (again, _) = written(machine.step(&at(5.0, 6), Event::Woke));
    assert_eq!(again, renewal, "the same bytes");
    assert!(matches!(machine.step(&at(5.5, 7), conflict()), Command::Read { .. }));
    machine.step(&at(6.0, 8), Event::Found(Box::new(renewal), Version::new("v2"), None));
    assert_eq!(machine.valid_until(), at(13.4, 0).boottime);
}

#[test]
fn renewal_acknowledged_after_expiry_is_ignored() {
    let mut machine = RenewMachine::new(grant(0.0));
    machine.step(&at(9.0, 4), Event::Woke);
    let command = machine.step(&at(9.9, 5), Event::Written(Version::new("v2")));
    assert!(matches!(command, Command::Done(End::Expired)), "{command:?}");
}

#[test]
fn lease_ends_early_only_for_another_token() {
    let mut machine = RenewMachine::new(grant(0.0));
    machine.step(&at(3.5, 4), Event::Woke);
    for (second, kind) in
        [(4.0, ErrorKind::Unavailable), (5.0, ErrorKind::PermissionDenied), (6.0, ErrorKind::Throttled)]
    {
        let command = machine.step(&at(second, 5), Event::Failed(Error::new(kind, "x")));
        assert!(matches!(command, Command::Sleep(_)), "{kind}: {command:?}");
        assert!(matches!(machine.step(&at(second + 0.1, 6), Event::Woke), Command::Write { .. }));
    }
    assert!(matches!(machine.step(&at(7.0, 7), conflict()), Command::Read { .. }));
    let other = record(2, LeaseState::Held, "other");
    let command = machine.step(&at(7.1, 8), Event::Found(other, Version::new("v9"), None));
    assert!(
        matches!(command, Command::Done(End::Superseded(token)) if token == Token::new(2)),
        "{command:?}"
    );
}

#[test]
fn release_waits_for_renewal_in_flight() {
    let mut machine = RenewMachine::new(grant(0.0));
    machine.step(&at(3.5, 4), Event::Woke);
    machine.leave(LeaseState::Released);
    let (released, base) = written(machine.step(&at(3.6, 5), Event::Written(Version::new("v2"))));
    assert_eq!((released.state, released.token.get()), (LeaseState::Released, 1));
    assert_eq!(base, Precondition::Matches(Version::new("v2")));
    let command = machine.step(&at(3.7, 6), Event::Written(Version::new("v3")));
    assert!(matches!(command, Command::Done(End::Released(..))), "{command:?}");
}

#[test]
fn takeover_delay_restarts_with_each_new_version() {
    let mut machine = acquire(WaitLimit::Forever);
    machine.step(&at(0.0, 1), Event::Woke);
    let held = |operation| record(7, LeaseState::Held, operation);
    // The read returned at 5 s, so the lease can be taken over at 15.6 s.
    assert!(matches!(
        machine.step(&at(5.0, 2), Event::Found(held("a"), Version::new("v1"), None)),
        Command::Watch(_)
    ));
    machine.step(&at(15.5, 3), Event::Woke);
    assert!(matches!(machine.step(&at(15.5, 4), Event::Unchanged), Command::Watch(_)));
    // The holder has renewed the lease, so the delay restarts.
    machine.step(&at(15.7, 5), Event::Woke);
    assert!(matches!(
        machine.step(&at(15.7, 6), Event::Found(held("b"), Version::new("v2"), None)),
        Command::Watch(_)
    ));
    machine.step(&at(26.2, 7), Event::Woke);
    assert!(matches!(machine.step(&at(26.2, 8), Event::Unchanged), Command::Watch(_)));
    machine.step(&at(26.4, 9), Event::Woke);
    let (claim, base) = written(machine.step(&at(26.4, 10), Event::Unchanged));
    assert_eq!((claim.token.get(), base), (8, Precondition::Matches(Version::new("v2"))));
    assert_eq!(claim.recent, ["b"]);
}

#[test]
fn claim_with_lost_reply_is_recognised() {
    let mut machine = acquire(WaitLimit::Forever);
    machine.step(&at(0.0, 1), Event::Woke);
    let (claim, base) = written(machine.step(&at(0.0, 2), Event::Absent));
    assert!(matches!(machine.step(&at(1.0, 3), unknown()), Command::Sleep(_)));
    assert_eq!(written(machine.step(&at(1.1, 4), Event::Woke)), (claim.clone(), base));
    assert!(matches!(machine.step(&at(1.2, 5), conflict()), Command::Read { if_none_match: None, .. }));
    match machine.step(&at(1.3, 6), Event::Found(Box::new(claim.clone()), Version::new("v1"), None)) {
        Command::Done(Ok(Some(grant))) => {
            assert_eq!(
                (grant.record, grant.sent),
                (claim, at(0.0, 0).boottime),
                "counted from the first copy"
            );
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn claim_not_found_after_timeout_is_sent_again() {
    let mut machine = acquire(WaitLimit::Forever);
    machine.step(&at(0.0, 1), Event::Woke);
    let claim = written(machine.step(&at(0.0, 2), Event::Absent));
    machine.step(&at(1.0, 3), unknown());
    machine.step(&at(1.1, 4), Event::Woke);
    machine.step(&at(1.2, 5), conflict());
    assert_eq!(written(machine.step(&at(1.3, 6), Event::Absent)), claim);
}

#[test]
fn claim_that_stays_unknown_fails_indeterminate() {
    let mut machine = acquire(WaitLimit::Try);
    machine.step(&at(0.0, 1), Event::Woke);
    let mut command = machine.step(&at(0.0, 2), Event::Absent);
    for second in 1..50 {
        let event = match command {
            Command::Write { .. } => unknown(),
            Command::Sleep(_) => Event::Woke,
            Command::Done(Err(error)) => return assert!(error.is_indeterminate(), "{error}"),
            other => panic!("{other:?}"),
        };
        command = machine.step(&at(f64::from(second) / 10.0, 100 + second as u128), event);
    }
    panic!("the request never ends");
}

#[test]
fn writes_have_unique_operation_ids() {
    let mut machine = RenewMachine::new(grant(0.0));
    let (first, _) = written(machine.step(&at(3.5, 4), Event::Woke));
    machine.step(&at(3.6, 5), Event::Written(Version::new("v2")));
    let (second, _) = written(machine.step(&at(7.0, 6), Event::Woke));
    assert_ne!(first.operation, second.operation);
    assert_eq!(second.recent[0], first.operation);
}

#[test]
fn tokens_continue_after_record_was_deleted() {
    let observed = ObservedRecord {
        record: *record(41, LeaseState::Released, "a"),
        version: Version::new("v1"),
        since: Duration::ZERO,
        age: None,
    };
    let node = Node::new("me").unwrap();
    let mut machine = AcquireMachine::new(node, Ttl::new(TTL).unwrap(), WaitLimit::Forever, Some(observed));
    assert_eq!(written(machine.step(&at(0.0, 1), Event::Woke)).0.token.get(), 42);
    machine.step(&at(0.1, 2), conflict());
    let (claim, base) = written(machine.step(&at(0.2, 3), Event::Absent));
    assert_eq!((claim.token.get(), base), (42, Precondition::Absent));
}

#[test]
fn release_with_lost_reply_succeeds_after_takeover() {
    let mut machine = RenewMachine::new(grant(0.0));
    machine.leave(LeaseState::Released);
    let (release, _) = written(machine.step(&at(1.0, 4), Event::Woke));
    assert!(matches!(machine.step(&at(1.5, 5), unknown()), Command::Sleep(_)));
    written(machine.step(&at(2.0, 6), Event::Woke));
    assert!(matches!(machine.step(&at(2.5, 7), conflict()), Command::Read { .. }));
    let mut next = record(2, LeaseState::Held, "other");
    next.recent = vec![release.operation];
    let ended = machine.step(&at(3.0, 8), Event::Found(next, Version::new("v3"), None));
    assert!(matches!(ended, Command::Done(End::Released(..))), "{ended:?}");
}

#[test]
fn acquire_on_a_too_slow_store_fails() {
    let short = Ttl::new(Duration::from_secs(1)).unwrap();
    let mut machine = AcquireMachine::new(Node::new("me").unwrap(), short, WaitLimit::Try, None);
    let (mut now, mut event) = (0.0, Event::Woke);
    let mut stored: Option<(Record, Version)> = None;
    for step in 1..10_000_u128 {
        now += 0.1;
        match machine.step(&at(now, step), std::mem::replace(&mut event, Event::Woke)) {
            Command::Read { .. } => {
                event = match &stored {
                    Some((record, version)) => Event::Found(Box::new(record.clone()), version.clone(), None),
                    None => Event::Absent,
                };
            }
            Command::Write { bytes, .. } => {
                let sent = Record::decode(&bytes).unwrap();
                if stored.as_ref().is_some_and(|(stored, _)| *stored == sent) {
                    event = conflict();
                } else {
                    // Applied, but the reply arrives after the lease has expired.
                    now += 1.0;
                    stored = Some((sent, Version::new(format!("v{step}"))));
                    event = unknown();
                }
            }
            Command::Sleep(_) | Command::Watch(_) | Command::CheckProcess(_) => {}
            Command::Done(Ok(None) | Err(_)) => return,
            Command::Done(Ok(Some(grant))) => panic!("granted after its expiry: {grant:?}"),
        }
    }
    panic!("the request never ends");
}

#[test]
fn call_timeout_is_limited_with_a_long_ttl() {
    let day = Ttl::new(Duration::from_secs(86_400)).unwrap();
    let mut machine = AcquireMachine::new(Node::new("me").unwrap(), day, WaitLimit::Try, None);
    machine.step(&at(0.0, 1), Event::Woke);
    let Command::Write { within, .. } = machine.step(&at(0.0, 2), Event::Absent) else {
        panic!("not a claim");
    };
    assert!(within <= CALL_WITHIN);
    let Command::Done(Ok(Some(grant))) = machine.step(&at(0.5, 3), Event::Written(Version::new("v1"))) else {
        panic!("not granted");
    };
    let Command::Write { within, .. } = RenewMachine::new(grant).step(&at(40_000.0, 4), Event::Woke) else {
        panic!("not a renewal");
    };
    assert!(within <= CALL_WITHIN);
}

#[test]
fn old_record_is_taken_over_by_the_first_request() {
    // The takeover delay is 10.6 s, and the age may be up to 3 s too high.
    for (age, process, is_taken_over) in [
        (13.7, None, true),
        (13.5, None, false),
        (13.7, Some(ProcessStatus::Unknown), true),
        (13.7, Some(ProcessStatus::Running), false),
        (0.0, Some(ProcessStatus::Running), false),
        (0.0, Some(ProcessStatus::Ended), true),
    ] {
        let mut machine = acquire(WaitLimit::Try);
        machine.step(&at(0.0, 1), Event::Woke);
        let mut held = record(7, LeaseState::Held, "a");
        held.process = process.map(|_| "p".into());
        let age = Some(Duration::from_secs_f64(age));
        let mut command = machine.step(&at(0.1, 2), Event::Found(held, Version::new("v1"), age));
        if let Some(status) = process {
            assert!(matches!(command, Command::CheckProcess(id) if id == "p"));
            command = machine.step(&at(0.1, 3), Event::Process(status));
            if status == ProcessStatus::Ended {
                // Its watchdog may still be ending other processes.
                assert!(matches!(command, Command::Sleep(_)), "{command:?}");
                machine.step(&at(0.2, 4), Event::Woke);
                machine.step(&at(0.2, 5), Event::Unchanged);
                command = machine.step(&at(0.2, 6), Event::Process(status));
            }
        }
        if is_taken_over {
            let (claim, base) = written(command);
            assert_eq!((claim.token.get(), base), (8, Precondition::Matches(Version::new("v1"))));
        } else {
            assert!(matches!(command, Command::Done(Ok(None))), "{age:?} {process:?}: {command:?}");
        }
    }
}

#[test]
fn transferred_lease_is_reserved_after_its_holder_ended() {
    let mut machine = acquire(WaitLimit::Try);
    machine.step(&at(0.0, 1), Event::Woke);
    let mut transferred = record(7, LeaseState::Transferred { to: "next".into() }, "a");
    transferred.process = Some("p".into());
    let command = machine.step(&at(0.1, 2), Event::Found(transferred, Version::new("v1"), None));
    assert!(matches!(command, Command::Done(Ok(None))), "{command:?}");
}
