//! Finds the keys of an application whose last copy is in the trash of a replica.

use std::{collections::BTreeMap, time::Duration};

use futures_util::TryStreamExt;
use leasehold_composites::MirrorStore;
use leasehold_core::{Clock, Key, Result, SystemClock, safety::InternalFolder};

use super::report::CheckedPart;
use crate::text::{count, first_keys};

/// The time for which such a key is a warning, so that a daily check fails once.
const WARNING_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The number of values that one advice recovers.
const MAX_IDS: usize = 10;

/// Reports the keys that a sync has removed because the primary of `stack_file` lacks them.
pub(super) async fn check(part: &mut CheckedPart, mirror: &MirrorStore, stack_file: &str) -> Result<()> {
    let (mut trash, mut last_values) = (mirror.kept(), BTreeMap::new());
    while let Some(value) = trash.try_next().await? {
        if InternalFolder::of(&value.key).is_none() && !value.is_superseded() {
            let (removed, id) = last_values.entry(value.key).or_insert((value.removed, value.id.clone()));
            if value.removed >= *removed {
                (*removed, *id) = (value.removed, value.id);
            }
        }
    }
    let (mut recent, mut older) = (Vec::new(), Vec::new());
    for (key, (removed, id)) in last_values {
        // Other parts report a value that cannot be read.
        if matches!(mirror.store().head(&key).await, Ok(None)) {
            let age = SystemClock.wall().duration_since(removed).unwrap_or_default();
            if age < WARNING_PERIOD { &mut recent } else { &mut older }.push((key, id));
        }
    }
    if let Some((fact, advice)) = describe(&recent, stack_file) {
        part.warning(fact, advice);
    }
    if let Some((fact, advice)) = describe(&older, stack_file) {
        part.note(fact, advice);
    }
    Ok(())
}

/// Returns the fact and the advice for keys with their ids in the trash, or `None` without keys.
fn describe(values: &[(Key, String)], stack_file: &str) -> Option<(String, String)> {
    values.first()?;
    let (keys, number) = (Vec::from_iter(values.iter().map(|(key, _)| key.clone())), values.len() as u64);
    let fact = format!(
        "The primary lacks {} in the trash: {}",
        count(number, "key that is", "keys that are"),
        first_keys(&keys, number)
    );
    let file = shlex::try_quote(stack_file).unwrap_or("STACK".into());
    let ids: String = values.iter().take(MAX_IDS).map(|(_, id)| format!(" --id {id}")).collect();
    let others = if values.len() > MAX_IDS { "leasehold mirror kept lists all ids; " } else { "" };
    let advice = format!(
        "a deliberate delete during an outage of the replica looks the same; {others}to return lost values, run: \
         leasehold mirror recover {file}{ids}"
    );
    Some((fact, advice))
}
