//! Finds the folder of records without the wording of an error.

use leasehold_core::{
    Error, GetOptions, GetResult, Key, Middleware, Result, StorageAdapter, Store, async_trait,
    safety::find_record,
};
use leasehold_memory::Memory;

/// Refuses reads as a served store does: with a kind and a text, and nothing else.
struct Refuse(fn(&str) -> bool);

#[async_trait]
impl Middleware for Refuse {
    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        match self.0(key) {
            true => Err(Error::invalid_input("reserved")),
            false => inner.get(key, options).await,
        }
    }
}

#[tokio::test]
async fn find_record_refused_folder_uses_the_next() {
    let store =
        Store::new(Memory::new()).layer(Refuse(|key| key.matches("_leasehold/").count() == 1).into_layer());
    store.put("_leasehold/_leasehold/id", "7f").await.unwrap();
    let (folder, record) = find_record(&store, "id").await;
    assert_eq!((&*folder, record.unwrap().is_some()), ("_leasehold/_leasehold/", true));
}

#[tokio::test]
async fn find_record_refused_value_is_an_error() {
    let store = Store::new(Memory::new()).layer(Refuse(|key| key == "_leasehold/id").into_layer());
    let (folder, record) = find_record(&store, "id").await;
    assert_eq!((&*folder, record.is_err()), ("_leasehold/", true));
}
