//! [`NamespaceSearch`]: explains a page that has nothing to show.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{Clock, ListItem, Result, Store, SystemClock, coordination::records, log::backup::LOGS};
use leasehold_operations::health::Section;

pub(super) const TITLE: &str = "Namespaces";

/// The number of names at the top of the store among which namespaces are searched.
const MAX_NAMES: usize = 100;
const MAX_CONCURRENT_FOLDERS: usize = 32;
/// The time for which a result is used, because each folder costs up to four lists.
const MAX_AGE: Duration = Duration::from_secs(300);

/// Finds the folders in which programs have their locks, nodes or logs.
#[derive(Default)]
pub(super) struct NamespaceSearch {
    folders: Vec<String>,
    with_records: Vec<String>,
    /// The time since boot until which `with_records` is used.
    expires: Duration,
}

impl NamespaceSearch {
    /// Warns of namespaces with records. Also warns if the store has no value and `needs_values`.
    pub(super) async fn read(&mut self, store: &Store, needs_values: bool) -> Result<Section> {
        let names = store.list("").delimiter('/').limit(MAX_NAMES).allow_empty_prefixes().await?;
        let folders = names.iter().filter(|name| matches!(name, ListItem::Prefix(_)));
        let folders = Vec::from_iter(folders.map(|folder| folder.name().to_owned()));
        if folders != self.folders || SystemClock.boottime() >= self.expires {
            let searches = stream::iter(&folders).map(|folder| if_has_records(store, folder));
            let found: Vec<_> = searches.buffered(MAX_CONCURRENT_FOLDERS).try_collect().await?;
            let with_records = found.into_iter().flatten().collect();
            *self = Self { folders, with_records, expires: SystemClock.boottime() + MAX_AGE };
        }
        let mut section = Section::new(TITLE, &["Namespace", "State"]);
        let advice =
            "name the namespace as the prefix of the bucket, or in a stack file with the layer namespace";
        for name in &self.with_records {
            let health =
                section.warning(format!("The locks, nodes and logs of “{name}” are not shown"), advice);
            section.row(health, [name.as_str(), "not shown"]);
        }
        if names.is_empty() && needs_values {
            section.warning(
                "Nothing found here: no value, lock, node or log".to_owned(),
                "check the URL of the store",
            );
        }
        Ok(section)
    }
}

/// Returns the name of the namespace `folder`, or `None` if it has no record that the page shows.
async fn if_has_records(store: &Store, folder: &str) -> Result<Option<String>> {
    for records in records::folders().into_iter().chain([LOGS.to_owned()]) {
        if !store.list(format!("{folder}{records}")).limit(1).await?.is_empty() {
            return Ok(Some(folder.trim_end_matches('/').to_owned()));
        }
    }
    Ok(None)
}
