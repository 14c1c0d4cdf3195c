//! The command `geo conflicts`: lists concurrent values, prints them, and keeps one of them.

use clap::{ArgGroup, Args};
use futures_util::stream::StreamExt;
use leasehold::{
    Key, Stack,
    layers::{
        geo::{GeoConflict, GeoValue},
        mirror::MirrorStore,
    },
    safety::MissingKey,
};
use leasehold_operations::stores::roles::refuse_read_only;
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    operation::context,
    output,
    store::StackArg,
};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("action"), after_help = "\
Each line has the id of a value, its state, region, time and size, and its key. Reads return the \
value that is `current`; a sibling has the state `loser`. The list shows what this region has \
received, so run `leasehold mirror run` first after an outage. Keys and values are shown as they \
are below the layers of the stack file.

An id changes with each write of its key. The exit code is 1 if no value has the id any more.

Examples:
  leasehold geo conflicts stack.toml --prefix carts/
  leasehold geo conflicts stack.toml --key carts/ada --print 4f0c2a9be1d37a55
  leasehold geo conflicts stack.toml --key carts/ada --keep 4f0c2a9be1d37a55
  leasehold geo conflicts stack.toml --prefix sessions/ --keep-current --dry-run")]
pub(super) struct ConflictsArgs {
    #[command(flatten)]
    file: StackArg,
    /// Use only this key
    #[arg(long, conflicts_with = "prefix")]
    key: Option<String>,
    /// Use only the keys that start with this
    #[arg(long)]
    prefix: Option<String>,
    /// Write the value with this id to stdout
    #[arg(long, value_name = "ID", group = "action", requires = "key", conflicts_with_all = ["json", "prefix"])]
    print: Option<String>,
    /// Make the value with this id the only one of the key
    #[arg(long, value_name = "ID", group = "action", requires = "key", conflicts_with = "prefix")]
    keep: Option<String>,
    /// Delete all siblings of the listed keys permanently
    #[arg(long, group = "action")]
    keep_current: bool,
    /// Print what would be kept and deleted, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON for each value
    #[arg(long)]
    json: bool,
}

impl ConflictsArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let url = self.file.or(url)?;
        let stack = Stack::from_url(&url)?;
        if self.keep.is_some() || self.keep_current {
            refuse_read_only(context(), &stack)?;
        }
        let opened = context().register_complete(stack.open_existing().await?)?;
        // Inside of another combined store, the keys and values are those of that store.
        let layers = (opened.levels[0].name == "geo").then_some(&stack);
        let stores: Vec<_> = opened.mirrors.iter().filter(|store| store.writes_anywhere()).collect();
        if stores.is_empty() {
            return Err(CliError::usage(
                "the store has no multi-primary keys (setting `write-anywhere`); see leasehold geo --help",
            ));
        }
        let key = self.key.as_ref().map(Key::from_stored).transpose()?;
        let prefix = self.key.as_deref().or(self.prefix.as_deref()).unwrap_or_default();
        let (mut code, mut is_found) = (0, false);
        for store in stores {
            let mut conflicts = store.conflicts(prefix);
            while let Some(conflict) = conflicts.next().await {
                let result = match conflict {
                    Ok(conflict) if key.as_ref().is_some_and(|key| *key != conflict.key) => break,
                    Ok(conflict) => {
                        is_found = true;
                        Box::pin(self.handle(store, layers, &conflict)).await
                    }
                    Err(error) => Err(CliError::new(EXIT_FAILED, error.to_string())),
                };
                match result {
                    Ok(true) => {}
                    Ok(false) => return Ok(code),
                    // One key must not hide the conflicts of the others.
                    Err(error) => {
                        output::print_error(&error.message);
                        code = code.max(error.code);
                    }
                }
            }
        }
        match self.print.as_ref().or(self.keep.as_ref()) {
            Some(id) if !is_found && code == 0 => Err(unknown(id)),
            None if self.keep_current && !is_found && code == 0 => {
                output::print_note("no such key has a conflict in this region, so nothing was changed");
                Ok(0)
            }
            _ => Ok(code),
        }
    }

    /// Prints or resolves one conflict. Returns `false` if the command has nothing more to do.
    async fn handle(
        &self,
        store: &MirrorStore,
        layers: Option<&Stack>,
        conflict: &GeoConflict,
    ) -> Result<bool, CliError> {
        let find = |id: &String| conflict.values().find(|value| value.id == *id).ok_or_else(|| unknown(id));
        if let Some(id) = &self.print {
            let deleted = || CliError::new(EXIT_NEGATIVE, "this write is a delete, so it has no content");
            let mut content = find(id)?.content.clone().ok_or_else(deleted)?;
            if let Some(stack) = layers {
                content = stack.decode(&conflict.key, content.into()).await?.bytes().await?;
            }
            return output::print_bytes(&content);
        }
        let kept =
            self.keep.as_ref().map(find).transpose()?.or(self.keep_current.then_some(&conflict.current));
        if let Some((stack, content)) = layers.zip(kept.and_then(|kept| kept.content.clone()))
            && let Err(error) = stack.decode(&conflict.key, content.into()).await
            && MissingKey::of(&error).is_some()
        {
            // The only readable value would be discarded.
            return Err(error.into());
        }
        if let Some(kept) = kept.filter(|_| !self.dry_run) {
            store.resolve(&conflict.key, &kept.id).await?;
        }
        let mut has_reader = true;
        for value in conflict.values() {
            let state = match kept {
                Some(kept) if kept.id == value.id => "keep",
                Some(_) => "discard",
                None if value.id == conflict.current.id => "current",
                None if value.is_recovered => "recovered",
                None => "loser",
            };
            has_reader &= self.print_value(&conflict.key, value, state)?;
        }
        // The exit code 0 must not hide that some conflicts were not resolved.
        Ok(has_reader || kept.is_some())
    }

    fn print_value(&self, key: &Key, value: &GeoValue, state: &str) -> Result<bool, CliError> {
        let GeoValue { id, region, content, .. } = value;
        let (size, written) = (content.as_ref().map(|content| content.len()), output::rfc3339(value.written));
        if self.json {
            return output::print_json(&json!({
                "key": key.as_str(),
                "id": id,
                "state": state,
                "region": region,
                "written": written,
                "size": size,
            }));
        }
        let size = size.map_or_else(|| "deleted".to_owned(), |size| size.to_string());
        output::print_line(&format!("{id}  {state:9}  {region:8}  {written}  {size:>7}  {key}"))
    }
}

fn unknown(id: &str) -> CliError {
    let message =
        format!("no value of the key has the id {id:?}, or the key has changed; list its conflict again");
    CliError::new(EXIT_NEGATIVE, message)
}
