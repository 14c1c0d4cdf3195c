//! What the bridge to `object_store` stores, in both directions.

use std::{fs, sync::Arc};

use leasehold::{Attributes, Store};
use leasehold_object_store::{AsObjectStore, ObjectStoreAdapter, StoreProfile};
use object_store::{
    Attribute, ObjectStore,
    memory::InMemory,
    multipart::{MultipartStore, PartId},
};

use super::{content::read, sample::Sample};

#[tokio::test]
async fn unfinished_upload_is_completed() {
    let sample = Sample::unpack("52fdd59/records");
    let store = sample.database("uploads").await;
    let ids = fs::read_to_string(sample.path("upload-ids.txt")).unwrap();
    let mut ids = ids.lines().map(str::to_owned);
    let (upload, parts) = (ids.next().unwrap(), ids.map(|content_id| PartId { content_id }).collect());
    let bridge = AsObjectStore::new(store.clone());
    bridge.complete_multipart(&"photos/cat.jpg".into(), &upload, parts).await.unwrap();
    assert_eq!(read(&store, "photos/cat.jpg").await, "meow");
    assert_eq!(store.list("").all().await.unwrap().len(), 1);
}

#[tokio::test]
async fn write_id_is_no_attribute() {
    let lines = include_str!("../../samples/52fdd59/metadata.txt").lines();
    let pairs = lines.map(|line| line.split_once(": ").unwrap());
    let metadata: object_store::Attributes =
        pairs.map(|(name, value)| (Attribute::Metadata(name.into()), value)).collect();
    let objects = Arc::new(InMemory::new());
    objects.put_opts(&"k".into(), "text".into(), metadata.into()).await.unwrap();

    let store = Store::new(ObjectStoreAdapter::new(objects, StoreProfile::in_memory()));
    let stored = store.head("k").await.unwrap().unwrap();
    assert_eq!(stored.attributes, Attributes::new().with("owner", "ada").unwrap());
    store.put("k", "new").if_match(stored.version).await.unwrap();
}
