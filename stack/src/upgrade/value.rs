//! Reads and writes one value through the layers that wrote it.
//!
//! Programs with different stacks can share a store. So the first bytes of each value decide which
//! layers it has.

use leasehold_core::{
    Attributes, Body, Bytes, Capability, Error, ErrorKind, Key, Metadata, Precondition, Result, Store,
    safety::Frame,
};
use leasehold_layers::{Compress, Encrypt, Verify};

/// The number of bytes that contain the header of a fenced value, and most records.
const START_BYTES: u64 = 4096;

/// The largest number of frames inside of each other.
const MAX_LAYERS: usize = 8;

/// One version of a value, with its layers.
pub(super) struct Value {
    /// The store with the layers of the value.
    store: Store,
    /// The key in `store`. It lacks the namespace that is below `Encrypt`.
    key: Key,
    /// The length of that namespace in bytes, with its `/`.
    namespace_bytes: usize,
    metadata: Metadata,
    /// The first bytes of the content.
    pub(super) start: Bytes,
    /// Whether the value is encrypted, and its attributes are not.
    pub(super) has_plain_attributes: bool,
}

impl Value {
    /// Finds the layers of a value, and reads its start. Returns `None` if the key does not exist.
    pub(super) async fn open(store: &Store, key: &Key, encrypt: Option<&Encrypt>) -> Result<Option<Self>> {
        let Some(object) = store.get(key).range(0..START_BYTES).await? else { return Ok(None) };
        let mut value = Self {
            store: store.clone(),
            key: key.clone(),
            namespace_bytes: 0,
            metadata: object.metadata,
            start: object.body.receive(START_BYTES).await?,
            has_plain_attributes: false,
        };
        for _ in 0..MAX_LAYERS {
            let (store, key) = (value.store.clone(), value.key.clone());
            value = match value.start.first_chunk::<8>().copied() {
                Some(Frame::COMPRESS_MAGIC) => value.through(store.layer(Compress::default()), key).await?,
                Some(Frame::VERIFY_MAGIC) => value.through(store.layer(Verify::new()), key).await?,
                Some(Frame::ENCRYPT_MAGIC) => value.decrypt(encrypt.ok_or_else(no_keys)?).await?,
                _ => break,
            };
        }
        Ok(Some(value))
    }

    pub(super) fn size(&self) -> u64 {
        self.metadata.size
    }

    /// Reads the whole content, which has at most `max_bytes`.
    pub(super) async fn read(&self, max_bytes: u64) -> Result<Bytes> {
        if self.start.len() as u64 == self.size() {
            return Ok(self.start.clone());
        }
        self.body().await?.receive(max_bytes).await
    }

    /// Writes the same content again, which encrypts the attributes.
    pub(super) async fn rewrite(&self) -> Result<()> {
        let unchanged = Precondition::Matches(self.metadata.version.clone());
        self.put(&self.key, self.body().await?, self.metadata.attributes.clone(), unchanged).await
    }

    /// Replaces the content.
    pub(super) async fn replace(&self, content: Vec<u8>) -> Result<()> {
        let attributes = self.metadata.attributes.clone().for_new_content();
        let unchanged = Precondition::Matches(self.metadata.version.clone());
        self.put(&self.key, Bytes::from(content).into(), attributes, unchanged).await
    }

    /// Moves the value to another key in the same namespace.
    pub(super) async fn rename(&self, key: &str) -> Result<()> {
        let key = Key::from_stored(key.get(self.namespace_bytes..).unwrap_or_default())?;
        match self.put(&key, self.body().await?, self.metadata.attributes.clone(), Precondition::Absent).await
        {
            // An interrupted upgrade has written the key, or a current program, whose value is
            // newer.
            Err(error) if error.is_lost_race() => {}
            result => result?,
        }
        let delete = self.store.delete(&self.key);
        match self.store.capabilities().supports(Capability::ConditionalDelete) {
            true => delete.if_match(self.metadata.version.clone()).await,
            false => delete.await,
        }
    }

    /// Adds `Encrypt`. A value is bound to the key that the layer received, so each namespace that
    /// can have been below the layer is tried.
    async fn decrypt(&self, encrypt: &Encrypt) -> Result<Self> {
        let mut result = self.through(self.store.clone().layer(encrypt.clone()), self.key.clone()).await;
        let text = self.key.as_str();
        for (slash, _) in text.match_indices('/') {
            if !result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corrupt) {
                break;
            }
            if let Ok(namespace) = self.store.namespace(&text[..slash])
                && let Ok(key) = Key::from_stored(&text[slash + 1..])
            {
                result = self.through(namespace.layer(encrypt.clone()), key).await;
            }
        }
        let mut value = result?;
        let stored = &self.metadata.attributes;
        value.has_plain_attributes |= !stored.is_empty() && value.metadata.attributes == *stored;
        Ok(value)
    }

    /// Reads the same version through `store`, which has one more layer.
    async fn through(&self, store: Store, key: Key) -> Result<Self> {
        let object = store.get(&key).range(0..START_BYTES).await?;
        let object = object.filter(|object| *object.version() == self.metadata.version);
        let object = object.ok_or_else(|| self.changed())?;
        Ok(Self {
            namespace_bytes: self.namespace_bytes + self.key.len() - key.len(),
            store,
            key,
            metadata: object.metadata,
            start: object.body.receive(START_BYTES).await?,
            has_plain_attributes: self.has_plain_attributes,
        })
    }

    async fn body(&self) -> Result<Body> {
        let object = self.store.get(&self.key).await?;
        let object = object.filter(|object| *object.version() == self.metadata.version);
        Ok(object.ok_or_else(|| self.changed())?.body)
    }

    async fn put(
        &self,
        key: &Key,
        body: Body,
        attributes: Attributes,
        condition: Precondition,
    ) -> Result<()> {
        let is_supported = self.store.capabilities().supports(Capability::ConditionalPut);
        let condition = if is_supported { condition } else { Precondition::None };
        self.store.put(key, body).attributes(attributes).precondition(condition).await.map(drop)
    }

    fn changed(&self) -> Error {
        Error::conflict("another process changed the value; stop it, and run `leasehold upgrade` again")
            .with_context("upgrade", &self.key)
            .with_store(&self.store)
    }
}

fn no_keys() -> Error {
    let message = "the value is encrypted; run `leasehold upgrade` with a stack file that has its key";
    Error::new(ErrorKind::PermissionDenied, message)
}
