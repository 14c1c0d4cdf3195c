//! Tests that the clone of a bucket is recognised, although its values keep their versions.

use std::time::{Duration, SystemTime};

use leasehold_core::{
    Capabilities, Capability, GetOptions, GetResult, Key, Metadata, Middleware, Result, StorageAdapter,
    Store, async_trait, safety::Identity,
};
use leasehold_memory::Memory;

/// A bucket with a name, whose values were all written in the same second.
struct Bucket {
    name: &'static str,
    second: u64,
}

impl Bucket {
    /// Returns a bucket with the values and versions of the folder `original` in `memory`.
    fn over(self, memory: &Store) -> Result<Store> {
        let name = self.name;
        memory.clone().layer(self.into_layer()).namespace(name)
    }
}

#[async_trait]
impl Middleware for Bucket {
    fn capabilities(&self, inner: Capabilities) -> Capabilities {
        inner.without(Capability::UniqueVersions)
    }

    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        Ok(self.get(inner, key, GetOptions::default()).await?.found().map(|object| object.metadata))
    }

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = inner.get(&Key::new(key.replacen(self.name, "original", 1))?, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata.modified = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(self.second));
        }
        Ok(result)
    }
}

#[tokio::test]
async fn bucket_with_another_name_and_time_is_a_clone() -> Result<()> {
    let memory = Store::new(Memory::new());
    let original = Bucket { name: "original", second: 7 }.over(&memory)?;
    Identity::ensure(&original).await?;
    let record = original.head("_leasehold/origin-version").await?.expect("the record was written");
    assert_eq!(
        Vec::from_iter(record.attributes.iter()),
        [("place", "befbfb6f67a97fb7f7894ec823994c56"), ("written", "7")]
    );
    for (name, second, is_clone) in [("staging", 8, true), ("alias", 7, false), ("original", 8, false)] {
        let identity = Identity::read(&Bucket { name, second }.over(&memory)?).await?;
        assert_eq!(identity.is_of_clone(), is_clone, "{name}");
    }
    Ok(())
}
