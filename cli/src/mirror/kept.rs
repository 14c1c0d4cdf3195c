//! The commands `mirror kept` and `mirror recover`: the trash of the replicas.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, btree_map::Entry},
    future::ready,
    time::Duration,
};

use clap::{ArgGroup, Args};
use futures_util::stream::TryStreamExt;
use leasehold::{
    Body, Clock, ErrorKind, Key, OpenStack, Stack, Store, SystemClock,
    layers::{KeptCopy, MirrorStore},
    log::backup::{LogKey, first_slot},
    safety::MissingKey,
};
use serde_json::json;

use super::StackArgs;
use crate::{
    duration,
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    log::{FoundLogs, cut_new_gaps, find_whole_logs},
    output,
};

#[derive(Args, Debug)]
pub(super) struct KeptArgs {
    #[command(flatten)]
    stack: StackArgs,
    /// Write the value with this id to stdout
    #[arg(long, value_name = "ID", conflicts_with = "json")]
    get: Option<String>,
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("values").required(true), after_help = "\
Each value is written to the primary. The value that it replaces goes to the trash in turn, so the \
command can be undone. Existing records of locks and clusters are not replaced, and the exit code \
is 4 then.

Examples:
  leasehold mirror recover stack.toml --since 2h --dry-run
  leasehold mirror recover stack.toml --id 001798000000-4f0c2a9be1d37a55")]
pub(super) struct RecoverArgs {
    #[command(flatten)]
    stack: StackArgs,
    /// Recover the value with this id in `leasehold mirror kept`; can be repeated
    #[arg(long = "id", value_name = "ID", group = "values")]
    ids: Vec<String>,
    /// Recover, for each key, the first value that was deleted or overwritten within this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, group = "values")]
    since: Option<Duration>,
    /// Print the values, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl KeptArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let (stack, opened) = self.stack.open_stack(url).await?;
        for mirror in &opened.mirrors {
            let mut values = mirror.kept();
            while let Some(value) = values.try_next().await? {
                if self.get.as_ref() == Some(&value.id) {
                    let content = stack.decode(&value.key, value.read().await?.0).await?;
                    return output::print_bytes(&content.bytes().await?).map(|_| 0);
                }
                if self.get.is_none() && !print(&value, self.stack.json)? {
                    return Ok(0);
                }
            }
        }
        self.get.map_or(Ok(0), |id| Err(unknown(&id)))
    }
}

impl RecoverArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let (stack, OpenStack { store, mirrors, .. }) = self.stack.open_stack(url).await?;
        let mut chosen = Vec::new();
        for mirror in &mirrors {
            chosen.extend(self.choose(mirror).await?.into_iter().map(|value| (mirror, value)));
        }
        let is_missing = |id: &&String| !chosen.iter().any(|(_, value)| value.id == **id);
        if let Some(id) = self.ids.iter().find(is_missing) {
            return Err(unknown(id));
        }
        let (mut recovered, mut skipped_slots, mut code) = (0, 0, 0);
        let count = chosen.len();
        chosen
            .retain(|(_, value)| self.since.is_none() || LogKey::generation_of_offset(&value.key).is_none());
        if chosen.len() < count {
            output::print_error(
                "warning: left out the offsets of groups, which could skip new messages; see `leasehold log move-group`",
            );
        }
        let mut logs = FoundLogs::default();
        for (_, value) in chosen.iter().filter(|_| !self.dry_run) {
            logs.add(value.key.strip_prefix(&stack.key_prefix()).unwrap_or_default());
        }
        let whole_logs = Box::pin(find_whole_logs(&store, &logs)).await;
        for (mirror, value) in &chosen {
            if Box::pin(is_compacted_slot(&stack, mirror.store(), value)).await? {
                skipped_slots += 1;
            } else if Box::pin(would_damage(&stack, mirror, value)).await? {
                code = EXIT_FAILED;
                output::print_error(&format!(
                    "{:?} was not replaced, because it is intact, and its value in the trash is damaged",
                    value.key
                ));
            } else if Box::pin(self.recover(mirror, value)).await? {
                recovered += 1;
                print(value, self.stack.json)?;
            } else if LogKey::parse(&value.key).is_some() {
                code = EXIT_FAILED;
                output::print_error(&format!(
                    "{:?} was not replaced, because its log has a later state; see `leasehold log show`",
                    value.key
                ));
            } else {
                code = EXIT_FAILED;
                output::print_error(&format!(
                    "{:?} was not replaced, because fencing tokens or ids could be issued twice; skip the ids that may \
                     have been used with leasehold ids allocate NAME COUNT",
                    value.key
                ));
            }
        }
        if !Box::pin(cut_new_gaps(&whole_logs)).await? {
            code = EXIT_FAILED;
        }
        if skipped_slots > 0 {
            // Each compaction puts slots into the trash, so only a chosen one is a failure.
            code = if self.since.is_some() { code } else { EXIT_FAILED };
            output::print_error(&format!(
                "warning: left out {} of logs that were compacted since; if a log lacks their messages, read them \
                 with leasehold mirror kept --get ID",
                output::count(skipped_slots, "slot", "slots")
            ));
        }
        let verb = if self.dry_run { "would recover" } else { "recovered" };
        output::print_note(&format!("{verb} {}", output::values(recovered)));
        Ok(code)
    }

    /// Works like [`MirrorStore::recover`], but writes nothing in a dry run.
    async fn recover(&self, mirror: &MirrorStore, value: &KeptCopy) -> Result<bool, CliError> {
        Ok(if self.dry_run { !value.is_refused().await? } else { mirror.recover(value).await? })
    }

    /// Returns the values in the trash of `mirror` that the arguments select.
    async fn choose(&self, mirror: &MirrorStore) -> Result<Vec<KeptCopy>, CliError> {
        let is_chosen = |value: &KeptCopy| match self.since {
            Some(since) => SystemClock.wall().duration_since(value.removed).unwrap_or_default() <= since,
            None => self.ids.contains(&value.id),
        };
        let values: Vec<_> = mirror.kept().try_filter(|value| ready(is_chosen(value))).try_collect().await?;
        Ok(if self.since.is_some() { first_of_each_key(values) } else { values })
    }
}

