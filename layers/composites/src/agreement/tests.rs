use leasehold_core::{Capability, safety::Role};
use leasehold_layers::{Fault, FaultInjection, OperationKind, ReadOnly};
use leasehold_memory::Memory;

use super::*;
use crate::store_content::text;

fn stores() -> [Store; 3] {
    [(); 3].map(|()| Store::new(Memory::new()))
}

fn members<'a>(stores: &[&'a Store]) -> Vec<Member<'a>> {
    let member =
        |(index, store): (usize, &&'a Store)| Member { role: Role::Store(index), store, can_join: false };
    stores.iter().enumerate().map(member).collect()
}

async fn agree_on(stores: &[&Store], settings: &str) -> Result<()> {
    agree(&members(stores), settings).await.map(drop)
}

async fn refusal(stores: &[&Store], settings: &str) -> String {
    let error = agree_on(stores, settings).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert!(!error.message().contains("delete"), "{error}");
    error.to_string()
}

async fn change(stores: &[&Store], settings: &str, removed: &[&Store]) -> Result<()> {
    let members = members(stores);
    MemberChange::begin(stores[0], &members, settings, "change")
        .await?
        .commit(&members, settings, removed)
        .await
}

#[tokio::test]
async fn same_settings_are_accepted_and_others_refused() {
    let [a, b, c] = &stores();
    agree_on(&[a, b, c], "x").await.unwrap();
    agree_on(&[a, b, c], "x").await.unwrap();
    let message = agree_on(&[a, b, c], "y").await.unwrap_err().to_string();
    assert!(message.contains("store 0 of x") && message.contains("store 0 of y"), "{message}");
    for order in [[b, a, c], [a, c, b], [c, b, a]] {
        assert_eq!(agree_on(&order, "x").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn replaced_or_foreign_member_is_refused() {
    let ([a, b, c], [d, e, _]) = (&stores(), &stores());
    agree_on(&[a, b], "x").await.unwrap();
    agree_on(&[d, e], "x").await.unwrap();
    for (first, second) in [(a, c), (a, e), (d, b), (c, b)] {
        assert_eq!(agree_on(&[first, second], "x").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn interrupted_creation_is_continued() {
    let [a, b, _] = &stores();
    let faults = FaultInjection::new();
    let failing = b.clone().layer(faults.clone());
    for fault in [Fault::LoseRequest, Fault::LoseReply] {
        faults.next(OperationKind::Put, fault);
        agree_on(&[a, &failing], "x").await.unwrap_err();
    }
    agree_on(&[a, b], "x").await.unwrap();
}

#[tokio::test]
async fn processes_that_start_together_agree() {
    for _ in 0..100 {
        let [a, b, c] = stores();
        let order = [&a, &b, &c];
        let (one, two) = tokio::join!(agree_on(&order, "x"), agree_on(&order, "x"));
        one.and(two).unwrap();
        agree_on(&order, "x").await.unwrap();
    }
}

#[tokio::test]
async fn read_only_member_works_after_the_first_process() {
    let [a, b, _] = &stores();
    let read_only = b.clone().layer(ReadOnly);
    let error = agree_on(&[a, &read_only], "x").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut));
    agree_on(&[a, b], "x").await.unwrap();
    agree_on(&[a, &read_only], "x").await.unwrap();
}

#[tokio::test]
async fn refused_open_writes_nothing() {
    let [a, b, empty] = &stores();
    agree_on(&[a, b], "x").await.unwrap();
    assert!(refusal(&[empty, b], "x").await.contains("as store 0"));
    refusal(&[a, b], "y").await;
    assert_eq!(empty.list("").all().await.unwrap(), []);
}

#[tokio::test]
async fn overlapping_members_are_refused_without_a_trace() {
    let [a, b, other] = &stores();
    let (inner, same) = (&a.namespace("x/backup").unwrap(), &a.clone().layer(FaultInjection::new()));
    for stores in [[a, inner, b], [inner, b, a], [b, a, inner], [a, same, b], [b, a, same]] {
        assert!(refusal(&stores, "x").await.contains("separate"));
        assert_eq!((a.list("").all().await.unwrap(), b.list("").all().await.unwrap()), (vec![], vec![]));
    }
    // These names only look as if one store contained the other.
    agree_on(&[other, inner, &a.namespace("x/backup2").unwrap()], "x").await.unwrap();
    assert!(change(&[other, inner, &other.namespace("c").unwrap()], "y", &[]).await.is_err());
    assert!(change(&[other, inner, &other.clone()], "y", &[]).await.is_err());
    agree_on(&[other, inner], "x").await.unwrap();
    assert_eq!(other.list("c").await.unwrap(), []);
}

#[cfg(unix)]
#[tokio::test]
async fn directory_inside_another_member_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let open = async |name| {
        Store::new(leasehold_fs::Fs::open(directory.path().join(name)).create(true).await.unwrap())
    };
    let (outer, sibling) = (open("a").await, open("ab").await);
    std::os::unix::fs::symlink("a", directory.path().join("link")).unwrap();
    for name in ["a/inner", "link/inner", "link"] {
        assert!(refusal(&[&outer, &open(name).await], "x").await.contains("separate"), "{name}");
    }
    agree_on(&[&outer, &sibling], "x").await.unwrap();
}

#[tokio::test]
async fn new_composite_that_hides_keys_is_refused() {
    let [a, b, _] = &stores();
    let open = async || agree_without_hiding(&members(&[a, b]), "x", &|index, _| index == 1).await;
    a.put("visible", "v").await.unwrap();
    b.put("hidden", "v").await.unwrap();
    assert!(open().await.unwrap_err().message().contains("\"hidden\""));
    assert_eq!(text(a, "_leasehold/composite").await, None);
    b.delete("hidden").await.unwrap();
    open().await.unwrap();
    b.put("later", "v").await.unwrap();
    open().await.unwrap();
}

#[tokio::test]
async fn unavailable_member_is_checked_at_its_first_use() {
    let [a, b, other] = stores();
    let faults = FaultInjection::new();
    let away = |store: &Store| store.clone().layer(faults.clone());
    faults.set_disconnected(true);
    let open = async |a: &Store, b: &Store| agree_with_available(&members(&[a, b]), "x").await;
    // A new composite needs all members.
    assert_eq!(open(&a, &away(&b)).await.unwrap_err().kind(), ErrorKind::Unavailable);
    faults.set_disconnected(false);
    open(&a, &b).await.unwrap();

    faults.set_disconnected(true);
    assert_eq!(open(&away(&a), &away(&b)).await.unwrap_err().kind(), ErrorKind::Unavailable);
    let (_, right) = open(&away(&a), &b).await.unwrap();
    let (_, wrong) = open(&a, &away(&other)).await.unwrap();
    let (_, exchanged) = open(&a, &away(&a)).await.unwrap();
    assert_eq!(right[0].put("k", "v").await.unwrap_err().kind(), ErrorKind::Unavailable);
    faults.set_disconnected(false);
    right[0].put("k", "v").await.unwrap();
    assert_eq!(right[0].list("k").await.unwrap().len(), 1);
    for store in [&wrong[1], &exchanged[1]] {
        assert_eq!(store.put("k", "v").await.unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(store.list("").all().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn unavailable_inner_composite_keeps_its_depth() {
    // The names of reserved attributes depend on the depth, so marks would become values.
    let [a, b, _] = &stores();
    let faults = FaultInjection::new();
    let inner = crate::Route::new(b.clone().layer(faults.clone())).open().await.unwrap();
    for is_away in [false, true] {
        faults.set_disconnected(is_away);
        assert_eq!(agree_with_available(&members(&[a, &inner]), "x").await.unwrap().0.depth(), 2);
    }
}

#[tokio::test]
async fn replaced_member_is_refused_after_a_change() {
    let ([a, lost, new], [d, e, _]) = (&stores(), &stores());
    let before = agree(&members(&[a, lost]), "x").await.unwrap();
    change(&[a, new], "x", &[]).await.unwrap();
    assert_eq!(agree(&members(&[a, new]), "x").await.unwrap().composite, before.composite);
    refusal(&[a, lost], "x").await;
    // Neither the replaced member nor another composite can take the stores.
    agree_on(&[d, e], "x").await.unwrap();
    for stores in [[lost, new], [d, new]] {
        assert_eq!(change(&stores, "x", &[]).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    agree_on(&[a, new], "x").await.unwrap();
    change(&[a, lost], "x", &[]).await.unwrap();
    refusal(&[a, new], "x").await;
}

#[tokio::test]
async fn change_stopped_at_any_call_can_be_repeated() {
    use leasehold_testkit::{Moment, Stop};

    for moment in [Moment::Before, Moment::After] {
        for call in 0.. {
            let all = stores();
            let [a, removed, added] = &all;
            agree_on(&[a, removed], "x").await.unwrap();
            let stop = Stop::new(moment);
            let [one, two, three] = &all.each_ref().map(|store| stop.wrap(store));
            stop.at(call);
            let result = stop.run(change(&[one, three], "y", &[two])).await;
            let opens = (agree_on(&[a, removed], "x").await, agree_on(&[a, added], "y").await);
            assert!(opens.0.is_err() || opens.1.is_err(), "{call}");
            change(&[a, added], "y", &[removed]).await.unwrap();
            agree_on(&[a, added], "y").await.unwrap();
            refusal(&[a, removed], "x").await;
            agree_on(&[removed], "z").await.unwrap();
            if let Some(result) = result {
                result.unwrap();
                break;
            }
        }
    }
}
