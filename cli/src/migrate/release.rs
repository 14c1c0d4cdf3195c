//! `migrate --release`: lets programs write to the old store again.

use leasehold::{
    Stack,
    layers::{Migration, Release},
};
use serde_json::json;

use super::MigrateArgs;
use crate::{
    exit::CliError,
    output,
    store::{is_replaced, open_existing},
};

pub(super) async fn run(arguments: &MigrateArgs) -> Result<u8, CliError> {
    let old = open_existing(&arguments.old).await?;
    let release = match &arguments.new {
        Some(new) => Migration::new(old.clone(), open_existing(new).await?).plan_release().await?,
        None => Release::plan(&old, arguments.new_store_lost).await?,
    };
    if release.is_none() && arguments.new.is_none() && is_replaced(&Stack::from_url(&arguments.old)?).await {
        return Err(CliError::usage(
            "the store was migrated below the layers of this stack file, so nothing was changed; name it as in that \
             migration, such as by its URL",
        ));
    }
    let (releases, cancels) = (release.is_some(), release.as_ref().is_some_and(Release::cancels));
    if let Some(release) = release.filter(|_| !arguments.dry_run) {
        release.apply().await?;
        // Programs may have allocated ids in the new store.
        if !cancels || arguments.new_store_lost {
            Box::pin(arguments.skip_ids.raise_in(&Stack::from_url(&arguments.old)?)).await?;
            output::print_note(
                "if a namespace got its first ids in the new store, run `leasehold adopt --accept-older` with its stack file",
            );
        }
    }
    if cancels {
        output::print_error(match arguments.new {
            Some(_) => {
                "warning: if the new store is an older clone, the old store lacks the writes since it was copied; \
                 keep the current one"
            }
            None => {
                "warning: the old store lacks all writes and deletes through the migration; if the new store \
                 returns, read them by its own URL"
            }
        });
    }
    if arguments.json {
        output::print_json(
            &json!({ "released": releases, "cancelled": cancels, "dry_run": arguments.dry_run }),
        )?;
        return Ok(0);
    }
    let line = match (releases, cancels, arguments.dry_run) {
        (false, ..) => format!("{old} is not the old store of a migration; nothing was changed"),
        (true, false, false) => {
            format!("released {old}; it lacks all writes since the start of the migration")
        }
        (true, false, true) => {
            format!("would release {old}; it lacks all writes since the start of the migration")
        }
        (true, true, false) => format!("cancelled the migration and released {old}; no value was deleted"),
        (true, true, true) => {
            format!("would cancel the migration and release {old}; no value would be deleted")
        }
    };
    output::print_line(&line)?;
    Ok(0)
}