/// Returns `true` if the layers of `stack` reject `value`, and read the one that it would replace.
async fn would_damage(stack: &Stack, mirror: &MirrorStore, value: &KeptCopy) -> Result<bool, CliError> {
    let read = async |stored: Body| {
        stack.decode(&value.key, stored).await?.into_stream().try_for_each(|_| ready(Ok(()))).await
    };
    let is_rejection =
        |error: leasehold::Error| error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some();
    if !read(value.read().await?.0).await.is_err_and(is_rejection) {
        return Ok(false);
    }
    let Some(current) = mirror.store().get(&value.key).await? else { return Ok(false) };
    Ok(read(current.body).await.is_ok())
}

fn unknown(id: &str) -> CliError {
    CliError::new(
        EXIT_NEGATIVE,
        format!("no value in the trash has the id {id:?}; see leasehold mirror kept"),
    )
}

/// Takes the value of each key that each replica has removed first, and of these the newest.
fn first_of_each_key(mut values: Vec<KeptCopy>) -> Vec<KeptCopy> {
    values.sort_by_cached_key(|value| {
        (value.key.clone(), value.copy.clone(), value.removed, Reverse(value.written))
    });
    values.dedup_by(|later, first| (&later.key, &later.copy) == (&first.key, &first.copy));
    let mut newest = BTreeMap::<Key, KeptCopy>::new();
    for value in values {
        match newest.entry(value.key.clone()) {
            Entry::Occupied(mut other) if other.get().written < value.written => _ = other.insert(value),
            entry => _ = entry.or_insert(value),
        }
    }
    newest.into_values().collect()
}

/// Prints one value. Returns `false` if the reader of stdout has exited.
fn print(value: &KeptCopy, json: bool) -> Result<bool, CliError> {
    let KeptCopy { id, key, size, copy, .. } = value;
    let removed = output::rfc3339(value.removed);
    match json {
        true => output::print_json(&json!({
            "id": id,
            "key": key.as_str(),
            "size": size,
            "written": value.written.map(output::rfc3339),
            "removed": removed,
            "copy": copy,
        })),
        false => output::print_line(&format!("{id}  {removed}  {size:>10}  {key}")),
    }
}

/// Returns `true` if `kept` is a slot that a compaction has emptied, or whose place segments have.
///
/// `stored` is the store below the layers of `stack`.
async fn is_compacted_slot(stack: &Stack, stored: &Store, kept: &KeptCopy) -> leasehold::Result<bool> {
    let Some((partition, number)) = LogKey::parse(&kept.key).and(kept.key.rsplit_once("/slots/")) else {
        return Ok(false);
    };
    let root = Key::new(format!("{partition}/root"))?;
    let decode = async |key, body| stack.decode(key, body).await?.bytes().await;
    // A damaged root must not keep the last copy of a message in the trash.
    if let Some(object) = stored.get(&root).await?
        && let Ok(first) = decode(&root, object.body).await.and_then(|root| first_slot(&root))
        && number.parse().is_ok_and(|number: u64| number < first)
    {
        return Ok(true);
    }
    Ok(async { decode(&kept.key, kept.read().await?.0).await }.await.is_ok_and(|slot| slot.is_empty()))
}
