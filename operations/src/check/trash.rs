//! Reports the keys of an application whose last copy is in the trash of a replica.

use std::time::Duration;

use leasehold_composites::{KeptCopy, MirrorStore};
use leasehold_core::{Clock, Result, SystemClock};

use super::report::CheckedPart;
use crate::mirror::lacking::{describe_lacking, find_lacking};

/// The time for which such a key is a warning, so that a daily check fails once.
const WARNING_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// Reports the keys that a sync has removed because the primary of `stack_file` lacks them.
pub(super) async fn check(part: &mut CheckedPart, mirror: &MirrorStore, stack_file: &str) -> Result<()> {
    let is_recent = |value: &KeptCopy| {
        SystemClock.wall().duration_since(value.removed).unwrap_or_default() < WARNING_PERIOD
    };
    let (recent, older): (Vec<_>, Vec<_>) =
        find_lacking(mirror, false).await?.into_iter().partition(is_recent);
    let describe = |values: &[KeptCopy]| {
        let (fact, command) = describe_lacking(values, stack_file)?;
        let advice = format!("a deliberate delete during an outage of the replica looks the same; {command}");
        Some((format!("The primary {fact}"), advice))
    };
    if let Some((fact, advice)) = describe(&recent) {
        part.warning(fact, advice);
    }
    if let Some((fact, advice)) = describe(&older) {
        part.note(fact, advice);
    }
    Ok(())
}
