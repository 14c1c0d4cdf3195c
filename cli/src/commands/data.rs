//! The commands that read and write values.

mod atomic;
mod cas;
mod del;
mod export;
mod get;
mod import;
mod incr;
mod internal_keys;
mod ls;
mod output_file;
mod partial_file;
mod put;
mod stat;
mod transact;
mod transfer;
mod unfenced;
mod update;
mod watch;

use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Subcommand;
use leasehold::{Metadata, Object, Store, trim_counter};
use serde_json::{Value, json};

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output,
};

#[derive(Subcommand, Debug)]
#[cfg_attr(not(test), command(defer = true))]
pub(crate) enum DataCommand {
    /// Print a value
    Get(get::GetArgs),
    /// Store a value and print its version
    Put(put::PutArgs),
    /// Change a value with a command that reads the old one and prints the new one
    Update(update::UpdateArgs),
    /// Replace a value if it still equals the expected one (compare and swap)
    Cas(cas::CasArgs),
    /// Write and delete several keys together, if conditions hold
    Transact(transact::TransactArgs),
    /// Add to a counter and print the new value
    Incr(incr::IncrArgs),
    /// Delete keys
    Del(del::DelArgs),
    /// List keys in byte order
    Ls(ls::LsArgs),
    /// Print the version, size, time and attributes of a value
    Stat(stat::StatArgs),
    /// Print a value after each change, or run a command with it
    Watch(watch::WatchArgs),
    /// Copy the files of an ordinary directory into the store
    Import(import::ImportArgs),
    /// Copy the values of the store into an ordinary directory
    Export(export::ExportArgs),
}

pub(crate) async fn run(command: DataCommand, url: &str) -> Result<u8, CliError> {
    use DataCommand::{Cas, Del, Export, Get, Import, Incr, Ls, Put, Stat, Transact, Update, Watch};
    match command {
        Get(arguments) => arguments.run(url).await,
        Put(arguments) => arguments.run(url).await,
        Update(arguments) => Box::pin(arguments.run(url)).await,
        Cas(arguments) => arguments.run(url).await,
        Transact(arguments) => Box::pin(arguments.run(url)).await,
        Incr(arguments) => arguments.run(url).await,
        Del(arguments) => arguments.run(url).await,
        Ls(arguments) => arguments.run(url).await,
        Stat(arguments) => arguments.run(url).await,
        Import(arguments) => Box::pin(arguments.run(url)).await,
        Export(arguments) => Box::pin(arguments.run(url)).await,
        Watch(arguments) => Box::pin(arguments.run(url)).await,
    }
    .map(|()| 0)
}

fn not_found(store: &Store, key: &str) -> CliError {
    let message = format!("there is no key {key:?} in {store}; list the keys with: leasehold ls");
    CliError::new(EXIT_NEGATIVE, message)
}

fn modified(metadata: &Metadata) -> Option<String> {
    metadata.modified.map(output::rfc3339)
}

fn metadata_json(key: &str, metadata: &Metadata) -> Value {
    let mut json = json!({
        "key": key,
        "version": metadata.version.as_str(),
        "size": metadata.size,
        "modified": modified(metadata),
    });
    if !metadata.attributes.is_empty() {
        json["attributes"] = metadata.attributes.iter().collect();
    }
    json
}

/// Returns the metadata and the value.
async fn object_json(key: &str, object: Object) -> Result<Value, CliError> {
    let json = metadata_json(key, &object.metadata);
    Ok(with_value(json, &trim_counter(object.bytes().await?)))
}

/// Adds a value to `json`: as text if it is UTF-8, and otherwise in Base64.
fn with_value(mut json: Value, value: &[u8]) -> Value {
    match std::str::from_utf8(value) {
        Ok(text) => json["value"] = text.into(),
        Err(_) => json["value_base64"] = BASE64_STANDARD.encode(value).into(),
    }
    json
}
