//! Skips the ids that a lost home may have allocated without copying its record.

use std::collections::BTreeSet;

use futures_util::stream::TryStreamExt;
use leasehold::{ErrorKind, Result, Store, coordination::SequenceRecord};

use crate::{exit::CliError, output};

/// Raises the sequences and counters of `store` by `margin`, and prints the result.
///
/// A failure is only a warning, because all values are restored.
pub(super) async fn skip_ids(store: Result<Store>, margin: u64) -> Result<(), CliError> {
    match async { raise(&store?, margin).await }.await {
        Ok(0) => {}
        Ok(raised) => {
            let raised = output::count(raised, "sequence or counter", "sequences and counters");
            output::print_line(&format!("raised {raised} by {margin} (--skip-ids)"))?;
        }
        Err(error) => {
            let reason = match error.kind() {
                // Its advice is to move the record away, but the record is probably intact.
                ErrorKind::Corrupt => {
                    "their records cannot be read without the layers of the stack".to_owned()
                }
                _ => error.to_string(),
            };
            output::print_error(&format!(
                "warning: ids may be allocated twice ({reason}); before you start programs, skip some in each \
                 sequence with leasehold ids allocate NAME {margin}"
            ));
        }
    }
    Ok(())
}

/// Returns the number of records that were raised.
pub(crate) async fn raise(store: &Store, margin: u64) -> Result<u64> {
    let (mut entries, mut namespaces, mut raised) = (store.list("").stream(), BTreeSet::new(), 0);
    while let Some(entry) = entries.try_next().await? {
        let Some(record) = SequenceRecord::at(&entry.key) else { continue };
        namespaces.extend(SequenceRecord::namespace_of(&entry.key).map(str::to_owned));
        if !record.is_unknown() {
            record.raise(store, None, margin).await?;
            raised += 1;
        }
    }
    // Only a record that was read shows that `store` has the layers of the programs, such as
    // Encrypt.
    for namespace in namespaces {
        SequenceRecord::unknown_in(&namespace).raise(store, None, margin).await?;
    }
    store.flush().await.map(|()| raised)
}
