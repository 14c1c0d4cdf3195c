//! Values in a directory and in an SQLite database, with and without layers.

use leasehold::layers::{Compress, Encrypt, KeyRing, Verify};

use super::{
    content::{assert_content, attributes, continue_coordinating, continue_writing, long_text, read},
    sample::Sample,
};

#[tokio::test]
async fn directory_continues() {
    let sample = Sample::unpack("bc13b7e/directory");
    let store = sample.directory("store").await.namespace("values").unwrap();
    assert_content(&store).await;
    continue_writing(&store).await;
}

#[tokio::test]
async fn file_names_keep_their_keys() {
    let sample = Sample::unpack("bc13b7e/directory");
    let long = "x".repeat(600);
    let slashes = ["a", "a/", "a//b", "a/b"];
    let escaped = ["..", ".hidden", "100%", "CON", "Upper", "a:b*c?\\\"<>|", "dot.", "space ", "日本", &long];
    let mut keys = [&slashes[..], &escaped].concat();
    keys.sort_unstable();
    for directory in ["store", "folded"] {
        let store = sample.directory(directory).await.namespace("names").unwrap();
        let entries = store.list("").all().await.unwrap();
        assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), keys);
        for key in &keys {
            assert_eq!(read(&store, key).await, key.as_bytes());
            assert!(store.put(*key, "new").if_absent().await.unwrap_err().is_conflict());
        }
    }
}

#[tokio::test]
async fn frames_of_all_layers_continue() {
    let sample = Sample::unpack("bc13b7e/directory");
    let plain = sample.directory("store").await;
    let encrypt = || Encrypt::new(KeyRing::new("k1", [7; 32]).unwrap());
    let compressed = plain.clone().layer(Compress::default());
    for (name, store) in [
        ("gzip", compressed.clone()),
        ("lz4", compressed.clone()),
        ("zstd", compressed),
        ("encrypt", plain.clone().layer(encrypt())),
        ("verify", plain.clone().layer(Verify::new().strict())),
        ("all", plain.layer(Verify::new().strict()).layer(encrypt()).layer(Compress::default())),
    ] {
        let store = store.namespace(format!("frames/{name}")).unwrap();
        assert_eq!(read(&store, "small").await, "text", "{name}");
        assert_eq!(store.head("small").await.unwrap().unwrap().attributes, attributes(), "{name}");
        for key in ["large", "stream"] {
            assert_eq!(read(&store, key).await, long_text(), "{name}");
            // The range begins in one chunk and ends in the next one.
            let range = store.get(key).range(4_090..4_100).await.unwrap().unwrap();
            assert_eq!(range.text().await.unwrap(), "0123456789", "{name}");
        }
        assert_eq!(store.increment("counter", 1).await.unwrap(), 43, "{name}");
    }
}

#[tokio::test]
async fn sqlite_database_continues() {
    let sample = Sample::unpack("bc13b7e/sqlite");
    let store = sample.database("store").await;
    let version = store.head("kept/0").await.unwrap().unwrap().version;
    assert_eq!(version.as_str(), "f0527374d66f2534adf7c73da2c554ee");
    assert_content(&store).await;
    continue_writing(&store).await;
    continue_coordinating(&store).await;
}
