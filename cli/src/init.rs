//! The command `init`: creates a store.

use clap::Args;
use futures_util::StreamExt;
use leasehold::{ErrorKind, OmittedNames, OpenStack, Stack, Store};
use serde_json::json;

use crate::{exit::CliError, output, store};

#[derive(Args, Debug)]
#[command(after_help = "\
Creates a directory, whose parent must exist, or a bucket on S3. If the store exists already, it is \
not changed, and init only checks that it can be read.

Commands that read or coordinate never create a store. With a mistyped path or a missing mount, \
they fail instead of working on an empty one.

Examples:
  leasehold init ./data
  leasehold init 's3://my-bucket?region=eu-central-1'")]
pub(crate) struct InitArgs {
    /// The store to create, instead of --store
    #[arg(value_name = "URL")]
    pub(crate) url: Option<String>,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
    /// Only print the SQL that creates the tables of a store in PostgreSQL
    #[cfg(feature = "postgres")]
    #[arg(long, conflicts_with = "json")]
    sql: bool,
}

pub(crate) async fn run(arguments: InitArgs, url: String) -> Result<u8, CliError> {
    #[cfg(feature = "postgres")]
    if arguments.sql {
        let schema = leasehold::postgres::Postgres::open(url).schema()?;
        return output::print_bytes(schema.as_bytes()).map(|_| 0);
    }
    let stack = store::shared(&url)?;
    let (store, created) = match read(stack.open_existing().await).await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => (create(&stack).await?, true),
        result => (result?, false),
    };
    if created {
        // The first page shows the subdirectories of a directory that had files before.
        let omitted = OmittedNames::default();
        store.list("").count_omitted(&omitted).stream().next().await.transpose()?;
        if omitted.count() > 0 {
            output::print_note(&format!(
                "{} subdirectories or files did not become values; add their content with: leasehold put",
                omitted.count()
            ));
        }
    }
    if arguments.json {
        output::print_json(&json!({"store": store.to_string(), "created": created}))?;
    } else if created {
        output::print_line(&format!("created a new store in {store}"))?;
    } else {
        output::print_line(&format!("{store} is a store already"))?;
    }
    Ok(0)
}

/// Reads the first page of a list, because opening a bucket sends no request.
async fn read(opened: leasehold::Result<OpenStack>) -> leasehold::Result<Store> {
    let store = opened?.store;
    store.list("").stream().next().await.transpose()?;
    Ok(store)
}

async fn create(stack: &Stack) -> Result<Store, CliError> {
    // Leasehold creates buckets only on S3.
    let stores = stack.stores();
    let scheme = stores.first().filter(|_| stores.len() == 1).and_then(|url| url.split(':').next());
    let command = match scheme {
        Some("r2") => "npx wrangler r2 bucket create NAME",
        Some("gs") => "gcloud storage buckets create gs://NAME",
        Some("az") => "az storage container create --name NAME",
        _ => return store::create(stack).await,
    };
    Err(CliError::usage(format!("the bucket does not exist; create it with: {command}")))
}
