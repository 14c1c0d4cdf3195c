//! The committed values of a store, and the invariants T1 to T4.

use leasehold_core::{Bytes, Version};

use super::{
    contents::{Contents, Stored},
    process::{Op, Report, Script, Seen},
};
use crate::{header::Content, id::Id, keys, record::Record};

/// The committed values of both keys.
pub(super) type Truth = [Seen; 2];

/// Returns the committed values. An intent counts while its record names it, so a record that is
/// replaced too early (T5) changes the result.
pub(super) fn truth(stored: &Stored, contents: &mut Contents) -> Truth {
    [0, 1].map(|key| {
        let number = stored[key]?;
        let bytes = contents.bytes(number).clone();
        let Some(content) = Content::decode(contents.key(key), &bytes, bytes.len() as u64).unwrap() else {
            return Some((Id::of_plain_value(&Version::new(number.to_string())).version(), bytes));
        };
        let committed = content.intent.filter(|intent| {
            let record = stored[contents.number_of_key(&keys::record(intent.record))];
            let record = record.map(|number| Record::decode(contents.bytes(number)).unwrap());
            record.is_some_and(|record| (record.sequence, record.id) == (intent.sequence, Some(intent.batch)))
        });
        let value = committed.map_or(content.value, |intent| intent.value);
        value.size.map(|_| (value.id.version(), value.bytes))
    })
}

/// Checks that a change of the committed values is the whole batch of `script`.
pub(super) fn check_commit(script: &Script, before: &Truth, after: &Truth) -> Result<(), &'static str> {
    let (_, written) =
        perform(script, before).ok_or("T2: a batch was applied although its precondition fails")?;
    let is_expected = |key: usize| match &written[key] {
        Some(data) => after[key].as_ref().map(|(_, bytes)| bytes) == data.as_ref(),
        None => after[key] == before[key],
    };
    if is_expected(0) && is_expected(1) { Ok(()) } else { Err("T1: the values changed by a part of a batch") }
}

/// Checks the result of a call.
///
/// `committed_on` has the values just before its commit, if there was one. `during` has all values
/// since its first request.
pub(super) fn check_report(
    script: &Script,
    report: &Report,
    committed_on: Option<&Truth>,
    during: &[&Truth],
) -> Result<(), &'static str> {
    let is_right = match (report, committed_on) {
        (Report::Unknown, _) | (Report::Rejected, None) => return Ok(()),
        (Report::Rejected, Some(_)) => return Err("T4: a batch was applied, and reported as rejected"),
        (Report::Applied(seen), Some(before)) => {
            perform(script, before).is_some_and(|(read, _)| read == *seen)
        }
        (Report::Applied(seen), None) => {
            let has_no_effect = |truth: &&Truth| {
                check_commit(script, truth, truth).is_ok()
                    && !script.has_puts()
                    && perform(script, truth).is_some_and(|(read, _)| read == *seen)
            };
            let error = "T3, T4: a call without a commit returned a result that was true at no moment";
            return during.iter().any(has_no_effect).then_some(()).ok_or(error);
        }
    };
    is_right.then_some(()).ok_or("T2: a batch was committed after a value that it read had changed")
}

/// The data that a batch writes to each key. `Some(None)` is a delete.
type Written = [Option<Option<Bytes>>; 2];

/// Returns what a batch reads and writes, or `None` if its precondition fails. Gets come first.
fn perform(script: &Script, truth: &Truth) -> Option<(Vec<Seen>, Written)> {
    let (mut read, mut written) = (Vec::new(), Written::default());
    for op in &script.ops {
        match *op {
            Op::Get(key) => read.push(truth[key].clone()),
            Op::Create(key, _) if truth[key].is_some() => return None,
            Op::Put(key, data) | Op::Create(key, data) => written[key] = Some(Some(data.into())),
            Op::Delete(key) => written[key] = Some(None),
            Op::Purge(_) => {}
        }
    }
    Some((read, written))
}
