//! Finds the keys of an application whose last copy is in the trash of a replica.

use std::collections::BTreeMap;

use futures_util::TryStreamExt;
use leasehold_composites::{KeptCopy, MirrorStore};
use leasehold_core::{Result, safety::InternalFolder};

use crate::text::{count, first_keys, shell_word};

/// The number of values that one advice recovers.
const MAX_IDS: usize = 10;

/// Returns the last value in the trash for each key that the primary lacks.
///
/// `is_superseded` selects the values that only a contest has kept, or else all others.
pub(crate) async fn find_lacking(mirror: &MirrorStore, is_superseded: bool) -> Result<Vec<KeptCopy>> {
    let (mut trash, mut last_values) = (mirror.kept(), BTreeMap::<_, KeptCopy>::new());
    while let Some(value) = trash.try_next().await? {
        let is_last = last_values.get(&value.key).is_none_or(|last| value.removed >= last.removed);
        if is_last && InternalFolder::of(&value.key).is_none() && value.is_superseded() == is_superseded {
            last_values.insert(value.key.clone(), value);
        }
    }
    let mut lacking = Vec::new();
    for (key, value) in last_values {
        // `check` reports a value that cannot be read.
        lacking.extend(matches!(mirror.store().head(&key).await, Ok(None)).then_some(value));
    }
    Ok(lacking)
}

/// Returns the fact, and the advice that returns `values`. Returns `None` if there are none.
pub(crate) fn describe_lacking(values: &[KeptCopy], stack_file: &str) -> Option<(String, String)> {
    values.first()?;
    let (keys, number) = (Vec::from_iter(values.iter().map(|value| value.key.clone())), values.len() as u64);
    let fact = format!(
        "lacks {} in the trash: {}",
        count(number, "key that is", "keys that are"),
        first_keys(&keys, number)
    );
    let ids: String = values.iter().take(MAX_IDS).map(|value| format!(" --id {}", value.id)).collect();
    let others = if values.len() > MAX_IDS { "leasehold mirror kept lists all ids; " } else { "" };
    let file = shell_word(stack_file);
    Some((fact, format!("{others}to return lost values, run: leasehold mirror recover {file}{ids}")))
}
