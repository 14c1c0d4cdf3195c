//! Copies and renames objects. The values pass through this process.

use leasehold_core::{Capability, DeleteOptions, GetOptions, Precondition, Store, Version};
use object_store::{CopyMode, Error, RenameTargetMode, Result, path::Path};

use super::{
    error::{self, generic, not_found},
    location,
    put::put_value,
};

/// Copies an object, and returns the version that was copied.
pub(super) async fn copy(store: &Store, from: &Path, to: &Path, mode: CopyMode) -> Result<Version> {
    let convert_error = |error| error::convert(error, from);
    let key = location::key(from)?;
    if from == to {
        // A copy would only replace the value with itself while it is read.
        let metadata = store.adapter().head(&key).await.map_err(convert_error)?;
        let metadata = metadata.ok_or_else(|| not_found(from))?;
        return match mode {
            CopyMode::Overwrite => Ok(metadata.version),
            CopyMode::Create => {
                let source = "the source and the target of the copy are the same location".into();
                Err(Error::AlreadyExists { path: to.to_string(), source })
            }
        };
    }
    let result = store.adapter().get(&key, GetOptions::default()).await.map_err(convert_error)?;
    let object = result.found().ok_or_else(|| not_found(from))?;
    let precondition = match mode {
        CopyMode::Overwrite => Precondition::None,
        CopyMode::Create => Precondition::Absent,
    };
    let version = object.metadata.version;
    put_value(store, to, object.body, precondition, object.metadata.attributes).await?;
    Ok(version)
}

pub(super) async fn rename(store: &Store, from: &Path, to: &Path, mode: RenameTargetMode) -> Result<()> {
    let mode = match mode {
        RenameTargetMode::Overwrite => CopyMode::Overwrite,
        RenameTargetMode::Create => CopyMode::Create,
    };
    let copied_version = copy(store, from, to, mode).await?;
    if from == to {
        return Ok(());
    }
    let adapter = store.adapter();
    let options = if adapter.capabilities().supports(Capability::ConditionalDelete) {
        DeleteOptions::matching(copied_version)
    } else {
        DeleteOptions::default()
    };
    match adapter.delete(&location::key(from)?, options).await {
        Ok(()) => Ok(()),
        Err(error) if error.is_lost_race() => Err(generic(format!(
            "{from} changed while it was renamed, so it was not deleted; {to} has a copy of the old value"
        ))),
        Err(error) => Err(error::convert(error, from)),
    }
}
