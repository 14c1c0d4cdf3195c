//! Copies of `tests/samples/2d6a083` in a directory, in memory and in a bucket.

use std::{collections::BTreeMap, fs, path::PathBuf, process::Command};

use leasehold::{
    Attributes, Bytes, Result, Store,
    layers::{Encrypt, KeyRing},
    memory::Memory,
    s3::S3,
};
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};
use tempfile::TempDir;
use tokio::sync::OnceCell;

/// The number of values in the sample that have an old format.
pub(super) const OLD_VALUES: u64 = 30;

pub(super) type Content = BTreeMap<String, (Bytes, Attributes)>;

pub(super) fn encrypt() -> Encrypt {
    Encrypt::new(KeyRing::new("k1", [7; 32]).unwrap())
}

pub(super) fn attributes() -> Attributes {
    let pairs = [("content-type", "text/plain"), ("owner", "ada"), ("flag", "")];
    pairs.iter().fold(Attributes::new(), |all, (name, value)| all.with(name, value).unwrap())
}

/// Reads all values of a store.
pub(super) async fn content(store: &Store) -> Content {
    let mut content = Content::new();
    for entry in store.list("").all().await.unwrap() {
        let object = store.get(&entry.key).await.unwrap().unwrap();
        let attributes = object.metadata.attributes.clone();
        content.insert(entry.key.to_string(), (object.bytes().await.unwrap(), attributes));
    }
    content
}

/// Returns the values of the sample as they are stored.
pub(super) async fn values() -> &'static Content {
    static VALUES: OnceCell<Content> = OnceCell::const_new();
    let read = async || {
        let directory = Directory::new();
        let format = directory.format().replace("names", "path_encoding");
        fs::write(directory.path().join(".leasehold/format"), format).unwrap();
        content(&directory.open().await.unwrap()).await
    };
    VALUES.get_or_init(read).await
}

async fn fill(store: Store) -> Store {
    for (key, (value, attributes)) in values().await {
        store
            .put(leasehold::Key::new(key).unwrap(), value.clone())
            .attributes(attributes.clone())
            .await
            .unwrap();
    }
    store
}

pub(super) async fn in_memory() -> Store {
    fill(Store::new(Memory::new())).await
}

/// The sample in a bucket of a server in this process.
pub(super) struct Bucket {
    pub(super) store: Store,
    _server: ServerHandle,
}

impl Bucket {
    pub(super) async fn new() -> Self {
        let server = S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("id", "key"));
        let server = server.bucket("bucket").bind("127.0.0.1:0").await.unwrap();
        let bucket = S3::bucket("bucket").region("us-east-1").endpoint(server.url()).access_key("id", "key");
        Self { store: fill(Store::new(bucket.await.unwrap())).await, _server: server }
    }
}

/// The sample in a temporary directory.
pub(super) struct Directory(TempDir);

impl Directory {
    pub(super) fn new() -> Self {
        let parent = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/2d6a083/store.tar.gz");
        let mut tar = Command::new("tar");
        tar.args(["--xattrs", "--xattrs-include=user.*", "--no-same-owner", "-xpf", archive]);
        assert!(tar.current_dir(&parent).status().unwrap().success());
        Self(parent)
    }

    pub(super) fn path(&self) -> PathBuf {
        self.0.path().join("store-2d6a083")
    }

    pub(super) fn url(&self) -> String {
        format!("fs:{}?durable=false", self.path().display())
    }

    pub(super) async fn open(&self) -> Result<Store> {
        leasehold::open(&self.url()).await
    }

    /// Writes a stack file with the key of the sample, and returns its path.
    pub(super) fn stack_file(&self) -> String {
        let (key, stack) = (self.0.path().join("key"), self.0.path().join("stack.toml"));
        fs::write(&key, "07".repeat(32)).unwrap();
        fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
        let layer = r#"encrypt = { keys = [{ id = "k1", file = "key" }] }"#;
        fs::write(&stack, format!("store = {:?}\n[[layer]]\n{layer}", self.url())).unwrap();
        stack.display().to_string()
    }

    pub(super) fn format(&self) -> String {
        fs::read_to_string(self.path().join(".leasehold/format")).unwrap()
    }

    /// Returns the path, inode, mode and modification time of each file.
    pub(super) fn files(&self) -> String {
        let mut find = Command::new("find");
        let output =
            find.arg(self.path()).args(["-type", "f", "-printf", "%p %i %m %T@\n"]).output().unwrap();
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap()
    }
}
