//! Moves single values to the cold store.

use std::sync::atomic::Ordering;

use leasehold_core::{
    Attributes, Capability, ErrorKind, Key, Metadata, Object, Precondition, PutOptions, Result,
    job::Reservation,
};

use super::{slot::damaged, stub::Stub, tiers::Tiers};
use crate::agreement::raise_format;

/// The attribute of a cold value that has the attributes of the caller, for a recovery.
const SAVED_ATTRIBUTES: &str = "attributes";

impl Tiers {
    /// Moves a value to the cold store. Returns its stub, or `None` if nothing was moved because
    /// the value is there already, does not exist, was written in the meantime, or has a key that
    /// is too long for the cold store.
    ///
    /// Any number of processes can move the same value. If one is stopped, another one continues.
    pub(super) async fn move_out(&self, key: &Key, mut reservation: Reservation<'_>) -> Result<Option<Stub>> {
        let Some(object) = reservation.get(&*self.hot, key).await? else {
            return Ok(None);
        };
        if self.read_stub(&object.metadata)?.is_some() {
            return Ok(None);
        }
        let object = self.unless_damaged(key, object).await?.ok_or_else(|| damaged("get", key))?;
        let Metadata { version, size, modified, .. } = object.metadata.clone();
        let stub = Stub { name: self.cold_name(&object.metadata), version, size, modified };
        let attributes = stub.add_to(object.metadata.attributes.clone(), &self.attributes)?;
        let max_key_bytes = self.cold.capabilities().limits().max_key_bytes;
        let Some(cold_key) = stub.name.cold_key(key).ok().filter(|key| key.len() <= max_key_bytes) else {
            return Ok(None);
        };
        self.raise_format().await?;
        // The key names this version, so writing it twice stores the same value.
        self.put_cold(&cold_key, object).await?;
        let options = PutOptions::from(Precondition::Matches(stub.version.clone())).attributes(attributes);
        match self.hot.put(key, stub.name.stub_content().into(), options).await {
            Ok(_) => Ok(Some(stub)),
            // The value in the cold store may belong to the stub of another process. So it stays
            // until a sweep has checked that.
            Err(error) if error.is_lost_race() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes a value of the hot store to the cold one, and waits until it is stored.
    pub(super) async fn put_cold(&self, cold_key: &Key, object: Object) -> Result<()> {
        let mut attributes = object.metadata.attributes;
        self.attributes.remove_from(&mut attributes);
        // In one attribute, they cannot change how a service returns the value.
        let saved = attributes
            .to_json()
            .and_then(|json| self.attributes.add(Attributes::new(), SAVED_ATTRIBUTES, &json).ok());
        let options = saved.map(|saved| PutOptions::default().attributes(saved));
        let capabilities = self.cold.capabilities();
        let mut options =
            options.filter(|options| capabilities.check_put(options).is_ok()).unwrap_or_default();
        // The store may delay writes, and report their failure to the flush of another task. It
        // cannot delay a conditional one.
        if !capabilities.supports(Capability::Linearizable) && !capabilities.supports(Capability::Durable) {
            let stored = self.cold.head(cold_key).await?;
            options.precondition =
                stored.map_or(Precondition::Absent, |it| Precondition::Matches(it.version));
        }
        self.cold.put(cold_key, object.body, options).await?;
        // The stub must not become visible before the value.
        self.cold.flush().await
    }

    /// Returns the attributes that a cold value had in the hot store, if they were saved.
    pub(super) fn saved_attributes(&self, cold: &Metadata) -> Result<Attributes> {
        Attributes::from_json(self.attributes.get(&cold.attributes, SAVED_ATTRIBUTES))
    }

    /// Makes programs refuse the stores that cannot read the stubs of this one.
    pub(super) async fn raise_format(&self) -> Result<()> {
        if self.is_format_raised.load(Ordering::Relaxed) {
            return Ok(());
        }
        raise_format(&self.cold_store).await?;
        match raise_format(&self.hot_store).await {
            // Only moves can free space, and the record in the cold store is enough.
            Err(error) if error.kind() == ErrorKind::StorageFull => {}
            result => result?,
        }
        self.is_format_raised.store(true, Ordering::Relaxed);
        Ok(())
    }
}
