//! Repairs the order of R2, which sorts each key as if it ended with a slash.
//!
//! `docs/internals/decisions/0037-late-keys.md` in the repository explains the method.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{ListOptions, Result};
use object_store::{ObjectMeta, ObjectStoreExt, path::Path};

use super::profiled_store::ProfiledStore;

/// The number of objects that may wait for a late key. Beyond it, the key is looked up.
const MAX_WAITING: usize = 1_000;

type Objects = BoxStream<'static, Result<ObjectMeta>>;

/// Moves late keys to their place. The caller must still check the order.
pub(super) fn reorder(store: Arc<ProfiledStore>, objects: Objects, options: ListOptions) -> Objects {
    let list = LateKeys {
        store,
        objects: objects.fuse().boxed(),
        greatest: String::new(),
        complete_until: options.start_after.as_deref().unwrap_or_default().to_owned(),
        waiting: BTreeMap::new(),
        options,
    };
    stream::try_unfold(list, async |mut it| Ok(it.next().await?.map(|object| (object, it)))).boxed()
}

struct LateKeys {
    store: Arc<ProfiledStore>,
    objects: Objects,
    options: ListOptions,
    /// The greatest name that the server has listed. It is empty after the end of the list.
    greatest: String,
    /// The name up to which all keys are known, or not wanted.
    complete_until: String,
    waiting: BTreeMap<Path, ObjectMeta>,
}

impl LateKeys {
    async fn next(&mut self) -> Result<Option<ObjectMeta>> {
        loop {
            match self.waiting.keys().next().map(|first| (first.to_string(), self.missing_before(first))) {
                Some((first, None)) => {
                    self.complete_until = first.max(self.complete_until.clone());
                    return Ok(self.waiting.pop_first().map(|(_, object)| object));
                }
                Some((_, Some(missing))) if self.waiting.len() > MAX_WAITING => {
                    self.complete_until = missing.to_string();
                    // The caller may only be allowed to list, and SeaweedFS shows a directory as an
                    // empty value. If such a key does arrive, the check of the order fails.
                    let object = self.store.store.head(&missing).await.ok().filter(|it| it.size > 0);
                    self.waiting.extend(object.map(|object| (missing, object)));
                }
                _ => match self.objects.try_next().await? {
                    Some(object) => self.receive(object).await?,
                    None if self.waiting.is_empty() => return Ok(None),
                    None => self.greatest.clear(),
                },
            }
        }
    }

    async fn receive(&mut self, object: ObjectMeta) -> Result<()> {
        let name = object.location.as_ref();
        let is_late = name <= self.greatest.as_str();
        if !is_late {
            name.clone_into(&mut self.greatest);
        }
        let start = self.options.start_after.as_deref().unwrap_or_default();
        if name <= start || !name.starts_with(self.options.prefix.as_str()) {
            return Ok(());
        }
        // `object_store` reports the folder marker `a/` as `a`, at the place of a late key.
        let may_be_marker = is_late && object.size == 0 && name > self.complete_until.as_str();
        if may_be_marker && self.store.head_object(&object.location).await?.is_none() {
            self.options.report_omitted(1);
        } else {
            self.waiting.entry(object.location.clone()).or_insert(object);
        }
        Ok(())
    }

    /// Returns the least key before `first` that the server can still list.
    fn missing_before(&self, first: &Path) -> Option<Path> {
        let first = first.as_ref();
        let names = self.greatest.match_indices(|it| it < '/').map(|(end, _)| &self.greatest[..end]);
        names
            .filter(|name| *name > &*self.complete_until && *name < first && !name.ends_with('/'))
            .filter(|name| name.starts_with(self.options.prefix.as_str()))
            .find_map(|name| Path::parse(name).ok())
    }
}
