//! Compares the results that the nodes stored with the files.

use std::collections::BTreeMap;

use leasehold_coordination::FencedStore;
use leasehold_core::{Result, Store};

use crate::{
    files::Summary,
    protocol::{Entry, parse_record, record_key},
    state::Acknowledged,
};

/// The record of a shard: its entries, and the fencing token of the last owner.
pub(crate) type Record = (Vec<Entry>, u64);

/// The errors in the results of a run, each with a description.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    /// Files without a result, and acknowledged writes that are not stored.
    pub(crate) lost: Vec<String>,
    /// Results beyond the first one of a file.
    pub(crate) duplicated: Vec<String>,
    /// Results that differ from the file.
    pub(crate) mismatched: Vec<String>,
    /// Entries with a smaller fencing token than the entry before.
    pub(crate) token_regressions: Vec<String>,
    /// Files that changed before a node read them, so that their results cannot be verified. This
    /// is no error.
    pub(crate) changed: Vec<String>,
}

impl Findings {
    pub(crate) fn errors(&self) -> impl Iterator<Item = &String> {
        self.lost.iter().chain(&self.duplicated).chain(&self.mismatched).chain(&self.token_regressions)
    }
}

/// Reads the records of the first `count` shards.
pub(crate) async fn read(store: &Store, count: usize) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    for shard in 0..count {
        let record = FencedStore::read_unfenced(store, record_key(shard)).await?;
        let token = record.as_ref().map_or(0, |record| record.token.get());
        records.push((parse_record(record.and_then(|record| record.value).as_deref())?, token));
    }
    Ok(records)
}

/// Verifies `records`. `files` has the correct results, except for files that `has_changed`
/// reports.
pub(crate) fn verify(
    records: &[Record],
    files: &[(String, Summary)],
    acknowledged: &[Acknowledged],
    has_changed: impl Fn(&str, &Summary) -> bool,
) -> Findings {
    let mut findings = Findings::default();
    let mut results: BTreeMap<&str, &Entry> = BTreeMap::new();
    for (shard, (entries, token)) in records.iter().enumerate() {
        let tokens: Vec<u64> = entries.iter().map(|entry| entry.token).chain([*token]).collect();
        for pair in tokens.windows(2).filter(|pair| pair[0] > pair[1]) {
            findings.token_regressions.push(format!("shard {shard}: token {} follows {}", pair[1], pair[0]));
        }
        for entry in entries {
            if results.insert(&entry.path, entry).is_some() {
                findings.duplicated.push(format!("{:?} has more than one result", entry.path));
            }
        }
    }
    for (path, summary) in files {
        match results.remove(path.as_str()) {
            None => findings.lost.push(format!("{path:?} has no result")),
            Some(entry) if entry.summary.as_ref() == Some(summary) => {}
            Some(_) if has_changed(path, summary) => findings.changed.push(path.clone()),
            Some(entry) => findings.mismatched.push(format!("{path:?}: a node stored {:?}", entry.summary)),
        }
    }
    findings.duplicated.extend(results.keys().map(|path| format!("{path:?} is not a file of this run")));
    for (shard, token, done) in acknowledged {
        if records[*shard].0.get(done - 1).is_none_or(|entry| entry.token != *token) {
            findings.lost.push(format!("shard {shard}: the acknowledged entry {done} is not stored"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Verifies a run of two files in one shard, after `change` to the stored record. The file `b`
    /// has changed during the run. Returns the number of findings of each type.
    fn counts(change: impl FnOnce(&mut Record)) -> [usize; 5] {
        let files = ["a", "b"].map(|path| (path.to_owned(), Summary::default()));
        let entry = |path: &str| Entry { path: path.into(), token: 1, summary: Some(Summary::default()) };
        let mut record = (vec![entry("a"), entry("b")], 1);
        change(&mut record);
        let found = verify(&[record], &files, &[(0, 1, 1), (0, 1, 2)], |path, _| path == "b");
        [found.lost, found.duplicated, found.mismatched, found.token_regressions, found.changed]
            .map(|findings| findings.len())
    }

    #[test]
    fn verify_reports_each_type_of_finding() {
        assert_eq!(counts(|_| {}), [0; 5]);
        // A missing entry is a file without a result, and an acknowledged write that is not stored.
        assert_eq!(counts(|record| drop(record.0.pop())), [2, 0, 0, 0, 0]);
        // An overwritten entry is an acknowledged write that is not stored.
        assert_eq!(counts(|record| (record.0[1].token, record.1) = (2, 2)), [1, 0, 0, 0, 0]);
        assert_eq!(counts(|record| record.0.extend_from_within(..)), [0, 2, 0, 0, 0]);
        let add = |record: &mut Record| record.0.push(Entry { path: "c".into(), token: 1, summary: None });
        assert_eq!(counts(add), [0, 1, 0, 0, 0]);
        assert_eq!(counts(|record| record.0[0].summary = None), [0, 0, 1, 0, 0]);
        assert_eq!(counts(|record| record.0[1].summary = None), [0, 0, 0, 0, 1]);
        assert_eq!(counts(|record| record.1 = 0), [0, 0, 0, 1, 0]);
    }
}
