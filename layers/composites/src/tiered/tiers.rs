//! The hot and the cold store, and reading values that can be in either of them.

use std::sync::{Arc, atomic::AtomicBool};

use leasehold_core::{
    Attributes, ByteRange, Entry, Environment, Error, ErrorKind, GetOptions, GetResult, Key, Metadata,
    Object, Result, StorageAdapter, Store, Version,
};
use leasehold_formats::jobs::READS;

use tokio::sync::Mutex;

use super::{
    cold_name::ColdName,
    gates::Gates,
    policy::Policy,
    promotion::{Promoted, Promotion},
    read_record::ReadRecord,
    slot::{Slot, damaged, may_be_damaged},
    stub::Stub,
};
use crate::{
    placeholders::{PLACEHOLDER_BYTES, is_placeholder_content},
    reserved_attributes::ReservedAttributes,
    reserved_keys::ReservedKeys,
};

/// The number of times that a read starts over because the key was written in the meantime.
const MAX_READS: usize = 16;

/// The two stores of a tiered store.
#[derive(Debug)]
pub(super) struct Tiers {
    /// Has a value or a [`Stub`] for each key. Its conditional writes decide.
    pub(super) hot: Arc<dyn StorageAdapter>,
    /// Has the values of the stubs. See [`ColdName`].
    pub(super) cold: Arc<dyn StorageAdapter>,
    /// The same two stores, for the records of the combined store.
    pub(super) hot_store: Store,
    pub(super) cold_store: Store,
    /// The stores of which the hot one consists.
    pub(super) hot_parts: Vec<Store>,
    /// The owner in the names of the cold values.
    pub(super) owner: String,
    pub(super) is_format_raised: AtomicBool,
    pub(super) reserved: ReservedKeys,
    pub(super) attributes: ReservedAttributes,
    pub(super) policy: Policy,
    pub(super) reads: ReadRecord,
    pub(super) promoted: Promoted,
    /// `None` if this process reads cold values only from the cold store.
    pub(super) promotion: Option<Promotion>,
    /// Held while a put moves values out of a full hot store.
    pub(super) is_freeing_space: Mutex<()>,
    pub(super) environment: Environment,
}

impl Tiers {
    pub(super) fn new(hot: Store, cold: Store, reserved: ReservedKeys, policy: Policy) -> Self {
        let environment = hot.environment().clone();
        let folder = format!("{}{READS}", reserved.folder());
        let promoted = Promoted::new(&hot, reserved.folder());
        Self {
            promotion: policy.promote_bytes.map(|bytes| Promotion::new(promoted.clone(), &cold, bytes.get())),
            promoted,
            hot: hot.adapter().clone(),
            cold: cold.adapter().clone(),
            reads: ReadRecord::new(hot.adapter().clone(), environment.clone(), folder),
            hot_store: hot,
            cold_store: cold,
            hot_parts: Vec::new(),
            owner: ColdName::owner_of(&reserved.composite),
            is_format_raised: AtomicBool::new(false),
            attributes: ReservedAttributes::new(&reserved),
            reserved,
            policy,
            is_freeing_space: Mutex::default(),
            environment,
        }
    }

