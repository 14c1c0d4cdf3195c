//! The format of a store, described by the file `.leasehold/format`.

use std::{os::fd::AsFd, sync::Arc};

use leasehold_core::{Attributes, Environment, Error, ErrorKind, Result};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::{
    error::{from_errno, store_removed},
    internal_files::INTERNAL_DIR,
    locks,
    open_flags::OPEN_VALUE,
    path::PathEncoding,
    root::{Root, read_at, sync},
    staging::{StagedFile, StagingDir},
};

const FILE_NAME: &str = "format";
const FORMAT: u32 = 1;
/// The format of a directory during an upgrade. No release opens it.
const UPGRADING: u32 = 0;
const STRIPES: u32 = 64;

/// The content of the format file. It is written when the store is created or upgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    format: u32,
    /// The number of lock files for ordinary keys. There are as many for records.
    pub(crate) stripes: u32,
    pub(crate) path_encoding: PathEncoding,
    #[serde(skip)]
    pub(crate) generation: Generation,
}

/// The programs that can use a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Generation {
    #[default]
    Current,
    /// Only those of preview 1.
    Old,
    /// None, because it has old and current records.
    Upgrading,
}

/// The format file of preview 1, and of a directory during its upgrade.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OldLayout {
    format: u32,
    stripes: u32,
    names: PathEncoding,
}

impl Generation {
    /// Returns the error for a directory that is not current.
    pub(crate) fn needs_upgrade(self) -> Error {
        Error::invalid_input(match self {
            Self::Upgrading => {
                "the upgrade of the store is not finished; run `leasehold upgrade` on it again"
            }
            _ => {
                "the store has the format of Leasehold preview 1 and was not changed; stop the programs of \
                 that version, and run `leasehold upgrade` on it"
            }
        })
    }
}

impl Layout {
    /// Reads the layout of the store at `root`. Creates the store first if it does not exist and
    /// `create` is set.
    pub(crate) fn open(root: &Root, create: bool, environment: &Environment) -> Result<Self> {
        if let Some(layout) = read(root)? {
            // This test writes nothing, so it also works for a user that may only read.
            if layout.path_encoding == PathEncoding::Plain
                && root.stat_beneath(&INTERNAL_DIR.to_ascii_uppercase()).is_ok()
            {
                return Err(Error::invalid_input(
                    "the store was copied to a filesystem that ignores case, where keys such as \"Ada\" and \"ada\" \
                     share one file; save the original with `leasehold snapshot create`, and restore it into a new \
                     directory here",
                ));
            }
            return Ok(layout);
        }
        if !create {
            let message = "there is no store in this directory; check the path, or create one";
            return Err(Error::new(ErrorKind::StoreNotFound, message));
        }
        match create_store(root, environment) {
            Ok(()) => read(root)?.ok_or_else(store_removed),
            // Without write permission there are no writers, so no locks are needed. Existing files
            // can be read.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Self::new(PathEncoding::Plain)),
            Err(error) => Err(error),
        }
    }

    /// Replaces the format file durably with that of the next step of an upgrade.
    pub(crate) fn replace(self, root: &Root, next: Generation, environment: &Environment) -> Result<()> {
        let staging_dir = StagingDir::create(root, environment)?;
        let upgrading = OldLayout { format: UPGRADING, stripes: self.stripes, names: self.path_encoding };
        let mut staged = match next {
            Generation::Current => stage(&staging_dir, &self)?,
            _ => stage(&staging_dir, &upgrading)?,
        };
        let internal_dir = root.create_dir_all(INTERNAL_DIR)?;
        staged.persist(&internal_dir, FILE_NAME).and_then(|()| sync(&internal_dir)).map_err(from_errno)
    }

    fn new(path_encoding: PathEncoding) -> Self {
        Self { format: FORMAT, stripes: STRIPES, path_encoding, generation: Generation::Current }
    }
}

/// Reads the format file. Returns `None` if it does not exist.
fn read(root: &Root) -> Result<Option<Layout>> {
    let file = match root.open_beneath(&format!("{INTERNAL_DIR}/{FILE_NAME}"), OPEN_VALUE) {
        Ok(file) => file,
        Err(Errno::NOENT) => return Ok(None),
        Err(errno) => return Err(from_errno(errno)),
    };
    let text = read_at(file.as_fd(), 0, 4096).map_err(from_errno)?;
    let corrupt = |reason: &str| {
        Error::new(ErrorKind::Corrupt, format!("{INTERNAL_DIR}/{FILE_NAME} {reason}; nothing was changed"))
    };
    if let Ok(OldLayout { format: format @ (UPGRADING | FORMAT), stripes: stripes @ 1..=4096, names }) =
        serde_json::from_slice(&text)
    {
        let generation = if format == UPGRADING { Generation::Upgrading } else { Generation::Old };
        return Ok(Some(Layout { stripes, generation, ..Layout::new(names) }));
    }
    #[derive(Deserialize)]
    struct FormatNumber {
        format: u32,
    }
    match serde_json::from_slice::<FormatNumber>(&text) {
        Ok(FormatNumber { format }) if format != FORMAT => {
            return Err(corrupt(&format!(
                "has format {format}, and this program knows only format {FORMAT}: use the release that \
                 created the store"
            )));
        }
        _ => {}
    }
    match serde_json::from_slice::<Layout>(&text) {
        Ok(layout) if (1..=4096).contains(&layout.stripes) => Ok(Some(layout)),
        _ => Err(corrupt("is not the description of a store: restore it, or move it away")),
    }
}

/// Creates the store's internal files. If several processes do this at once, the first format file
/// wins.
fn create_store(root: &Root, environment: &Environment) -> Result<()> {
    let staging_dir = StagingDir::create(root, environment)?;
    let encoding = if staging_dir.folds_names()? { PathEncoding::Folded } else { PathEncoding::Plain };
    let layout = Layout::new(encoding);
    let mut staged = stage(&staging_dir, &layout)?;
    locks::create_lock_files(root, layout.stripes)?;
    let internal_dir = root.create_dir_all(INTERNAL_DIR)?;
    match staged.persist_noclobber(&internal_dir, FILE_NAME) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(errno) => return Err(from_errno(errno)),
    }
    sync(&internal_dir).and_then(|()| sync(root.fd())).map_err(from_errno)
}

/// Writes a format file durably, but does not give it its name.
fn stage(staging_dir: &Arc<StagingDir>, layout: &impl Serialize) -> Result<StagedFile> {
    let text = serde_json::to_vec(layout).map_err(|source| {
        Error::new(ErrorKind::Unexpected, "the format file cannot be serialized").with_source(source)
    })?;
    let mut staged = StagedFile::create(staging_dir, &Attributes::new())?;
    staged.write(&text)?;
    staged.sync()?;
    Ok(staged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_format_matches_the_sample() {
        for (encoding, sample) in [
            (PathEncoding::Plain, r#"{"format":1,"stripes":64,"path_encoding":"plain"}"#),
            (PathEncoding::Folded, r#"{"format":1,"stripes":64,"path_encoding":"folded"}"#),
        ] {
            assert_eq!(serde_json::to_string(&Layout::new(encoding)).unwrap(), sample);
            assert_eq!(serde_json::from_str::<Layout>(sample).unwrap(), Layout::new(encoding));
        }
    }
}
