//! Suggests the right command for a word that other tools use.

use clap::error::{ContextKind, ContextValue};

/// Each word, with the command that does its job.
const COMMANDS: [(&str, &str); 5] = [
    ("backup", "snapshot create"),
    ("restore", "snapshot restore"),
    ("rm", "del"),
    ("set", "put"),
    ("unlock", "locks break"),
];

/// Replaces the suggestion in `error`, which is only the command of `root` that looks alike.
pub(crate) fn suggest_command(error: &mut clap::Error, root: impl FnOnce() -> clap::Command) {
    if let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidSubcommand)
        && let Some((_, command)) = COMMANDS.iter().find(|(word, _)| word == unknown)
        // In `leasehold log rm`, the word does not mean `del`.
        && root().ignore_errors(true).try_get_matches().is_ok_and(|it| it.subcommand().is_none())
    {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String((*command).to_owned()));
    }
}
