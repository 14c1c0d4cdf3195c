//! [`Sample`]: an unpacked archive of `tests/samples/`.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use leasehold::{Store, fs::Fs};
use leasehold_sqlite::Sqlite;
use tempfile::TempDir;

/// Much longer than any step takes, so a test that reaches it has found a fault.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The files of a sample, in a temporary directory.
pub(super) struct Sample(TempDir);

impl Sample {
    /// Unpacks a sample, such as `bc13b7e/mirror`.
    pub(super) fn unpack(name: &str) -> Self {
        Self::unpack_with(name, &[])
    }

    /// Unpacks a sample as if it was just written, so that the date does not affect its records.
    pub(super) fn unpack_as_new(name: &str) -> Self {
        Self::unpack_with(name, &["-m"])
    }

    fn unpack_with(name: &str, options: &[&str]) -> Self {
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/samples/{name}.tar.gz"));
        let directory = TempDir::new().unwrap();
        // Attributes need both the extended attribute and the mode of their file.
        let mut tar = Command::new("tar");
        tar.args(["-x", "-z", "-p", "--xattrs", "--no-same-owner"]).args(options);
        let output = tar.arg("-f").arg(archive).current_dir(&directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Self(directory)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Opens a store in a directory of the sample.
    pub(super) async fn directory(&self, name: &str) -> Store {
        Store::new(Fs::open(self.path(name)).await.unwrap())
    }

    /// Opens a store in an SQLite database of the sample.
    pub(super) async fn database(&self, name: &str) -> Store {
        Store::new(Sqlite::open(self.path(&format!("{name}.db"))).await.unwrap())
    }
}
