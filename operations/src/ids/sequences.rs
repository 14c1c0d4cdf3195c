//! Finds the sequences and counters in all namespaces of a store.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use leasehold_coordination::{IdSkip, SequenceRecord};
use leasehold_core::{
    Entry, Key, Result, Store,
    safety::{Encoding, Frame, InternalFolder, Membership},
};

/// The records of the sequences and counters in each namespace that has a trace of programs.
pub(super) struct Sequences {
    namespaces: BTreeMap<String, Vec<SequenceRecord>>,
    /// The first sequence that needs other layers or keys.
    first_encoded: Option<Key>,
    /// Whether a namespace is left out, because it needs these, or is part of a combined store.
    pub(super) has_foreign: bool,
}

impl Sequences {
    /// Lists all keys of `store`.
    ///
    /// # Errors
    /// Also the error of a read, if `store` decrypts no value. With a wrong key, the programs could
    /// not read the raised records.
    pub(super) async fn find(store: &Store) -> Result<Self> {
        let mut namespaces = BTreeMap::from([(String::new(), Vec::new())]);
        let (mut entries, mut foreign, mut first_encoded) =
            (store.list("").all().stream(), BTreeSet::new(), None);
        let mut sample = (!Encoding::of(store).encrypts()).then_some(Ok(()));
        while let Some(Entry { key, .. }) = entries.try_next().await? {
            if !matches!(sample, Some(Ok(()))) && InternalFolder::of(&key).is_none() {
                sample = Some(Frame::read(store, &key).await.map(drop));
            }
            let Some(namespace) = SequenceRecord::namespace_shown_by(&key) else { continue };
            let record = SequenceRecord::at(&key);
            let is_first = !namespaces.contains_key(namespace);
            let records = namespaces.entry(namespace.to_owned()).or_default();
            if (is_first || record.is_some()) && Frame::is_foreign(store, &key).await? {
                foreign.insert(namespace.to_owned());
                first_encoded = first_encoded.or(record.map(|_| key));
            } else {
                records.extend(record.filter(|record| !record.is_unknown()));
            }
        }
        sample.transpose()?;
        for namespace in namespaces.keys() {
            if Membership::is_in_follower(store, namespace).await? {
                foreign.insert(namespace.clone());
            }
        }
        namespaces.retain(|namespace, _| !foreign.contains(namespace));
        Ok(Self { namespaces, first_encoded, has_foreign: !foreign.is_empty() })
    }

    pub(super) fn first_encoded(&self) -> Option<&Key> {
        self.first_encoded.as_ref()
    }

    /// Leaves out the namespaces in which no record shows the layers of the programs.
    pub(super) fn keep_namespaces_with_plain_records(&mut self) {
        self.namespaces.retain(|_, records| !records.is_empty());
    }

    /// Raises all records, and in each namespace also the sequences whose record is lost.
    pub(super) async fn raise(&self, store: &Store, skip: IdSkip) -> Result<()> {
        for (namespace, records) in &self.namespaces {
            for record in records.iter().chain([&SequenceRecord::unknown_in(namespace)]) {
                record.skip(store, None, skip).await?;
            }
        }
        store.flush().await
    }
}
