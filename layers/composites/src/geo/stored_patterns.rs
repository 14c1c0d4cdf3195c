//! The multi-primary patterns in the settings that the regions store.

use std::collections::BTreeSet;

use leasehold_core::{Json, Result};

/// The command that changes the patterns. The records name it until it has ended.
pub(super) const COMMAND: &str = "leasehold geo set-patterns";

/// The text before the patterns.
///
/// Programs that do not know these patterns have other settings, so they refuse the regions.
const SEPARATOR: &str = ", and write-anywhere = ";

/// Joins the settings of the primaries, and the multi-primary patterns.
pub(super) fn join_settings(primaries: String, patterns: &BTreeSet<String>) -> Result<String> {
    Ok(match patterns.is_empty() {
        true => primaries,
        false => primaries + SEPARATOR + &String::from_utf8_lossy(&Json(patterns).to_bytes()?),
    })
}

/// Splits stored settings into those of the primaries, and the multi-primary patterns.
pub(super) fn split_settings(settings: &str) -> (&str, BTreeSet<String>) {
    let split = settings.split_once(SEPARATOR);
    let parsed = split
        .and_then(|(primaries, patterns)| Some((primaries, Json::from_bytes(patterns.as_bytes()).ok()?)));
    parsed.unwrap_or((settings, BTreeSet::new()))
}
