//! Writes a value to a file that other programs see either unchanged or complete.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use futures_util::StreamExt;
use leasehold::Object;

use super::partial_file;
use crate::{exit::CliError, progress::Progress};

/// Writes the value to a temporary file beside `path`, and then renames it to `path`.
///
/// An existing file keeps its permissions, and its owner and group if this user may set them. The
/// target of a symbolic link is replaced, and not the link. A device or a named pipe receives the
/// value directly.
pub(super) async fn write(path: &Path, object: Object) -> Result<(), CliError> {
    let failed = |error: io::Error| CliError::system(format!("{path:?} cannot be written"), error);
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let existing = fs::metadata(&target).ok();
    if existing.as_ref().is_some_and(|metadata| !metadata.is_file()) {
        let mut device = File::options().write(true).open(&target).map_err(failed)?;
        return copy(object, &mut device, failed).await;
    }
    let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty());
    let mut file =
        partial_file::create(directory.unwrap_or(Path::new(".")), existing.as_ref()).map_err(failed)?;
    copy(object, &mut file, failed).await?;
    file.as_file().sync_all().map_err(failed)?;
    file.persist(&target).map_err(|error| failed(error.error))?;
    Ok(())
}

async fn copy(
    object: Object,
    file: &mut impl Write,
    failed: impl Fn(io::Error) -> CliError,
) -> Result<(), CliError> {
    let mut progress = Progress::new(Some(object.metadata.size));
    let mut chunks = object.body.into_stream();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        file.write_all(&chunk).map_err(&failed)?;
        progress.add(chunk.len());
    }
    Ok(())
}