    pub(super) fn gates(&self) -> Gates<'_> {
        Gates { hot: &self.hot_store, parts: &self.hot_parts, cold: &self.cold_store }
    }

    /// Reads a value from the store that has it.
    pub(super) async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut missing: Option<Version> = None;
        for _ in 0..MAX_READS {
            let (stub, stored) = match self.hot.get(key, options.clone()).await {
                Ok(GetResult::Found(object)) => match self.read_stub(&object.metadata)? {
                    Some(stub) => (stub, object.metadata),
                    None => {
                        let mut object = match object.metadata.size == 0 || may_be_damaged(&object.metadata) {
                            true => Box::pin(self.unless_damaged(key, object))
                                .await?
                                .ok_or_else(|| damaged("get", key))?,
                            false => object,
                        };
                        if self.policy.depends_on_reads() && object.metadata.size >= self.policy.min_bytes {
                            self.reads.add(key).await;
                        }
                        self.attributes.remove_from(&mut object.metadata.attributes);
                        return Ok(GetResult::Found(object));
                    }
                },
                Ok(result) => return Ok(result),
                // The range can be valid for the value, but not for its stub, which is short.
                Err(error) if error.kind() == ErrorKind::InvalidInput && options.range != ByteRange::Full => {
                    match Box::pin(self.slot(key)).await? {
                        Slot::Empty => return Ok(GetResult::NotFound),
                        Slot::Stub(stub, stored) => (stub, stored),
                        Slot::Damaged(..) => return Err(damaged("get", key)),
                        Slot::Value(stored) if options.range.resolve(stored.size).is_err() => {
                            return Err(error);
                        }
                        Slot::Value(_) => continue,
                    }
                }
                Err(error) => return Err(error),
            };
            if options.if_none_match.as_ref() == Some(&stub.version) {
                return Ok(GetResult::NotModified);
            }
            // This is `head` of a latest handle.
            if options.is_latest && options.range == ByteRange::from(0..0) {
                let metadata = stub.metadata(stored, &self.attributes);
                return Ok(GetResult::Found(Object::new(metadata, 0..0, Vec::new().into())));
            }
            if let Some(object) = self.get_cold(key, options.range, &stub, stored).await? {
                return Ok(GetResult::Found(object));
            }
            // The sweep deletes a value only after the key was written. Then the stub has changed.
            if missing.as_ref() == Some(&stub.version) {
                return Err(self.missing(key));
            }
            missing = Some(stub.version);
        }
        let message = "the key was written during each attempt to read it; retry";
        Err(Error::new(ErrorKind::Unavailable, message).with_context("get", key))
    }

    /// Reads a value from the cold store. `stored` is the metadata of its stub.
    ///
    /// Returns `None` if the value is not there.
    async fn get_cold(
        &self,
        key: &Key,
        range: ByteRange,
        stub: &Stub,
        stored: Metadata,
    ) -> Result<Option<Object>> {
        let options = GetOptions::default().range(range);
        let cold_key = stub.name.cold_key(key)?;
        let found = if let Some(promotion) = &self.promotion
            && let Some(name) = Promotion::name(&cold_key, stub.size)
        {
            Box::pin(promotion.get(&name, options)).await?
        } else {
            self.cold.get(&cold_key, options).await?
        };
        let Some(object) = found.found() else { return Ok(None) };
        if object.metadata.size != stub.size {
            let message = format!(
                "the cold store has {} bytes instead of {}; check its layers, such as compress",
                object.metadata.size, stub.size
            );
            return Err(Error::new(ErrorKind::Corrupt, message).with_context("get", key));
        }
        Ok(Some(Object::new(stub.clone().metadata(stored, &self.attributes), object.range, object.body)))
    }

    /// Returns the metadata of a value in either store.
    pub(super) async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        match self.slot(key).await? {
            Slot::Empty => Ok(None),
            Slot::Value(mut stored) => {
                self.attributes.remove_from(&mut stored.attributes);
                Ok(Some(stored))
            }
            Slot::Stub(stub, stored) => Ok(Some(stub.metadata(stored, &self.attributes))),
            Slot::Damaged(..) => Err(damaged("head", key)),
        }
    }

    /// Returns an object of the hot store that is not a stub, or `None` if it is a damaged one.
    pub(super) async fn unless_damaged(&self, key: &Key, mut object: Object) -> Result<Option<Object>> {
        if !may_be_damaged(&object.metadata) {
            return Ok(self.emptied_stub(&object.metadata)?.is_none().then_some(object));
        }
        if object.range != (0..PLACEHOLDER_BYTES) {
            return Ok((!matches!(self.slot(key).await?, Slot::Damaged(..))).then_some(object));
        }
        let content = object.body.bytes().await?;
        object.body = content.clone().into();
        Ok((!is_placeholder_content(&content)).then_some(object))
    }

    /// Returns `true` if `key` has a stub whose cold value is missing or has another size.
    pub(super) async fn is_missing(&self, key: &Key) -> Result<bool> {
        let Slot::Stub(stub, _) = self.slot(key).await? else { return Ok(false) };
        if self.cold.head(&stub.name.cold_key(key)?).await?.is_some_and(|cold| cold.size == stub.size) {
            return Ok(false);
        }
        // A sweep may have deleted the value after a write of the key.
        Ok(matches!(self.slot(key).await?, Slot::Stub(current, _) if current == stub))
    }

    /// Returns the error for a stub whose value is not in the cold store.
    pub(super) fn missing(&self, key: &Key) -> Error {
        let message = format!(
            "the cold store {} lacks this value, or has it in another size; check that it is not an old clone, or \
             restore the key from a backup (a replica may have it; see \"Damaged values\" in docs/mirrors.md)",
            self.cold
        );
        Error::new(ErrorKind::Corrupt, message).with_context("get", key)
    }

    /// Returns the stub of a value that was moved, or `None` for any other value.
    pub(super) fn read_stub(&self, stored: &Metadata) -> Result<Option<Stub>> {
        Stub::read(stored, &self.attributes)
    }

    /// Replaces the metadata in an entry of the hot store's list if the entry is a stub.
    ///
    /// Returns `None` if the key was deleted in the meantime.
    pub(super) async fn resolve(&self, entry: Entry) -> Result<Option<Entry>> {
        if entry.metadata.size != PLACEHOLDER_BYTES {
            return Ok(Some(entry));
        }
        // A damaged stub stays in the list, so that a backup fails to read it.
        let Some(stored) = self.hot.head(&entry.key).await? else { return Ok(None) };
        let mut metadata = match self.read_stub(&stored)? {
            Some(stub) => stub.metadata(stored, &self.attributes),
            None => stored,
        };
        metadata.age = None;
        metadata.attributes = Attributes::new();
        Ok(Some(Entry::new(entry.key, metadata)))
    }
}
