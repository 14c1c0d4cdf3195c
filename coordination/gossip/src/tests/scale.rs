//! Large clusters with 5 % loss: 1,000 nodes, or 250 with light effort.

use leasehold_coordination::membership::MemberState::{Alive, Dead};
use leasehold_testkit::effort;

use super::simulation::{Simulation, seconds};

fn size() -> usize {
    effort::choose(250, 1000)
}

#[test]
fn large_cluster_learns_of_join_death_and_rejoin_in_30_s() {
    let (size, limit) = (size(), seconds(30));
    let most = size * 99 / 100;
    let mut cluster = Simulation::established(size, 1);
    cluster.run(seconds(2));

    let new = cluster.add();
    let join = cluster.run_until("the join is known", limit, |all| {
        all.count(new, Alive) >= most && all.machine(new).view(all.now).members.len() == size + 1
    });

    let (killed, cut_off) = (7, 8);
    cluster.kill(killed);
    cluster.hosts[cut_off].side = 1;
    let death = cluster.run_until("the deaths are known", limit, |all| {
        all.count(killed, Dead) >= most && all.count(cut_off, Dead) >= most
    });

    cluster.hosts[cut_off].side = 0;
    let rejoin = cluster.run_until("the rejoin is known", limit, |all| all.count(cut_off, Alive) >= most);
    assert_eq!(cluster.count(killed, Alive), usize::from(cluster.state(cut_off, killed) == Some(Alive)));
    println!("{size} nodes: join after {join:?}, death after {death:?}, rejoin after {rejoin:?}");
}

#[test]
fn idle_traffic_of_a_node_does_not_grow_with_the_cluster() {
    const SECONDS: u64 = 30;
    // Returns the mean datagrams and bytes in a second, and the bytes of the seed.
    let traffic = |size: usize| {
        let mut cluster = Simulation::established(size, 2);
        cluster.run(seconds(SECONDS + 1));
        assert!(cluster.generations().iter().all(|generation| *generation == 0), "a node was declared dead");
        let rate = |total: usize| total as f64 / SECONDS as f64;
        let datagrams = rate(cluster.hosts.iter().map(|host| host.sent_datagrams).sum()) / size as f64;
        let bytes = rate(cluster.hosts.iter().map(|host| host.sent_bytes).sum()) / size as f64;
        println!("{size} nodes: each sends {datagrams:.1} datagrams and {bytes:.0} bytes in a second");
        (datagrams, bytes, rate(cluster.hosts[0].sent_bytes))
    };
    let (small, large) = (traffic(50), traffic(size()));
    assert!(large.0 < small.0 * 1.15 && large.1 < small.1 * 1.15, "{small:?} and {large:?}");
    assert!(large.2 < large.1 * 2.0, "the seed sends more than the others: {large:?}");
}
