//! The command `transact`.

mod condition;

use std::collections::BTreeMap;

use clap::{Arg, ArgGroup, Args, CommandFactory};
use condition::{Condition, Expected};
use leasehold::{Bytes, Capability, Error, Key, Stack, Store, Transaction, Version};
use serde_json::json;

use super::{atomic, with_value};
use crate::{
    Cli,
    exit::{CliError, EXIT_NEGATIVE},
    input::Input,
    output::{self, require_printed},
    store,
};

/// The size of all values of a transaction, in bytes.
const MAX_BYTES: u64 = 4 << 20;

#[derive(Args, Debug)]
#[command(
    group(ArgGroup::new("actions").args(["get", "put", "delete"]).multiple(true).required(true)),
    after_help = "\
If all conditions hold, all writes are applied at one moment. Otherwise nothing is written, and the \
command exits with 1. Each option can be repeated, for up to 100 keys and 4 MiB. With the layer \
atomic, the keys of conditions and of --get receive a new version, too.

VALUE is TEXT, @FILE, or - for stdin, as in `leasehold put`. TEXT can start with a dash.

--get prints the values of one moment, before the writes. Each is followed by a newline, and a missing \
key gives an empty line. Use --json if values can be empty or have several lines.

A directory or a bucket needs a stack file with the layer atomic.

Examples:
  leasehold transact --if-absent mails/ada --put mails/ada 42 --put users/42 ada
  leasehold transact --if-equal todo/7 paint --delete todo/7 --put done/7 paint
  leasehold transact --get accounts/ada --get accounts/grace"
)]
pub(crate) struct TransactArgs {
    /// Require that the key does not exist
    #[arg(long, value_name = "KEY")]
    if_absent: Vec<String>,
    /// Require that the key exists
    #[arg(long, value_name = "KEY")]
    if_exists: Vec<String>,
    /// Require that the key has this value
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_hyphen_values = true)]
    if_equal: Vec<String>,
    /// Require that the value has this version
    #[arg(long, num_args = 2, value_names = ["KEY", "VERSION"])]
    if_match: Vec<String>,
    /// Print the value of a key
    #[arg(long, value_name = "KEY")]
    get: Vec<String>,
    /// Store a value
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_hyphen_values = true)]
    put: Vec<String>,
    /// Delete a key, if it exists
    #[arg(long, value_name = "KEY")]
    delete: Vec<String>,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

/// The new value of each key. `None` deletes it.
type Writes = BTreeMap<Key, Option<Bytes>>;

impl TransactArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        if let Some(option) = self.put.iter().chain(&self.if_equal).find(|argument| is_option(argument)) {
            return Err(CliError::usage(format!(
                "a KEY or a VALUE is missing before {option}; add it, or use @FILE if this text is the value"
            )));
        }
        let values = self.put.chunks(2).chain(self.if_equal.chunks(2));
        if values.filter(|pair| Input::from(&*pair[1]) == Input::Stdin).count() > 1 {
            return Err(CliError::usage("only one value can be stdin; use @FILE for the others"));
        }
        let reads = self.get.iter().map(Key::new).collect::<Result<Vec<_>, _>>()?;
        let (conditions, writes) = (self.conditions().await?, self.writes().await?);
        let stack = Stack::from_url(url)?;
        let store = open(url, &stack).await?;
        let result = store.transaction(|tx| apply(&stack, &store, tx, &conditions, &reads, &writes)).await;
        let failed = match result? {
            Ok(values) if writes.is_empty() => return self.print(&values).map(drop),
            // The commit is stored. The flush at the end of the command only tidies up.
            Ok(values) => return require_printed(self.print(&values)),
            Err(failed) => failed,
        };
        if self.json {
            let failed = json!({"key": failed.key.as_str(), "condition": failed.option()});
            output::print_json(&json!({"committed": false, "failed": failed}))?;
        }
        Err(CliError::new(EXIT_NEGATIVE, format!("{failed}, so nothing was written; read it again")))
    }

    /// Prints the result of a transaction whose conditions hold.
    fn print(&self, values: &[Option<Bytes>]) -> Result<bool, CliError> {
        if !self.json {
            let lines = values.iter().flat_map(|value| [value.as_deref().unwrap_or_default(), b"\n"]);
            return output::print_bytes(&lines.collect::<Vec<_>>().concat());
        }
        let mut json = json!({"committed": true});
        if !values.is_empty() {
            let entry = |(key, value): (&String, &Option<Bytes>)| match value {
                Some(value) => with_value(json!({"key": key}), value),
                None => json!({"key": key, "value": null}),
            };
            json["values"] = self.get.iter().zip(values).map(entry).collect();
        }
        output::print_json(&json)
    }

    async fn conditions(&self) -> Result<Vec<Condition>, CliError> {
        let mut expected = Vec::new();
        expected.extend(self.if_absent.iter().map(|key| (key, Expected::Absent)));
        expected.extend(self.if_exists.iter().map(|key| (key, Expected::Exists)));
        expected.extend(
            self.if_match.chunks(2).map(|pair| (&pair[0], Expected::Version(Version::new(&pair[1])))),
        );
        let mut remaining = MAX_BYTES;
        for pair in self.if_equal.chunks(2) {
            expected.push((&pair[0], Expected::Value(read(&pair[1], &mut remaining).await?)));
        }
        expected.into_iter().map(|(key, expected)| Ok(Condition { key: Key::new(key)?, expected })).collect()
    }

    async fn writes(&self) -> Result<Writes, CliError> {
        let puts = self.put.chunks(2).map(|pair| (&pair[0], Some(&pair[1])));
        let (mut writes, mut remaining) = (Writes::new(), MAX_BYTES);
        for (key, value) in puts.chain(self.delete.iter().map(|key| (key, None))) {
            let value = match value {
                Some(value) => Some(read(value, &mut remaining).await?),
                None => None,
            };
            if writes.insert(Key::new(key)?, value).is_some() {
                return Err(CliError::usage(format!(
                    "{key:?} is written twice; give it one --put or --delete"
                )));
            }
        }
        Ok(writes)
    }
}

