//! Collects what still needs an old key.

use std::{collections::BTreeSet, sync::atomic::AtomicU64};

use leasehold_core::{
    Result,
    safety::{Frame, KeyId},
};
use leasehold_snapshots::{Snapshot, SnapshotRepository};
use leasehold_stack::{RekeyReport, Stack, rekey_among};
use serde_json::json;

use crate::{
    Context, Mode, Report, Status, Summary,
    logs::found::block_stores,
    stores::{
        open::open_existing,
        shape::{BEHIND_SERVER, has_server},
    },
    text::values,
};

/// The places in which a key can be in use without a trace in the stores that were searched.
const ALWAYS_UNCHECKED: [&str; 3] = [
    "programs that still encrypt with an old key; restart them, and run this command again",
    "repositories that were not named; name each one",
    "copies that other programs have made, such as disk images and old versions in a bucket",
];

/// The kind of the snapshots whose job may still run.
const UNFINISHED: &str = "unfinished snapshots";

/// Values that need an old key.
#[derive(Debug, serde::Serialize)]
pub struct Needed {
    /// The id of that key.
    pub key_id: String,
    store: String,
    /// The kind of the values, such as `snapshots`.
    pub kind: &'static str,
    count: u64,
    first: String,
}

/// The results for all stacks.
#[derive(Debug, Default, serde::Serialize)]
pub struct KeyFindings {
    /// The number of values that were encrypted again.
    pub rewritten: u64,
    /// The number of values that could not be encrypted again.
    pub failed: u64,
    old_keys: Vec<String>,
    /// The values that still need an old key.
    pub needed: Vec<Needed>,
    not_checked: Vec<String>,
}

impl KeyFindings {
    pub(super) fn add(&mut self, report: RekeyReport) {
        self.rewritten += report.rewritten;
        self.failed += report.failed;
        self.old_keys = report.old_keys;
        self.not_checked.extend(report.unchecked);
        self.needed.extend(report.remaining.into_iter().map(|found| Needed {
            key_id: found.key_id,
            store: found.store,
            kind: found.kind,
            count: found.values,
            first: found.first.to_string(),
        }));
    }

    /// Adds the values in the block stores of the first stack that need an old key.
    ///
    /// They are only read, because the logs of other stores can use them, too.
    pub(super) async fn add_block_stores(&mut self, cx: &Context, stacks: &[Stack]) -> Result<()> {
        // If the value that has failed is a record of a log, opening the log would hide its error.
        if self.old_keys.is_empty() || self.failed > 0 {
            self.not_checked.extend((self.failed > 0).then(|| "the block stores of logs".to_owned()));
            return Ok(());
        }
        let store = stacks[0].clone().without_writes().open_existing().await?.store;
        for address in block_stores(&store).await? {
            let (blocks, checked) = (Stack::from_url(&address)?, AtomicU64::new(0));
            let mut report = rekey_among(&blocks, stacks, true, &checked).await?;
            (report.rewritten, report.failed) = (0, 0);
            if !report.remaining.is_empty() {
                cx.note(&format!(
                    "a block store needs an old key; add {address} to the arguments of this command"
                ));
            }
            self.add(report);
        }
        Ok(())
    }

    /// Adds the snapshots that have values as `encrypt` had stored them. These never change.
    ///
    /// Also adds the unfinished ones with an old key, whose job may still write the catalog.
    /// If the store `is_encrypted`, a job without its key may have saved values of any key.
    pub(super) async fn add_snapshots(&mut self, cx: &Context, url: &str, is_encrypted: bool) -> Result<()> {
        let repository = open_existing(cx, url).await?;
        let catalog = SnapshotRepository::new(repository.clone())?;
        let (unfinished, snapshots) = (catalog.unfinished().await?, catalog.finished().await?);
        for key_id in &self.old_keys {
            let saved = snapshots.iter().filter(|snapshot| {
                // The stored form of `verify` hides which key a value has.
                snapshot.undecoded_layers().contains(&Frame::Verify.to_string())
                    || snapshot.encryption_keys().is_some_and(|ids| ids.contains(key_id))
            });
            let running = unfinished.iter().filter(|it| {
                is_encrypted && !it.decrypts_source()
                    || KeyId::new(key_id).is_some_and(|key| it.is_written_with(key))
            });
            for (kind, ids) in [
                ("snapshots", Vec::from_iter(saved.map(|snapshot| &snapshot.id))),
                (UNFINISHED, Vec::from_iter(running.map(|snapshot| &snapshot.id))),
            ] {
                self.needed.extend(ids.first().map(|first| Needed {
                    key_id: key_id.clone(),
                    store: repository.to_string(),
                    kind,
                    count: ids.len() as u64,
                    first: (*first).clone(),
                }));
            }
        }
        if self
            .needed
            .iter()
            .any(|needed| needed.kind == UNFINISHED && needed.store == repository.to_string())
        {
            cx.note(&format!(
                "a backup job may still write to {repository} what needs an old key; when it has ended, run this command \
                 again; if it was killed, first delete its snapshot with `leasehold --store STORE snapshot prune \
                 REPOSITORY SNAPSHOT`, and create a new one"
            ));
        }
        let used: BTreeSet<_> = snapshots.iter().filter_map(Snapshot::encryption_keys).flatten().collect();
        for key_id in used.iter().filter(|id| !self.old_keys.contains(id)) {
            self.not_checked.push(format!("key {key_id:?}, which snapshots in {repository} still need"));
        }
        if snapshots.iter().any(|snapshot| snapshot.encryption_keys().is_none()) {
            self.not_checked.push(format!(
                "snapshots of previews in {repository}, if they were created without the layer encrypt of the store"
            ));
        }
        Ok(())
    }

    /// Adds the places that no search can reach.
    pub(super) fn add_unchecked(&mut self, stacks: &[Stack]) {
        self.not_checked.extend(stacks.iter().any(has_server).then(|| BEHIND_SERVER.to_owned()));
        self.not_checked.extend(ALWAYS_UNCHECKED.map(str::to_owned));
    }
}

impl Report for KeyFindings {
    fn summary(&self, mode: Mode) -> Summary {
        let verb = mode.pick("encrypted", "would encrypt");
        let mut lines = vec![format!("{verb} {} with the current key", values(self.rewritten))];
        for id in &self.old_keys {
            let count_before = lines.len();
            for Needed { store, kind, count, first, .. } in
                self.needed.iter().filter(|needed| needed.key_id == *id)
            {
                lines.push(format!("key {id:?} is needed by {kind} in {store}: {count}, such as {first:?}"));
            }
            if lines.len() == count_before && self.failed == 0 {
                lines.push(format!("key {id:?} is needed by no value that was checked"));
            }
        }
        lines.extend(self.not_checked.iter().map(|place| format!("not checked: {place}")));
        let mut json = json!(self);
        json["dry_run"] = mode.is_dry_run().into();
        Summary::new(json).lines(lines).status_if(!self.needed.is_empty(), Status::Negative)
    }
}
