//! Decides at the time of a hint whether its cell is due, and otherwise deletes the hint.

use leasehold_core::{Bytes, Result};

use super::{address::Address, table::Record};
use crate::fenced::alarm::Hint;

impl Address {
    /// Returns the value of the cell if it is due. Otherwise no put needs `hint` afterwards, and it
    /// is deleted.
    ///
    /// It runs in the queue of the cell, so no put of this ownership is in flight.
    pub(super) async fn review(&self, record: &Record, hint: Hint, is_last: bool) -> Result<Option<Bytes>> {
        let (alarm, limit) = (self.alarm.as_ref().expect("a hint has an alarm"), &self.store.cells.limit);
        if alarm.due(record.json.as_ref(), None)?.is_some_and(|due| due <= alarm.now()) {
            return self.check_ownership().map(|()| record.json.clone());
        }
        let without_hint = Record { hint: record.hint.filter(|own| *own != hint), ..record.clone() };
        if record.base.is_none() {
            // A seal would leave a key. But without one, a first put can still arrive.
            if !is_last {
                alarm.add_hint(limit, &self.key, alarm.horizon(), true).await?;
            }
        } else if record.hint == Some(hint) {
            let hint = self.cover(None, &self.draft(record)).await?;
            self.keep(Record { hint, ..without_hint });
        } else {
            // The writer of the hint has read an earlier version, so this put stops its put.
            self.put(&without_hint, self.draft(record)).await?;
        }
        alarm.delete_hint(limit, hint).await.map(|()| None)
    }
}
