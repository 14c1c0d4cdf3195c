//! The stack settings and URL parameters of preview 1.

use leasehold::{Stack, Store, memory::Memory};
use leasehold_s3_server::S3Server;

/// Each line is a layer with its old names, and then with its current ones.
const LAYERS: [[&str; 2]; 7] = [
    [
        r#"faults = { before = 0.01, after = 0.02, ghost = 0.03, truncate = 0.04, disorder = 0.05, delay-max = "1s" }"#,
        r#"fault-injection = { lose-request = 0.01, lose-reply = 0.02, apply-late = 0.03, truncate-body = 0.04, shuffle-list = 0.05, max-delay = "1s" }"#,
    ],
    [r#"meter = { store = "a" }"#, r#"metrics = { store = "a" }"#],
    [
        r#"batch = { mode = "write-behind", entries-max = 1, bytes-max = "2", pending-entries-max = 3, pending-bytes-max = "4 KiB" }"#,
        r#"batch = { mode = "write-behind", max-entries = 1, max-bytes = "2", max-pending-entries = 3, max-pending-bytes = "4096" }"#,
    ],
    [
        r#"cache = { mode = "bounded-staleness", room = "1kB", age = "2 s", value-bytes-max = "3B", absent-for = "1m30s" }"#,
        r#"cache = { mode = "bounded-staleness", capacity = "1000", max-age = "2s", max-value-bytes = "3", negative-ttl = "90s" }"#,
    ],
    [
        r#"compress = { codec = "lz4", above = "100", saving-percent = 2 }"#,
        r#"compress = { codec = "lz4", min-size = "100", min-savings-percent = 2 }"#,
    ],
    [r#"limit = { at-once = 1, wait-max = "2s" }"#, r#"limit = { max-concurrent = 1, max-wait = "2s" }"#],
    [
        r#"retry = { attempts-max = 1, first-wait = "2s", longest-wait = "3s" }"#,
        r#"retry = { max-attempts = 1, initial-backoff = "2s", max-backoff = "3s" }"#,
    ],
];

#[test]
fn old_stack_settings_mean_the_same_as_the_current_ones() {
    for layers in LAYERS {
        let parse = |layer| Stack::parse(&format!("store = \"mem:\"\n[[layer]]\n{layer}")).unwrap();
        let [old, current] = layers.map(|layer| format!("{:?}", parse(layer)));
        assert_eq!(old, current);
    }
}

#[tokio::test]
async fn parameter_reuse_files_is_accepted_and_not_suggested() {
    let directory = tempfile::tempdir().unwrap();
    let open = async |query| leasehold::open(&format!("fs:{}?{query}", directory.path().display())).await;
    open("reuse_files=true").await.unwrap().put("k", "v").await.unwrap();
    assert!(!open("other=true").await.unwrap_err().message().contains("reuse_files"));
}

#[tokio::test]
async fn parameter_create_creates_the_bucket() {
    let server = S3Server::new(Store::new(Memory::new())).anonymous().bind("127.0.0.1:0").await.unwrap();
    let url = format!("s3://photos?endpoint={}&region=us-east-1&anonymous=true&create=true", server.url());
    leasehold::open_existing(&url).await.unwrap().put("k", "v").await.unwrap_err();
    leasehold::open(&url).await.unwrap().put("k", "v").await.unwrap();
}
