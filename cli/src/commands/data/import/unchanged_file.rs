//! Reads a file as a value that fails if the file changes, so that no store receives a torn one.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{Body, Clock, Error, Result, SystemClock};

use crate::{exit::CliError, input::Input};

/// Longer than a tick of the clock of the kernel. Writes in one tick give a file the same time.
const TIME_RESOLUTION: Duration = Duration::from_millis(20);

/// A file in the state in which it was first seen.
#[derive(Clone)]
struct Seen {
    path: PathBuf,
    metadata: Metadata,
}

/// Returns the content of a file.
///
/// # Errors
/// The call and the body return `InvalidInput` if the file cannot be read, or has changed.
pub(super) async fn body(path: &Path) -> Result<Body> {
    let seen = Seen { path: path.to_owned(), metadata: fs::symlink_metadata(path).map_err(unreadable)? };
    let age = seen.metadata.modified().ok().and_then(|time| SystemClock.wall().duration_since(time).ok());
    if age.is_none_or(|age| age < TIME_RESOLUTION) {
        SystemClock.sleep(TIME_RESOLUTION).await;
    }
    let body =
        Input::File(path.to_owned()).body().await.map_err(|error| Error::invalid_input(error.message))?;
    if body.as_bytes().is_some() {
        return seen.check().map(|()| body);
    }
    let size = body.size();
    let chunks =
        stream::try_unfold((body.into_stream(), size, seen), |(mut chunks, left, seen)| async move {
            if left == Some(0) {
                return Ok::<_, Error>(None);
            }
            let chunk = chunks
                .try_next()
                .await
                .map_err(|error| Error::invalid_input(CliError::from(error).message))?;
            // A server can store the value when it has the last byte, so a later error would be too
            // late.
            seen.check()?;
            let left =
                left.map(|left| left.saturating_sub(chunk.as_ref().map_or(0, |chunk| chunk.len() as u64)));
            Ok(chunk.map(|chunk| (chunk, (chunks, left, seen))))
        });
    Ok(Body::from_stream(chunks.fuse().boxed(), size))
}

impl Seen {
    fn check(&self) -> Result<()> {
        // A program can restore the time of the last write, but not that of the last change.
        let state =
            |file: &Metadata| (file.ino(), file.len(), file.modified().ok(), file.ctime(), file.ctime_nsec());
        if state(&fs::symlink_metadata(&self.path).map_err(unreadable)?) == state(&self.metadata) {
            return Ok(());
        }
        Err(Error::invalid_input("the file changed while it was read; run the command again"))
    }
}

fn unreadable(error: io::Error) -> Error {
    Error::invalid_input(format!("the file cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use std::{fs::File, os::unix::fs::FileExt};

    use super::*;

    const SIZE: u64 = 2_000_000;

    #[tokio::test]
    async fn changed_file_fails_before_its_last_byte() {
        let changes: [fn(&File); 4] = [
            |file| file.write_all_at(b"1", SIZE - 1).unwrap(),
            |file| file.set_len(SIZE + 1).unwrap(),
            |file| file.set_len(1).unwrap(),
            |file| {
                let time = file.metadata().unwrap().modified().unwrap();
                file.write_all_at(b"1", SIZE - 1).unwrap();
                file.set_modified(time).unwrap();
            },
        ];
        for change in changes {
            let file = tempfile::NamedTempFile::new().unwrap();
            file.as_file().set_len(SIZE).unwrap();
            let mut chunks = body(file.path()).await.unwrap().into_stream();
            assert!((chunks.try_next().await.unwrap().unwrap().len() as u64) < SIZE);
            change(file.as_file());
            assert!(chunks.try_next().await.unwrap_err().message().contains("changed while it was read"));
        }
    }
}
