//! The command `partitions kept`: the trash, with the values that a move has deleted without proof.

use clap::Args;
use futures_util::stream::TryStreamExt;
use leasehold::{Stack, layers::partitioned::PartitionedStore, safety::Trash};
use serde_json::json;

use super::PartitionsOptions;
use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output,
    table::escape_control,
};

#[derive(Args, Debug)]
#[command(after_help = "\
A move keeps a value in the trash for a week if its new store has another one. Usually a process \
has written the key during the move. If the new store was replaced by an old clone, the value in \
the trash is the newer one. Print it with --get, and put it again.")]
pub(super) struct TrashArgs {
    #[command(flatten)]
    pub(super) options: PartitionsOptions,
    /// Print the content of the value with this id
    #[arg(long, value_name = "ID", conflicts_with = "json")]
    get: Option<String>,
}

/// `layers` is the stack whose layers are directly above `partitioned`, if there is one.
pub(super) async fn run(
    partitioned: &PartitionedStore,
    layers: Option<&Stack>,
    arguments: &TrashArgs,
) -> Result<(), CliError> {
    for (index, store) in partitioned.stores().iter().enumerate() {
        let values = Trash::open(store, "partitions").await?;
        let mut list = values.list();
        while let Some(trashed) = list.try_next().await? {
            let (id, key, since) = (&trashed.id, trashed.key.as_str(), output::rfc3339(trashed.since));
            match &arguments.get {
                Some(wanted) if wanted == id => {
                    let Some(object) = values.get(&trashed).await? else { continue };
                    let body = match layers {
                        Some(stack) => stack.decode(&trashed.key, object.body).await?,
                        None => object.body,
                    };
                    let mut chunks = body.into_stream();
                    while let Some(chunk) = chunks.try_next().await? {
                        output::require_printed(output::print_bytes(&chunk))?;
                    }
                    return Ok(());
                }
                Some(_) => {}
                None if arguments.options.json => {
                    output::print_json(
                        &json!({ "id": id, "key": key, "removed": since, "store": index + 1 }),
                    )?;
                }
                None => _ = output::print_line(&format!("{id}  {since}  {}", escape_control(key)))?,
            }
        }
    }
    match &arguments.get {
        Some(id) => Err(CliError::new(EXIT_NEGATIVE, format!("no value in the trash has the id {id:?}"))),
        None => Ok(()),
    }
}
