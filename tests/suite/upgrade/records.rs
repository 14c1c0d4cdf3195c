//! Old records that the sample lacks, and values that only look like old records.

use leasehold::{
    Attributes, Store, Upgrade, UpgradeReport,
    coordination::{FencedStore, Leases, membership::Members},
    layers::{Compress, Verify},
    memory::Memory,
};
use leasehold_s3_server::S3Server;

use super::{
    expected::{self, EpochClock, node},
    sample::{self, content, encrypt},
};

const ID: &str = "0123456789abcdef0123456789abcdef";

async fn upgrade(store: &Store) -> UpgradeReport {
    Upgrade::of_store(store.clone()).encrypt(encrypt()).await.unwrap()
}

async fn old(key: &str) -> String {
    String::from_utf8(sample::values().await[key].0.to_vec()).unwrap()
}

#[tokio::test]
async fn values_that_look_like_old_records_are_unchanged() {
    let store = sample::in_memory().await;
    let fenced = old("fenced/report").await;
    let lookalikes = [
        ("notes/lease", old("_locks/nightly").await),
        ("my_locks/nightly", old("_locks/nightly").await),
        ("notes/_locks/settings", r#"{"format":1,"token":3,"state":"released"}"#.to_owned()),
        ("notes/_cluster/members/info/readme", "hello".to_owned()),
        ("notes/_s3/buckets/list", r#"{"created_unix_ms":1,"owner":"ada"}"#.to_owned()),
        ("notes/format", "leasehold-guarded/1 lease=nightly is the header\n".to_owned()),
        ("notes/quoted", format!("> {fenced}")),
        ("_snapshots/data/1", fenced.clone()),
        // Only these two could be fenced values, whose lease is in another store.
        ("notes/other-lease", fenced.replace("nightly", "weekly")),
        ("notes/other-token", fenced.replace("token=3", "token=4")),
    ];
    for (key, value) in &lookalikes {
        store.put(leasehold::Key::new(*key).unwrap(), value.clone()).await.unwrap();
    }
    assert_eq!(upgrade(&store).await.skipped, 2);
    let after = content(&store).await;
    for (key, value) in lookalikes {
        assert_eq!(after[key].0, value, "{key}");
    }
}

#[tokio::test]
async fn store_of_a_later_version_is_unchanged() {
    let store = sample::in_memory().await;
    assert_eq!(upgrade(&store).await.skipped, 0);
    expected::check(&store).await;
    // The copy has current records of each kind, and no trace of an old program.
    let copy = Store::new(Memory::new());
    for entry in store.list("").all().await.unwrap() {
        if let Some(object) = store.get(&entry.key).await.unwrap()
            && !entry.key.as_str().contains(".certification")
        {
            copy.put(&entry.key, object.body).attributes(object.metadata.attributes).await.unwrap();
        }
    }
    copy.put("notes/example", old("fenced/report").await).await.unwrap();
    let before = content(&copy).await;
    assert_eq!(upgrade(&copy).await.converted, 0);
    assert!(content(&copy).await == before);
}

#[tokio::test]
async fn fenced_value_of_another_store_needs_the_name_of_its_lease() {
    let store = Store::new(Memory::new());
    let large = "x".repeat(10_000);
    store.put("report", old("fenced/report").await + &large).await.unwrap();
    assert_eq!(upgrade(&store).await.skipped, 1);
    assert_eq!(Upgrade::of_store(store.clone()).lease("nightly").await.unwrap().converted, 1);
    let record = FencedStore::read_unfenced(&store, "report").await.unwrap().unwrap();
    assert_eq!(record.value.unwrap(), format!("report 2{large}"));
}

#[tokio::test]
async fn records_are_converted_through_their_layers() {
    let store = Store::new(Memory::new());
    // `Encrypt` receives the keys with the inner namespace, and without the outer one.
    let stack = store.namespace("outer/7").unwrap().layer(Verify::new().strict()).layer(encrypt());
    let stack = stack.layer(Compress::default()).namespace("inner").unwrap();
    let member = ["_cluster/members/info/old-node", "_cluster/members/beats/old-node"];
    for key in ["_locks/nightly", member[0], member[1]] {
        stack.put(leasehold::Key::new(key).unwrap(), old(key).await).await.unwrap();
    }
    stack.put("report", old("fenced/report").await + &"x".repeat(10_000)).await.unwrap();
    let report = upgrade(&store).await;
    assert_eq!((report.converted, report.skipped), (4, 0));

    let leases = Leases::connect(stack.clone().with_clock(EpochClock), node()).await.unwrap();
    let lease = leases.acquire("nightly").await.unwrap();
    assert_eq!(lease.token().get(), 4);
    assert_eq!(lease.fenced(stack.clone()).get("report").await.unwrap().unwrap().len(), 10_008);
    assert_eq!(Members::observe(stack).await.unwrap().list().await.unwrap().members.len(), 1);
}

#[tokio::test]
async fn attributes_of_a_large_value_are_encrypted() {
    let directory = tempfile::tempdir().unwrap();
    let store = leasehold::create(&format!("fs:{}?durable=false", directory.path().display())).await.unwrap();
    // A directory returns a value of this size as a stream.
    let (encrypted, large) = (store.clone().layer(encrypt()), vec![7; (2 << 20) + 1]);
    encrypted.put("k", large.clone()).await.unwrap();
    let frame = store.get("k").await.unwrap().unwrap().body;
    store.put("k", frame).attributes(sample::attributes()).await.unwrap();
    assert_eq!(upgrade(&store).await.converted, 1);
    assert!(content(&encrypted).await["k"] == (large.into(), sample::attributes()));
}

#[tokio::test]
async fn stack_file_with_a_namespace_limits_the_upgrade_of_a_bucket() {
    let served = Store::new(Memory::new());
    let server =
        S3Server::new(served.clone()).anonymous().bucket("bucket").bind("127.0.0.1:0").await.unwrap();
    let lease = old("_locks/nightly").await;
    for key in ["bucket/app/_locks/nightly", "bucket/app2/_locks/nightly"] {
        served.put(leasehold::Key::new(key).unwrap(), lease.clone()).await.unwrap();
    }
    let url = format!("s3://bucket?endpoint={}&region=us-east-1&anonymous=true", server.url());
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&file, format!("store = {url:?}\n[[layer]]\nnamespace = {{ name = \"app\" }}")).unwrap();
    assert_eq!(leasehold::upgrade(file.path().to_str().unwrap()).await.unwrap().converted, 1);
    assert_eq!(content(&served).await["bucket/app2/_locks/nightly"].0, lease);
}

#[tokio::test]
async fn old_attribute_with_the_name_encrypted_is_kept() {
    let store = Store::new(Memory::new());
    let attributes = Attributes::new().with("encrypted", "true").unwrap();
    let frame = sample::values().await["encrypt/small"].0.clone();
    store.put("encrypt/small", frame).attributes(attributes.clone()).await.unwrap();
    assert_eq!(upgrade(&store).await.converted, 1);
    assert_eq!(store.layer(encrypt()).head("encrypt/small").await.unwrap().unwrap().attributes, attributes);
}

#[tokio::test]
async fn requests_and_records_of_the_s3_endpoint_are_converted() {
    let request = |state: &str| {
        format!(r#"{{"format":1,"kind":"request","op_id":"{ID}","recent":[],"sequence":1,"state":{state}}}"#)
    };
    let (upload, part) = (format!("_s3/uploads/photos/{ID}"), format!("_s3/parts/photos/{ID}/00001"));
    let records = [
        (
            "_cluster/requests/r",
            &*request(r#"{"ask":{"give-up":{"epoch":2,"owner":"a~s","shard":7}},"answer":"done"}"#),
            &*request(r#"{"request":{"release":{"epoch":2,"owner":"a~s","shard":7}},"response":"done"}"#),
        ),
        ("_s3/buckets/photos", r#"{"created_unix_ms":5}"#, r#"{"format":1,"created_unix_ms":5}"#),
        (
            "_s3/buckets/europe",
            r#"{"created_unix_ms":5,"location":"eu"}"#,
            r#"{"format":1,"created_unix_ms":5,"location":"eu"}"#,
        ),
        (
            &upload,
            r#"{"key":"k","attributes":{},"started_unix_ms":5}"#,
            r#"{"format":1,"attributes":{},"key":"k","started_unix_ms":5}"#,
        ),
    ];
    let store = Store::new(Memory::new());
    for (key, old, _) in records {
        store.put(leasehold::Key::new(key).unwrap(), old).await.unwrap();
    }
    store.put(&part, "content").await.unwrap();
    assert_eq!(upgrade(&store).await.converted, 5);

    let after = content(&store).await;
    let json = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).unwrap();
    for (key, _, new) in records {
        assert_eq!(json(&after[key].0), json(new.as_bytes()), "{key}");
    }
    assert_eq!(after[&format!("{part}-00000000000-upgraded")].0, "content");
    assert_eq!(after.len(), 5);
}
