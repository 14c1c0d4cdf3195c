//! The command `ls`.

use std::io::{self, IsTerminal};

use clap::Args;
use futures_util::{StreamExt, TryStreamExt};
use indicatif::HumanBytes;
use leasehold::{Entry, ListItem, Metadata, OmittedNames};

use super::{metadata_json, modified, unfenced};
use crate::{exit::CliError, output, store};

#[derive(Args, Debug)]
#[command(after_help = "\
Keys in which Leasehold stores its own state, such as _locks/ and _cluster/ in any namespace, are \
listed only with --all or if PREFIX names them.

On a terminal, --long prints a header and rounded sizes. Otherwise each line has the same four \
columns: version, size in bytes, time and key.

Examples:
  leasehold ls users/
  leasehold ls --delimiter / photos/
  leasehold ls --limit 100 --start-after users/42")]
pub(crate) struct LsArgs {
    /// List only the keys that start with this text [default: all keys]
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// List only the keys after this one, which does not have to exist
    #[arg(long, value_name = "KEY")]
    start_after: Option<String>,
    /// The maximum number of keys to list [default: unlimited]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// List one level: print the keys that contain this character after PREFIX as one folder. A
    /// bucket may also list empty folders
    #[arg(long, value_name = "CHARACTER")]
    delimiter: Option<char>,
    /// Also list the keys in which Leasehold stores its own state
    #[arg(short, long)]
    all: bool,
    /// Read each value, skip deleted fenced values and cells, and print sizes without their header
    #[arg(long)]
    unfenced: bool,
    /// Also print the version, the size and the time of the last change
    #[arg(short, long)]
    long: bool,
    /// Print one line of JSON for each key
    #[arg(long)]
    json: bool,
}

impl LsArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let store = store::open_existing(url).await?;
        let omitted = OmittedNames::default();
        let mut list = store.list(&self.prefix).count_omitted(&omitted);
        if let Some(key) = &self.start_after {
            list = list.start_after(key);
        }
        if self.long || self.json {
            list = list.with_sizes();
        }
        if self.all {
            list = list.all();
        }
        let entries = match self.delimiter {
            Some(delimiter) => list.delimiter(delimiter).allow_empty_prefixes().stream(),
            None => list.stream().map_ok(ListItem::Entry).boxed(),
        };
        let entries = if self.unfenced { unfenced::without_deleted(&store, entries) } else { entries };
        let mut entries = entries.take(self.limit.unwrap_or(usize::MAX));
        let is_for_people = io::stdout().is_terminal();
        let mut needs_header = self.long && !self.json && is_for_people;
        while let Some(item) = entries.next().await {
            let item = item?;
            if std::mem::take(&mut needs_header) {
                output::print_line(&columns("VERSION", "SIZE", "MODIFIED", "KEY"))?;
            }
            let has_reader = match &item {
                ListItem::Entry(it) if self.json => {
                    output::print_json(&metadata_json(&it.key, &it.metadata))?
                }
                ListItem::Entry(entry) if self.long => output::print_line(&long_line(entry, is_for_people))?,
                _ if self.json => output::print_json(&serde_json::json!({"prefix": item.name()}))?,
                _ if self.long => output::print_line(&columns("-", "-", "-", item.name()))?,
                _ => output::print_line(item.name())?,
            };
            if !has_reader {
                break;
            }
        }
        if omitted.count() > 0 {
            output::print_note(&format!(
                "skipped {} without a valid key",
                output::count(omitted.count(), "file, directory or object", "files, directories or objects")
            ));
        }
        Ok(())
    }
}

fn long_line(Entry { key, metadata, .. }: &Entry, is_for_people: bool) -> String {
    let Metadata { version, size, .. } = metadata;
    let size = if is_for_people { HumanBytes(*size).to_string() } else { size.to_string() };
    columns(version.as_str(), &size, modified(metadata).as_deref().unwrap_or("-"), key)
}

fn columns(version: &str, size: &str, modified: &str, key: &str) -> String {
    format!("{version:<24} {size:>12} {modified:<20} {key}")
}

#[cfg(test)]
mod tests {
    use leasehold::{Key, Version};

    use super::*;

    #[test]
    fn long_line_has_rounded_size_only_for_people() {
        let entry = Entry::new(Key::new("a b").unwrap(), Metadata::new(Version::new("v1"), 3 << 20));
        assert!(long_line(&entry, true).contains(" 3.00 MiB "));
        let cells: Vec<String> = long_line(&entry, false).split_whitespace().map(str::to_owned).collect();
        assert_eq!(cells, ["v1", "3145728", "-", "a", "b"]);
    }
}
