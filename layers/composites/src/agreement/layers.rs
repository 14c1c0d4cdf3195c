//! The layers through which programs use an underlying store.
//!
//! A process with other layers would move values into a form that the programs cannot read. The
//! record of the store has the layers with which it joined. A program that has another one writes a
//! marker before its first value. Jobs compare their layers with both, and programs only with the
//! record, so that one wrong write stops no program.
//!
//! `Encrypt` needs none of this, because it makes the record itself unreadable.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use leasehold_core::{
    Error, Key, Result, Store, async_trait,
    safety::{
        Encoding, Frame, InternalFolder, MEMBER_RECORD, Phase, PutHook, Role, SNAPSHOT_HISTORY, find_record,
    },
};

use super::record::{Record, find};
use crate::deferred::Deferred;

/// The number of values that a program reads at its start to find a layer that it lacks.
pub(crate) const MAX_SAMPLED_VALUES: usize = 1_000;
/// The layers that pass on the values which they have not written, and so can be added at any time.
const OPTIONAL: [Frame; 3] = [Frame::Atomic, Frame::Compress, Frame::Verify];
/// The folder of the markers, beside the record. Each is empty, and has the name of its layer.
const MARKERS: &str = "layers/";

/// Checks that the underlying `stores` of one combined store have the layers of its programs.
///
/// Call it before work that moves values between them. It writes nothing, and skips a store that
/// has failed or does not belong to the first one.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a store has a layer that no
///   program has used, or lacks one that its values need.
/// - The error of a store.
///
/// # Cost
/// A read and a short list for each store. If a layer is missing, a short read of each value.
pub async fn check_layers(stores: &[Store]) -> Result<()> {
    let members = read_members(stores).await?;
    // The advice to restart the programs would be wrong if values need the recorded layers.
    UsedLayers::check_none_is_missing(&members, usize::MAX).await?;
    members.iter().try_for_each(UsedLayers::check_has_no_other)
}

/// Works like [`check_layers`], but accepts further layers.
///
/// # Errors
/// The errors of that function.
#[doc(hidden)]
pub async fn check_needed_layers(stores: &[Store]) -> Result<()> {
    UsedLayers::check_none_is_missing(&read_members(stores).await?, usize::MAX).await
}

/// Refuses a layer of an underlying store that no program has used. Ignores a store that fails.
///
/// # Errors
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) for such a layer.
#[doc(hidden)]
pub async fn check_further_layers(store: &Store) -> Result<()> {
    let members = read_members(std::slice::from_ref(store)).await.unwrap_or_default();
    members.iter().try_for_each(UsedLayers::check_has_no_other)
}

async fn read_members(stores: &[Store]) -> Result<Vec<UsedLayers<'_>>> {
    let (mut members, mut origin) = (Vec::new(), None);
    for store in stores {
        let read = async {
            let Some(record) = find(store).await?.1.filter(|record| record.phase != Phase::Ended) else {
                return Ok(None);
            };
            match origin.get_or_insert_with(|| record.origin().to_owned()) == record.origin() {
                true => UsedLayers::read(store, Some(&record)).await.map(Some),
                false => Ok(None),
            }
        };
        match read.await {
            Err(error) if Deferred::is_outage(&error) => {}
            layers => members.extend(layers?),
        }
    }
    Ok(members)
}

/// A handle of an underlying store, and the layers through which programs use that store.
pub(crate) struct UsedLayers<'a> {
    store: &'a Store,
    /// The layers with which the store joined, or `None` if they were not recorded.
    joined: Option<Encoding>,
    /// The layers that the handle lacks, or has at another place.
    missing: Vec<Frame>,
    /// The layers that have a marker.
    marked: Vec<Frame>,
}

impl<'a> UsedLayers<'a> {
    /// Returns the layers with which `store` joined in `role`, for a program. Sends no request.
    pub(crate) fn of_program(store: &'a Store, role: &Role, joined: Option<Encoding>) -> Self {
        // The hot store shows that a cold value has another size, so its read fails.
        let checked = joined.filter(|_| *role != Role::Cold).unwrap_or_default();
        let missing = OPTIONAL.into_iter().filter(|layer| checked.exceeds(Encoding::of(store), *layer));
        Self { store, joined, missing: missing.collect(), marked: Vec::new() }
    }

