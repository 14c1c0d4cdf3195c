//! [`Workspace`]: a directory in which tests run shell commands on several stores.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime},
};

use walkdir::WalkDir;

use crate::support::{Outcome, TestStore, run};

/// A mirror whose home has a cold store and partitions, below a cache on a disk.
///
/// It has the values `a` and `b`, and the log `jobs` with blocks in two stores.
pub(crate) const NESTED: &str = r#"
echo 'store = { partitions = ["fs:cold1?durable=false", "fs:cold2?durable=false"] }' > cold.toml
echo 'store = { hot = "fs:hot?durable=false", cold = "cold.toml", min-idle = "0s", min-bytes = "2KiB", promote = "64MiB" }' > home.toml
echo 'store = { home = "home.toml", copies = ["fs:copy?durable=false"] }' > plain.toml
{ cat plain.toml; echo 'layer = [{ cache = { mode = "revalidate", capacity = "1MiB", disk = "cache" } }]'; } > stack.toml
for store in stack.toml blocks1 blocks2 backup; do $LH init $store; done
seq 2000 | $LH put a - && $LH put b small
$LH log create jobs --block-store blocks1 --block-store blocks2
seq 3 | $LH log append jobs
"#;

/// Defines `encrypted FILE URL KEY...`, which writes a stack file with these keys.
pub(crate) const ENCRYPTED: &str = r#"
encrypted() {
    file=$1 url=$2 keys=; shift 2
    for key; do
        (umask 077; printf "%064d" $key > key$key)
        keys="$keys{ id = '$key', file = 'key$key' },"
    done
    printf "store = '$url'\nlayer = [{ encrypt = { keys = [$keys] } }]" > $file
}"#;

/// Commands in it use the store `stack.toml`, and `$LH` is the command.
pub(crate) struct Workspace(TestStore);

impl Workspace {
    /// Creates the directory, and runs `script` in it.
    #[track_caller]
    pub(crate) fn new(script: &str) -> Self {
        let workspace = Self(TestStore::missing());
        fs::create_dir(workspace.path("")).unwrap();
        workspace.run(script).expect(0);
        workspace
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns a shell that runs `script` up to its first failure.
    pub(crate) fn shell(&self, script: &str) -> Command {
        let mut shell = self.0.program("sh");
        shell.args(["-ec", script]).current_dir(self.0.path()).env("LEASEHOLD_STORE", "stack.toml");
        shell
    }

    pub(crate) fn run(&self, script: &str) -> Outcome {
        run(&mut self.shell(script))
    }

    /// Returns the time of the last change and the content of each file and directory.
    pub(crate) fn files(&self) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
        let state = |path: &Path| {
            (fs::metadata(path).unwrap().modified().unwrap(), fs::read(path).unwrap_or_default())
        };
        let paths = WalkDir::new(self.0.path()).into_iter().map(|entry| entry.unwrap().into_path());
        paths.map(|path| (path.clone(), state(&path))).collect()
    }

    /// Checks that no file or directory differs from `before`.
    #[track_caller]
    pub(crate) fn assert_unchanged(&self, before: &BTreeMap<PathBuf, (SystemTime, Vec<u8>)>) {
        let after = self.files();
        let changed: Vec<_> =
            before.keys().chain(after.keys()).filter(|it| before.get(*it) != after.get(*it)).collect();
        assert!(changed.is_empty(), "{changed:#?}");
    }

    /// Makes the files at and below `name` a day older.
    pub(crate) fn age(&self, name: &str) {
        for entry in WalkDir::new(self.path(name)) {
            let file = File::open(entry.unwrap().path()).unwrap();
            let time = file.metadata().unwrap().modified().unwrap();
            file.set_modified(time - Duration::from_secs(86_400)).unwrap();
        }
    }
}

/// Defines `stack FILE STORE LAYER`, and the layers `$app`, `$lz4` and `$secret`.
///
/// `backup.toml` names the store `backup` without a layer, as the snapshots of `$secret` need it.
pub(crate) const STACKS: &str = r#"
stack() { printf 'store = %s\nlayer = [%s]' "$2" "$3" > $1; }
(umask 077; printf %064d 1 > key); secret='{ encrypt = { keys = [{ id = "1", file = "key" }] } }'
app='{ namespace = { name = "app" } }' lz4='{ compress = { codec = "lz4" } }'
$LH init backup; $LH init blocks; stack backup.toml '"backup"'
"#;

pub(crate) fn workspace(script: &str) -> Workspace {
    Workspace::new(&format!("{STACKS}{script}"))
}