/// Returns `true` if `argument` is an option of this command.
///
/// The parser takes it for a value. So `--put a --json` would store the text `--json`.
fn is_option(argument: &str) -> bool {
    let Some(name) = argument.strip_prefix('-') else { return false };
    let is_named = |option: &Arg| match name.strip_prefix('-') {
        Some(long) => option.get_long() == long.split('=').next(),
        None => option.get_short().is_some_and(|short| name.chars().eq([short])),
    };
    let mut cli = Cli::command();
    // This adds the global options and --help.
    cli.build();
    cli.find_subcommand("transact").is_some_and(|command| command.get_arguments().any(is_named))
}

/// Reads a value into memory, and subtracts its size from `remaining`.
async fn read(value: &str, remaining: &mut u64) -> Result<Bytes, CliError> {
    let bytes =
        Input::from(value).body().await?.collect(*remaining).await.map_err(|error| match error.kind() {
            leasehold::ErrorKind::InvalidInput => CliError::usage(format!(
                "the values of a transaction have at most {} MiB; nothing was written, use smaller values",
                MAX_BYTES >> 20
            )),
            _ => error.into(),
        })?;
    *remaining -= bytes.len() as u64;
    Ok(bytes)
}

/// Opens a store with transactions.
async fn open(url: &str, stack: &Stack) -> Result<Store, CliError> {
    let store = store::open_existing(url).await?;
    if store.capabilities().supports(Capability::AtomicBatch) || stack.has_atomic() {
        return Ok(store);
    }
    // Without these, the layer would not help.
    store.require(Capability::Linearizable)?;
    store.require(Capability::ConditionalPut)?;
    Err(atomic::missing_layer(&store, url).await)
}

/// Returns the values of `reads` and performs the writes, or returns the first condition that does
/// not hold.
async fn apply<'c>(
    stack: &Stack,
    store: &Store,
    tx: Transaction,
    conditions: &'c [Condition],
    reads: &[Key],
    writes: &Writes,
) -> Result<Result<Vec<Option<Bytes>>, &'c Condition>, Error> {
    let keys: Vec<_> = conditions.iter().map(|condition| &condition.key).chain(reads).collect();
    let mut values = tx.get_many(keys).await?;
    let read = values.split_off(conditions.len());
    for (key, value) in reads.iter().zip(&read) {
        stack.check_value(key, value.as_deref().unwrap_or_default())?;
    }
    for (condition, value) in conditions.iter().zip(values) {
        if !condition.holds(store, value).await? {
            return Ok(Err(condition));
        }
    }
    for (key, value) in writes {
        match value {
            Some(value) => tx.put(key, value.clone())?,
            None => tx.delete(key)?,
        }
    }
    Ok(Ok(read))
}
