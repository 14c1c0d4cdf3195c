//! The records that a process left behind when it was killed: leases, locks, members and ids.

use std::time::{Duration, UNIX_EPOCH};

use leasehold::{
    ErrorKind, Key, ProcessStatus, Store,
    coordination::{
        Counter, Elections, FencedStore, IdAllocator, IdRange, Latch, LeaseState, Leases, Locks, Node, Token,
        Watch,
        membership::{MemberState, Members, NodeMetadata, Role},
    },
    memory::Memory,
};

use super::{
    content::{continue_coordinating, read},
    fields::{assert_fields_remain, read_json},
    sample::{Sample, TIMEOUT},
};

async fn open() -> (Sample, Store, Node) {
    let sample = Sample::unpack_as_new("bc13b7e/directory");
    let store = sample.directory("store").await;
    (sample, store, Node::new("new").unwrap())
}

#[tokio::test]
async fn result_of_the_preflight_keeps_its_fields() {
    let (_sample, store, _) = open().await;
    let key = "_locks/.preflight/result-1";
    let old = read_json(&store, key).await;
    // The store has another path than the sample had, so it is tested again.
    continue_coordinating(&store).await;
    assert_ne!(read_json(&store, key).await, old);
    assert_fields_remain(&store, key, &old).await;
}

#[tokio::test]
async fn held_and_transferred_leases_are_acquired() {
    let (_sample, store, node) = open().await;
    let record = read_json(&store, "_locks/held").await;
    let leases = Leases::connect(store.clone(), node).await.unwrap();
    for (name, state, token) in [
        ("held", LeaseState::Held, 1_798_254_016_209),
        ("transferred", LeaseState::Transferred { to: "new".into() }, 1_798_254_016_144),
    ] {
        let old = leases.observe(name).await.unwrap().unwrap();
        assert_eq!((old.state, old.token), (state, Token::new(token)));
        let lease = leases.acquire(name).within(TIMEOUT).await.unwrap().unwrap();
        assert!(lease.token() > old.token);
    }
    assert_fields_remain(&store, "_locks/held", &record).await;
}

#[tokio::test]
async fn fenced_values_belong_to_the_next_holder() {
    let (_sample, store, node) = open().await;
    let values = store.namespace("fenced").unwrap();
    let old = FencedStore::read_unfenced(&values, "report").await.unwrap().unwrap();
    assert_eq!((&*old.lease, old.token, old.sequence), ("nightly", Token::new(1_798_254_016_116), 2));

    let lease = Leases::connect(store, node).await.unwrap().acquire("nightly").await.unwrap();
    let fenced = lease.fenced(values);
    assert_eq!(fenced.get("report").await.unwrap().unwrap(), "second");
    for key in ["deleted", "sealed"] {
        assert_eq!(fenced.get(key).await.unwrap(), None);
        fenced.put(key, "third").if_absent().await.unwrap();
    }
}

#[tokio::test]
async fn locks_show_their_holders_and_are_acquired() {
    let (_sample, store, node) = open().await;
    let locks = Locks::connect(store.clone(), node).await.unwrap();
    let readers = locks.observe("readers").await.unwrap().unwrap();
    let ([holder], [waiter]) = (&readers.holders[..], &readers.queue[..]) else { panic!("{readers:?}") };
    assert_eq!((&*holder.node, holder.shared, waiter.shared), ("old", true, false));
    assert_eq!(holder.token, Some(Token::new(1_798_254_016_197)));
    assert_eq!(holder.since, Some(UNIX_EPOCH + Duration::from_secs(1_798_254_016)));
    assert_eq!(locks.session(holder).await.unwrap().unwrap().process, ProcessStatus::Ended);
    let deploy = locks.observe("deploy").await.unwrap().unwrap();
    assert_eq!(deploy.permits, Some(2));

    assert!(locks.exclusive("readers").within(TIMEOUT).await.unwrap().unwrap().token() > readers.token);
    assert!(locks.semaphore("deploy", 2).within(TIMEOUT).await.unwrap().unwrap().token() > deploy.token);
    let context = read(&store, "texts/owner-context").await;
    locks.owner_with_context(str::from_utf8(&context).unwrap()).unwrap();
}

