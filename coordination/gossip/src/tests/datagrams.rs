//! Datagrams that must change nothing, and the limits of their size.

use std::{net::Ipv6Addr, time::Duration};

use foca::{Member, Message};
use leasehold_coordination::membership::MemberState::{Alive, Dead};
use leasehold_testkit::effort;

use super::simulation::{Simulation, Transmission, name, seconds, seeds};
use crate::{
    identity::{Details, Identity, MAX_METADATA_BYTES, Profile, Start, Version, hash_name},
    seal::{Keys, MAX_CONTENT_BYTES, MAX_DATAGRAM_BYTES},
    swim::Swim,
    wire::{Datagram, Entry, Page},
};

fn keys(bytes: &[u8]) -> Keys {
    let mut keys = Keys::none();
    bytes.iter().for_each(|byte| keys.add(&[*byte; 32]));
    keys
}

/// Returns the datagrams of a join, of an outage and of an idle time.
fn record_traffic(cluster: &mut Simulation) -> Vec<Transmission> {
    cluster.recording = Some(Vec::new());
    cluster.add();
    cluster.hosts[1].side = 1;
    cluster.run(seconds(5));
    cluster.hosts[1].side = 0;
    cluster.run(seconds(20));
    cluster.recording.take().unwrap()
}

#[test]
fn sealed_datagram_with_any_changed_bit_is_refused() {
    for keys in [keys(&[]), keys(&[1])] {
        let datagram = keys.seal([7; _], b"content");
        assert_eq!(keys.open(&datagram).unwrap(), b"content");
        for bit in 0..datagram.len() * 8 {
            let mut changed = datagram.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((keys.open(&changed), keys.open(&datagram[..bit / 8])), (None, None));
        }
    }
}

#[test]
fn datagram_opens_with_each_key_of_the_cluster_and_no_other() {
    let opens =
        |sender: &[u8], receiver: &[u8]| keys(receiver).open(&keys(sender).seal([7; _], b"")).is_some();
    assert!(opens(&[1, 2], &[2, 1]) && opens(&[1, 2], &[1]));
    assert!(!opens(&[2, 1], &[1]) && !opens(&[], &[1]) && !opens(&[1], &[]));
}

#[test]
fn random_content_changes_nothing_even_with_the_key() {
    let mut cluster = Simulation::joined(3, 0);
    let before = (cluster.machine(0).view(cluster.now), cluster.hosts[0].sent_datagrams);
    let mut random = fastrand::Rng::with_seed(0);
    for _ in 0..effort::choose(10_000, 100_000) {
        let mut content = vec![0; random.usize(1..MAX_CONTENT_BYTES)];
        random.fill(&mut content);
        content[0] %= 4;
        cluster.deliver(&Transmission { from: 1, to: 0, content });
    }
    assert_eq!((cluster.machine(0).view(cluster.now), cluster.hosts[0].sent_datagrams), before);
}

#[test]
fn damaged_content_never_causes_a_panic() {
    let mut cluster = Simulation::joined(5, 0);
    let traffic = record_traffic(&mut cluster);
    let mut random = fastrand::Rng::with_seed(0);
    for _ in 0..effort::choose(10_000, 100_000) {
        let mut transmission = random.choice(&traffic).unwrap().clone();
        let content = &mut transmission.content;
        let position = random.usize(..content.len());
        match random.bool() {
            true => content[position] = random.u8(..),
            false => content.truncate(position),
        }
        if Datagram::decode(content).is_ok() {
            cluster.deliver(&transmission);
        }
    }
    assert!(!cluster.machine(0).view(cluster.now).members.is_empty());
}

#[test]
fn replay_revives_no_dead_node_and_no_old_incarnation() {
    for seed in seeds() {
        let mut cluster = Simulation::joined(10, seed);
        let traffic = record_traffic(&mut cluster);
        cluster.kill(1);
        cluster.start(2, &name(2), 1);
        let restarted = cluster.machine(2).swim().identity().node();
        cluster.run(seconds(60));
        let before = cluster.generations();
        for transmission in &traffic {
            (0..=10).for_each(|to| cluster.deliver(&Transmission { to, ..transmission.clone() }));
        }
        cluster.run(seconds(30));
        assert_eq!(cluster.generations(), before);
        assert_eq!((cluster.count(1, Dead), cluster.view(0, 2).unwrap().node), (10, restarted));
    }
}

#[test]
fn replay_of_acknowledgements_keeps_no_dead_node_alive() {
    let mut cluster = Simulation::joined(2, 0);
    cluster.recording = Some(Vec::new());
    // The recording has an acknowledgement for each of the 256 numbers of probes.
    cluster.loss = 0.0;
    cluster.run(seconds(300));
    let traffic = cluster.recording.take().unwrap();
    cluster.kill(1);
    for _ in 0..60 {
        traffic.iter().for_each(|transmission| cluster.deliver(transmission));
        cluster.run(seconds(1) / 2);
    }
    assert_eq!(cluster.state(0, 1), Some(Dead));
}

#[test]
fn replay_revives_no_node_that_was_forgotten() {
    let mut cluster = Simulation::joined(3, 0);
    let traffic = record_traffic(&mut cluster);
    cluster.kill(1);
    cluster.run(seconds(60));
    // Tests remember 64 dead nodes.
    for _ in 0..70 {
        let host = cluster.add();
        cluster.run_until("the node has joined", seconds(30), |all| all.state(0, host) == Some(Alive));
        cluster.call(host, |machine, now| machine.leave(now));
    }
    cluster.run_until("the node is forgotten", seconds(30), |all| all.state(0, 1).is_none());
    for transmission in &traffic {
        cluster.deliver(transmission);
        assert_ne!(cluster.state(0, 1), Some(Alive));
    }
}

#[test]
fn largest_members_fit_into_each_datagram() {
    let largest = |letter: &str| {
        Identity::new(Profile {
            name: letter.repeat(128),
            version: Version { start: Start::default(), revision: 0 },
            address: (Ipv6Addr::LOCALHOST, 1).into(),
            details: Details { metadata: vec![b' '; MAX_METADATA_BYTES], ..Details::default() },
        })
    };
    let mut swim = Swim::new(largest("a"), seconds(1), 0);
    swim.send(&largest("b"), Message::Gossip, Some(&Member::alive(largest("c"))));
    swim.send(&largest("b"), Message::PingReq { target: largest("c"), probe_number: 0 }, None);
    for (_, content) in &swim.outbox {
        assert!(keys(&[1]).seal([0; _], content).len() <= MAX_DATAGRAM_BYTES);
    }
    let entry = |letter| {
        let member = Member::alive(largest(letter));
        Entry { member, silent: Duration::ZERO, round_trip: None, unreliability: 0.0 }
    };
    let expected = Page { id: 1, next: hash_name(&"c".repeat(128)), entries: vec![entry("a"), entry("b")] };
    assert_eq!(Datagram::decode(&Page::encode(1, ["a", "b", "c"].map(entry))), Ok(Datagram::Page(expected)));
}