    /// Returns all layers of the programs of `store`, which has `record`.
    pub(crate) async fn read(store: &'a Store, record: Option<&Record>) -> Result<Self> {
        let (own, joined) = (Encoding::of(store), record.and_then(|record| record.layers));
        let folder = find_record(store, MEMBER_RECORD).await.0 + MARKERS;
        let entries = store.list(&folder).await?;
        let is_marked = |layer: &Frame| entries.iter().any(|entry| *entry.key == format!("{folder}{layer}"));
        let marked = Vec::from_iter(OPTIONAL.into_iter().filter(is_marked));
        let is_missing = |layer: &Frame| {
            joined.is_some_and(|joined| joined.may_exceed(own, *layer))
                || marked.contains(layer) && !own.has(*layer)
        };
        Ok(Self { store, joined, missing: OPTIONAL.into_iter().filter(is_missing).collect(), marked })
    }

    /// Checks that `store` returns the values of the callers, and not their stored form.
    pub(crate) async fn check_source(store: &'a Store) -> Result<()> {
        let layers = Self::read(store, find(store).await?.1.as_ref()).await?;
        layers.refuse_values(&layers.missing, usize::MAX).await
    }

    /// Checks that values can move between `stores`. Reads up to `max_values` of each, if it lacks
    /// a layer.
    pub(crate) async fn check_none_is_missing(stores: &[Self], max_values: usize) -> Result<()> {
        // If all stores lack a layer, values move as they are stored. But each store would have its
        // own commit records of `Atomic`.
        let is_common = |layer: &Frame| {
            *layer != Frame::Atomic && stores.len() > 1 && stores.iter().all(|it| it.missing.contains(layer))
        };
        for store in stores {
            let missing = Vec::from_iter(store.missing.iter().copied().filter(|layer| !is_common(layer)));
            store.refuse_values(&missing, max_values).await?;
        }
        Ok(())
    }

    /// Refuses the value of `key` if it has the `frame` of a layer that the handle lacks.
    pub(crate) fn check_value(&self, key: &Key, frame: Option<Frame>) -> Result<()> {
        let Some(layer) = frame.filter(|layer| self.missing.contains(layer)) else { return Ok(()) };
        let message = format!(
            "the store lacks the layer {layer}, which values such as {key:?} need; name the stack file that its \
             programs use for it"
        );
        Err(Error::invalid_input(message).with_store(self.store))
    }

    /// Searches the values, because a layer may have moved to a server, or never have changed one.
    async fn refuse_values(&self, layers: &[Frame], max_values: usize) -> Result<()> {
        if layers.is_empty() {
            return Ok(());
        }
        match Frame::find_in_first(max_values, self.store, |frame| layers.contains(&frame)).await? {
            Some((key, frame)) => self.check_value(&key, Some(frame)),
            None => Ok(()),
        }
    }

    fn check_has_no_other(&self) -> Result<()> {
        let mut added = added_layers(self.store, self.joined).filter(|_| self.joined.is_some());
        let Some(layer) = added.find(|layer| !self.marked.contains(layer)) else { return Ok(()) };
        let message = format!(
            "no program has written through the layer {layer} of this store at this position, so they may be unable \
             to read it; use the stack file of the programs, or restart them with this layer, and retry after their \
             first write"
        );
        Err(Error::invalid_input(message).with_store(self.store))
    }
}

/// Writes the markers of added layers before the first value in any of the underlying stores.
#[derive(Clone)]
pub(super) struct Markers {
    added: Arc<[(Store, Frame)]>,
    are_written: Arc<AtomicBool>,
}

impl Markers {
    /// Returns `None` if no store has more layers than its record.
    pub(super) fn of(stores: &[UsedLayers<'_>]) -> Option<Self> {
        let added = stores
            .iter()
            .flat_map(|used| added_layers(used.store, used.joined).map(|layer| (used.store.clone(), layer)));
        let added: Arc<[_]> = added.collect();
        (!added.is_empty()).then(|| Self { added, are_written: Arc::default() })
    }
}

#[async_trait]
impl PutHook for Markers {
    async fn before_put(&self, key: &Key) -> Result<()> {
        // A backup job writes these records, too, also in a namespace.
        let is_record = InternalFolder::Leasehold.contains(key) || key.ends_with(SNAPSHOT_HISTORY);
        if is_record || self.are_written.load(Ordering::Relaxed) {
            return Ok(());
        }
        for (store, layer) in self.added.iter() {
            let (folder, marker) = find_record(store, &format!("{MARKERS}{layer}")).await;
            // The value does not depend on this store, and the next process tries again.
            if matches!(marker, Ok(None))
                && let Err(error) = store.put(format!("{folder}{MARKERS}{layer}"), "").await
            {
                tracing::warn!(%error, "the layer {layer} was not recorded");
            }
        }
        self.are_written.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Returns the layers that `store` has added or moved since it `joined`.
fn added_layers(store: &Store, joined: Option<Encoding>) -> impl Iterator<Item = Frame> {
    let own = Encoding::of(store);
    OPTIONAL.into_iter().filter(move |layer| own.adds_to(joined.unwrap_or_default(), *layer))
}
