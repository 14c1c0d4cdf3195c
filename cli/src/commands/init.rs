//! The command `init`: creates a store.

use std::env;

use clap::Args;
use futures_util::StreamExt;
use leasehold::{ErrorKind, OmittedNames, Stack, Store, store_url::StoreUrl};
use leasehold_operations::stores::{
    open::{create_store, find_missing_stores, probe, shared_stack},
    paths::is_store,
};
use leasehold_stack::record_layers;
use serde_json::json;

use crate::{exit::CliError, operation::context, output};

#[derive(Args, Debug)]
#[command(after_help = "\
Creates a directory, whose parent must exist, a database, a table or a bucket on S3. With a stack \
file, it records the layers compress, encrypt and verify in the store. It changes nothing else in a \
store that exists already.

Commands that read, write or coordinate never create a store. With a mistyped path or a missing \
mount, they fail instead of working on an empty one. But each prefix of an existing bucket is a \
store already, so a mistyped one has its own locks.

Examples:
  leasehold init ./data
  leasehold init 's3://my-bucket?region=eu-central-1'")]
pub(crate) struct InitArgs {
    /// The store to create, instead of --store
    #[arg(value_name = "URL")]
    pub(crate) url: Option<String>,
    /// Replace the layers and keys that the store has recorded with those of this stack file
    ///
    /// It reads the start of each value. If all have passed encrypt or verify, that layer is
    /// required from then on.
    #[arg(long)]
    force: bool,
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
    let stack = shared_stack(&url)?;
    if arguments.force && !Stack::is_stack_file(&url) {
        return Err(CliError::usage(
            "--force records the layers of a stack file; give the one of the programs",
        ));
    }
    let is_extended = stack.directories().into_iter().any(is_store);
    let (store, created) = match probe(stack.open().await).await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => (create(&stack).await?, true),
        result => (result?, false),
    };
    if Stack::is_stack_file(&url) && (arguments.force || !created && !stack.is_read_only()) {
        record_layers(&stack.open().await?, arguments.force).await?;
    }
    if created {
        // The first page shows the subdirectories of a directory that had files before.
        let omitted = OmittedNames::default();
        store.list("").all().count_omitted(&omitted).stream().next().await.transpose()?;
        if omitted.count() > 0 {
            output::print_note(&format!(
                "{} subdirectories or files did not become values; add their content with: leasehold put",
                omitted.count()
            ));
        }
    }
    for role in Box::pin(find_missing_stores(&stack)).await {
        output::print_warning(&format!(
            "an underlying store ({role}) is missing, and was not created; check its URL, and that its file \
             system is mounted, with `leasehold check`"
        ));
    }
    if arguments.json {
        output::print_json(&json!({"store": store.to_string(), "created": created}))?;
    } else if created {
        let what = if is_extended { "the missing parts of" } else { "a new store in" };
        output::print_line(&format!("created {what} {store}"))?;
    } else {
        let recorded = if arguments.force { ", and has recorded the layers of this stack file" } else { "" };
        output::print_line(&format!("{store} is a store already{recorded}"))?;
        if stack.directories().is_empty() && store.list("").all().stream().next().await.is_none() {
            output::print_note("it has no keys, like each new or mistyped prefix of a bucket");
        }
    }
    Ok(0)
}

async fn create(stack: &Stack) -> Result<Store, CliError> {
    if let [url] = *stack.stores()
        && let Some(command) = command_of_vendor(url)
    {
        return Err(CliError::usage(format!("the bucket does not exist; create it with: {command}")));
    }
    Ok(create_store(context(), stack).await?)
}

/// Returns the command that creates the bucket of `url`, or `None` if Leasehold can create it.
fn command_of_vendor(url: &str) -> Option<String> {
    let url = StoreUrl(url);
    let mut names = url.address().trim_start_matches('/').split('/');
    let parameter = |name: &str| url.parameters().find(|(key, _)| *key == name).map(|(_, value)| value);
    let option = |flag: &str, value: Option<&str>| {
        let quoted = value.and_then(|value| shlex::try_quote(value).ok());
        quoted.map_or_else(String::new, |value| format!(" {flag} {value}"))
    };
    Some(match url.scheme()? {
        "r2" => {
            let jurisdiction = option("--jurisdiction", parameter("jurisdiction"));
            format!("npx wrangler r2 bucket create {}{jurisdiction}", names.nth(1)?)
        }
        "gs" => format!("gcloud storage buckets create gs://{}", names.next()?),
        "az" => {
            let default_account = env::var("AZURE_STORAGE_ACCOUNT_NAME").ok();
            // The Azure CLI reads the key from a variable with another name.
            let credentials = match env::var_os("AZURE_STORAGE_ACCOUNT_KEY") {
                Some(_) => "--account-key \"$AZURE_STORAGE_ACCOUNT_KEY\"",
                None => "--auth-mode login",
            };
            format!(
                "az storage container create{}{}{} {credentials}",
                option("--name", names.next()),
                option("--account-name", parameter("account").or(default_account.as_deref())),
                option("--blob-endpoint", parameter("endpoint")),
            )
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_of_vendor_names_the_bucket() {
        for (url, start) in [
            (
                "r2://acme/photos/2026?jurisdiction=eu",
                "npx wrangler r2 bucket create photos --jurisdiction eu",
            ),
            ("gs://photos/2026", "gcloud storage buckets create gs://photos"),
            (
                "az://photos/2026?account=acme",
                "az storage container create --name photos --account-name acme --",
            ),
        ] {
            let command = command_of_vendor(url).unwrap();
            assert!(command.starts_with(start), "{command}");
        }
        assert_eq!(command_of_vendor("s3://photos"), None);
    }
}