#[tokio::test]
async fn holder_that_waits_keeps_its_fields() {
    let (_sample, store, node) = open().await;
    let old = read_json(&store, "_locks/writer").await;
    let locks = Locks::connect(store.clone(), node).await.unwrap();
    let _other = locks.owner().exclusive("other").await.unwrap();
    let waiter = locks.owner();
    let _writer = waiter.exclusive("writer").within(TIMEOUT).await.unwrap().unwrap();

    let mut record = Watch::key(&store, "_locks/writer").unwrap();
    // A dropped request removes its field, and `select!` drops it before it runs a handler.
    let check = async {
        while !record.next().await.unwrap().unwrap().text().await.unwrap().contains("\"other\"") {}
        assert_fields_remain(&store, "_locks/writer", &old).await;
    };
    tokio::select! {
        result = waiter.exclusive("other").within(TIMEOUT).into_future() => panic!("{result:?}"),
        () = check => {}
    }
}

#[tokio::test]
async fn barrier_continues_with_its_next_generation() {
    let (_sample, store, node) = open().await;
    let locks = Locks::connect(store, node).await.unwrap();
    let arrive = || locks.owner().barrier("start", 2).within(TIMEOUT).into_future();
    // One party has arrived and died. If it still counts, only one of these passes.
    let generation = tokio::select! { first = arrive() => first, second = arrive() => second };
    assert_eq!(generation.unwrap(), Some(2));
}

#[tokio::test]
async fn election_shows_its_leader_and_continues() {
    let (_sample, store, node) = open().await;
    let elections = Elections::connect(store, node).await.unwrap();
    let old = elections.observe("scheduler").await.unwrap().unwrap();
    assert_eq!((old.node.name(), old.term), ("old", Token::new(1_798_254_016_211)));
    assert_eq!(old.proclaimed.unwrap(), "10.0.0.7:8080");

    let leadership = elections.campaign("scheduler").within(TIMEOUT).await.unwrap().unwrap();
    assert!(leadership.term() > old.term);
    leadership.proclaim("10.0.0.8:8080").await.unwrap();
    assert_eq!(elections.observe("scheduler").await.unwrap().unwrap().proclaimed.unwrap(), "10.0.0.8:8080");
}

#[tokio::test]
async fn member_keeps_its_role_and_metadata() {
    let (_sample, store, _) = open().await;
    let members = Members::observe(store).await.unwrap();
    let old = members.list().await.unwrap().members.remove(0);
    assert_eq!((old.node.name(), old.role, old.state), ("old", Role::Observer, MemberState::Draining));
    let metadata = NodeMetadata::default().address("10.0.0.7:8080").zone("eu").weight(2);
    assert_eq!(old.metadata, metadata.capacity(1_000, 400).label("rack", "7"));

    assert!(members.drain("old", false).await.unwrap());
    assert_eq!(members.list().await.unwrap().members[0].state, MemberState::Alive);
}

#[tokio::test]
async fn ids_do_not_repeat() {
    let (_sample, store, _) = open().await;
    let ids = IdAllocator::connect(store.clone(), "orders").await.unwrap();
    let range = async |key| str::from_utf8(&read(&store, key).await).unwrap().parse::<IdRange>().unwrap();
    let unused = range("texts/unused-ids").await;
    assert_eq!((unused.start(), unused.end()), (1_500, 2_000));
    for key in ["texts/split-ids", "texts/released-ids"] {
        assert_eq!(ids.split(range(key).await, 2).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    // The ids from 1,000 to 1,499 were released.
    assert_eq!(ids.allocate(500).await.unwrap().start(), 1_000);
    assert!(ids.allocate(500).await.unwrap().start() >= 2_000);
}

#[tokio::test]
async fn counter_and_latch_continue() {
    let (_sample, store, _) = open().await;
    assert_eq!(Counter::connect(store.clone(), "visits").await.unwrap().add(1).await.unwrap(), 43);
    assert_eq!(Latch::connect(store, "ready", 3).await.unwrap().count_down(1).await.unwrap(), 1);
}

#[tokio::test]
async fn table_continues_after_its_dead_holder() {
    let store = Store::new(Memory::new());
    let record = include_str!("../../samples/0.3.0/lock-table.json");
    store.put(Key::new("_locks/.tables/orders/126").unwrap(), record).await.unwrap();
    let orders = Locks::connect(store, Node::new("new").unwrap()).await.unwrap().table("orders");
    assert_eq!(orders.observe("123456789").await.unwrap().unwrap().holders[0].node, "old");
    let lock = orders.exclusive("123456789").try_now().await.unwrap().unwrap();
    assert_eq!(lock.token(), Token::new(9_000_000_000_001));
}
