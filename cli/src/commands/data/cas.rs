//! The command `cas`.

use clap::Args;
use leasehold::{Bytes, Key, Store};
use serde_json::json;

use super::internal_keys::ForceArg;
use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    input::Input,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(
    override_usage = "\
leasehold cas [OPTIONS] <KEY> <OLD> <NEW>
       leasehold cas [OPTIONS] <KEY> --absent <NEW>
       leasehold cas [OPTIONS] <KEY> <OLD> --delete",
    after_help = "\
OLD and NEW are TEXT, @FILE, or - for stdin, as in `leasehold put`.

Exits with 1 if the stored value differs from OLD.

Examples:
  leasehold cas status idle running
  leasehold cas status --absent idle"
)]
pub(crate) struct CasArgs {
    /// The key, such as users/42
    key: String,
    /// The expected value and the new value
    #[arg(value_name = "VALUE", num_args = 1..=2, allow_negative_numbers = true)]
    values: Vec<String>,
    /// Expect that the key does not exist, instead of OLD
    #[arg(long, conflicts_with = "delete")]
    absent: bool,
    /// Delete the key, instead of storing NEW
    #[arg(long)]
    delete: bool,
    #[command(flatten)]
    force: ForceArg,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl CasArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let key = self.force.parse(&self.key)?;
        let values: Vec<Input> = self.values.iter().map(|value| value.as_str().into()).collect();
        let (old, new) = match (values.as_slice(), self.absent, self.delete) {
            ([Input::Stdin, Input::Stdin], ..) => {
                return Err(CliError::usage("only one of OLD and NEW can be stdin; use @FILE for the other"));
            }
            ([old, new], false, false) => (Some(old.clone()), Some(new.clone())),
            ([new], true, false) => (None, Some(new.clone())),
            ([old], false, true) => (Some(old.clone()), None),
            (_, false, false) => {
                return Err(CliError::usage(
                    "cas needs OLD and NEW; use --absent instead of OLD, or --delete instead of NEW",
                ));
            }
            _ => return Err(CliError::usage("cas needs one value with --absent or --delete; give one")),
        };
        let (old, new) = (read(old).await?, read(new).await?);
        let store = store::open_existing(url).await?;
        let swapped = store.compare_and_swap(&key, old.clone(), new).await?;
        store.flush().await?;
        if self.json {
            let printed = output::print_json(&json!({"key": self.key, "swapped": swapped}));
            if swapped { require_printed(printed)? } else { printed.map(drop)? }
        }
        if swapped {
            return Ok(());
        }
        let message = match old {
            Some(old) if differs_in_newlines(&store, &key, &old).await => format!(
                "{key:?} differs from OLD only in newlines at the end, which the shell removes from $(...); \
                 change the value with: leasehold update"
            ),
            _ => format!("{key:?} does not have the expected value, so nothing was written; read it again"),
        };
        Err(CliError::new(EXIT_NEGATIVE, message))
    }
}

async fn read(input: Option<Input>) -> Result<Option<Bytes>, CliError> {
    match input {
        None => Ok(None),
        Some(input) => Ok(Some(input.bytes().await?)),
    }
}

/// Returns whether the stored value equals `old` except for newlines at the end.
async fn differs_in_newlines(store: &Store, key: &Key, old: &[u8]) -> bool {
    const MAX_NEWLINES: u64 = 64;
    let Ok(Some(object)) = store.get(key).latest().await else { return false };
    if object.metadata.size > old.len() as u64 + MAX_NEWLINES {
        return false;
    }
    let Ok(stored) = object.bytes().await else { return false };
    *stored != *old && without_newlines(&stored) == without_newlines(old)
}

fn without_newlines(value: &[u8]) -> &[u8] {
    let end = value.iter().rposition(|byte| *byte != b'\n').map_or(0, |last| last + 1);
    &value[..end]
}
