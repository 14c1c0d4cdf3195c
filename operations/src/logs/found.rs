//! [`FoundLogs`]: the logs in all namespaces of a store, as a list of its keys shows them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use leasehold_coordination::records;
use leasehold_core::{Result, Store};
use leasehold_log::{
    Log, Opener,
    backup::{self, LOGS, LogKey},
};
use leasehold_stack::Registry;

use super::addresses::opener_with;
use crate::Mode;

#[derive(Debug, Default)]
pub(crate) struct FoundLogs {
    /// The names of the logs, by the start of the keys of their namespace.
    names: BTreeMap<String, BTreeSet<String>>,
    /// The namespaces of the groups that have records of workers.
    pub(crate) groups: BTreeSet<String>,
}

impl FoundLogs {
    /// Lists the keys of `store` that start with `prefix`.
    pub(crate) async fn list(store: &Store, prefix: &str) -> Result<Self> {
        let (mut entries, mut found) = (store.list(prefix).all().stream(), Self::default());
        while let Some(entry) = entries.try_next().await? {
            found.add(&entry.key);
        }
        Ok(found)
    }

    /// Keeps only the logs and groups whose keys have an accepted start.
    pub(crate) fn retain(&mut self, is_accepted: impl Fn(&str) -> bool) {
        self.names.retain(|start, _| is_accepted(start));
        self.groups.retain(|group| is_accepted(group));
    }

    /// Keeps only the logs that have lost their settings.
    pub(crate) async fn without_settings(mut self, store: &Store) -> Self {
        for (start, names) in &mut self.names {
            for name in names.clone() {
                if backup::check_settings(store, &format!("{start}{LOGS}{name}/")).await.is_ok() {
                    names.remove(&name);
                }
            }
        }
        self
    }

    /// Remembers the log that `key` belongs to, if there is one.
    pub(crate) fn add(&mut self, key: &str) {
        let Some((folder, _)) = LogKey::parse_unless_root(key) else { return };
        if let Some((namespace, name)) = folder.rsplit_once(LOGS) {
            self.names.entry(namespace.to_owned()).or_default().insert(name.trim_end_matches('/').to_owned());
        }
        let workers = format!("/{}", records::nodes_folder());
        self.groups.extend(key.rsplit_once(&workers).map(|(group, _)| group.to_owned()));
    }

    /// Opens the logs that are not deleted. Returns each with its namespace and name.
    pub(crate) async fn open(&self, store: &Store, opener: &Opener) -> Vec<(String, Result<Log>)> {
        let (store, mut logs) = (&store.latest(), Vec::new());
        for (start, names) in &self.names {
            let namespace = start.strip_suffix('/').map_or(Ok(store.clone()), |name| store.namespace(name));
            // One damaged log fails the list, and must not hide the others.
            let listed = async { Log::list(&namespace.clone()?).await }.await.ok();
            for name in names {
                let open = async {
                    // The list also lacks a log that has lost its settings.
                    backup::check_settings(store, &format!("{start}{LOGS}{name}/")).await?;
                    match listed.as_ref().is_none_or(|listed| listed.contains(name)) {
                        true => Log::try_open(&namespace.clone()?, name).await,
                        false => Ok(None),
                    }
                };
                let log = open.await.transpose().map(|log| log.map(|log| log.with_opener(opener)));
                logs.extend(log.map(|log| (format!("{start}{name}"), log)));
            }
        }
        logs
    }
}

/// Returns the addresses of the block stores of all logs in `store`. Fails if one cannot be used.
pub(crate) async fn block_stores(store: &Store) -> Result<BTreeSet<String>> {
    let mut addresses = BTreeSet::new();
    for (_, log) in
        FoundLogs::list(store, "").await?.open(store, &opener_with(&Registry::new(), Mode::DryRun)).await
    {
        for store in log?.block_status().await?.into_iter().flat_map(|status| status.stores) {
            addresses.insert(store.problem.map_or(Ok(store.address), Err)?);
        }
    }
    Ok(addresses)
}
