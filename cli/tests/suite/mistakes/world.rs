//! The stores of one cell, and the values that were written to them.

use std::{
    collections::BTreeMap,
    env, fs,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::{
    mistakes::mistake::Mistake,
    support::{Outcome, Running, TestStore, bucket::with_credentials, leasehold, run, wait_for},
};

/// The key whose values are long enough for the layer `compress`.
pub(super) const COMPRESSIBLE: &str = "long";

/// Values by their keys.
pub(super) type Values = BTreeMap<String, String>;

/// An S3 server. Each prefix of its bucket is a directory, so both suffer the same mistakes.
pub(super) struct Server {
    store: TestStore,
    url: String,
}

impl Server {
    /// Starts the server, which runs until the second result is dropped.
    pub(super) fn start() -> (Self, Running) {
        let store = TestStore::new();
        let command = store.command(["serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "data", "--json"]);
        let running = Running::start(with_credentials(command, &store, "access", "secret"));
        let printed: serde_json::Value = serde_json::from_str(&running.next_line()).unwrap();
        (Self { store, url: printed["url"].as_str().unwrap().to_owned() }, running)
    }
}

/// Stores with names. In commands and stack files, `{NAME}` is the URL of a store.
///
/// The stack file `NAME.toml` opens one store alone.
pub(super) struct World {
    directory: TestStore,
    /// The name that no other cell has.
    id: String,
    /// The endpoint of the server, and the directory of this cell in its bucket.
    bucket: Option<(String, TempDir)>,
    members: Vec<&'static str>,
    wrong_urls: BTreeMap<&'static str, String>,
    /// The `store` of each stack file.
    stacks: BTreeMap<String, String>,
    /// The store with which the operator makes the mistake.
    pub(super) victim: &'static str,
    mistake: Mistake,
    latest: Values,
    pub(super) has_foreign_value: bool,
    pub(super) transcript: String,
}

impl World {
    pub(super) fn new(
        server: Option<&Server>,
        members: Vec<&'static str>,
        victim: &'static str,
        mistake: Mistake,
    ) -> Self {
        let directory = TestStore::missing();
        fs::create_dir(directory.path()).unwrap();
        let id = format!("{:016x}", fastrand::u64(..));
        let bucket = server.map(|server| {
            let objects = server.store.path().join("data%");
            fs::create_dir_all(&objects).unwrap();
            let prefix = tempfile::Builder::new().prefix(&id).rand_bytes(0).suffix("%").tempdir_in(objects);
            (server.url.clone(), prefix.unwrap())
        });
        let stacks = members.iter().map(|name| ((*name).to_owned(), format!("'{{{name}}}'"))).collect();
        let (wrong_urls, latest, transcript) = Default::default();
        let mut world = Self {
            directory,
            id,
            bucket,
            members: members.clone(),
            wrong_urls,
            stacks,
            victim,
            mistake,
            latest,
            has_foreign_value: false,
            transcript,
        };
        world.use_right_key();
        world.write_stacks();
        members.into_iter().for_each(|member| world.create(member));
        world
    }

    /// A hot store cannot be a bucket.
    pub(super) fn is_bucket(&self, member: &str) -> bool {
        self.bucket.is_some() && !member.ends_with("hot")
    }

    /// Returns the right URL of a store.
    pub(super) fn url(&self, member: &str) -> String {
        match &self.bucket {
            Some((url, _)) if self.is_bucket(member) => {
                format!("s3://data/{}/{member}?endpoint={url}", self.id)
            }
            _ => format!("fs:{}?durable=false", self.path(member).display()),
        }
    }

    pub(super) fn missing_bucket(&self) -> String {
        self.url(self.victim).replace("s3://data/", "s3://")
    }

    /// Returns the directory with the keys of a store.
    pub(super) fn path(&self, member: &str) -> PathBuf {
        match &self.bucket {
            Some((_, prefix)) if self.is_bucket(member) => prefix.path().join(format!("{member}%")),
            _ => self.file(member),
        }
    }

    /// Returns the place for a copy of the victim, or for its disk while that is not mounted.
    pub(super) fn aside(&self) -> PathBuf {
        self.file("aside")
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn members(&self) -> Vec<&'static str> {
        self.members.clone()
    }

    pub(super) fn member_after(&self, member: &str) -> &'static str {
        self.members.iter().cycle().skip_while(|name| **name != member).nth(1).unwrap()
    }

    pub(super) fn create(&mut self, member: &str) {
        if !self.is_bucket(member) {
            self.run(&format!("init {{{member}}}")).expect(0);
        }
    }

    pub(super) fn lose(&mut self, member: &str) {
        _ = fs::remove_dir_all(self.path(member));
    }

    pub(super) fn set_url(&mut self, member: &'static str, url: String) {
        self.wrong_urls.insert(member, url);
        self.write_stacks();
    }

    pub(super) fn use_right_urls(&mut self) {
        self.wrong_urls.clear();
        self.write_stacks();
    }

    pub(super) fn use_right_key(&self) {
        fs::write(self.file("key"), "a".repeat(64)).unwrap();
        fs::set_permissions(self.file("key"), fs::Permissions::from_mode(0o600)).unwrap();
    }

    pub(super) fn use_wrong_key(&self) {
        fs::write(self.file("key"), "b".repeat(64)).unwrap();
    }

    /// Writes the stack file `NAME.toml`.
    pub(super) fn stack(&mut self, name: &str, store: &str) {
        self.stacks.insert(name.to_owned(), store.to_owned());
        self.write_stacks();
    }

    pub(super) fn rename_stack(&mut self, from: &str, to: &str) {
        let store = self.stacks.remove(from).unwrap();
        self.stack(to, &store);
    }

    /// In a cell with a wrong key, the victim and each stack file that combines URLs encrypt.
    fn write_stacks(&self) {
        for (name, store) in &self.stacks {
            let mut text = format!("store = {}\n", self.expand(store));
            let combines_urls = !self.members.contains(&&**name) && store.contains("'{");
            if self.mistake == Mistake::WrongKey && (name == self.victim || combines_urls) {
                text += "[[layer]]\nencrypt = { keys = [{ id = '1', file = 'key' }] }\n";
            }
            fs::write(self.file(&format!("{name}.toml")), text).unwrap();
        }
    }

    fn expand(&self, text: &str) -> String {
        self.members.iter().fold(text.to_owned(), |text, member| {
            let url = self.wrong_urls.get(member).cloned().unwrap_or_else(|| self.url(member));
            text.replace(&format!("{{{member}}}"), &url)
        })
    }

    /// Runs a command of this build.
    pub(super) fn run(&mut self, line: &str) -> Outcome {
        self.run_program(leasehold([""; 0]), line)
    }

    /// Runs a command of the build under test, and returns its exit code.
    pub(super) fn run_tested(&mut self, line: &str) -> i32 {
        let program = env::var_os("MISTAKES_COMMAND").map_or_else(|| leasehold([""; 0]), Command::new);
        self.run_program(program, line).code
    }

    fn run_program(&mut self, mut program: Command, line: &str) -> Outcome {
        program.args(line.split(' ').map(|word| self.expand(word))).current_dir(self.directory.path());
        let outcome = run(&mut with_credentials(program, &self.directory, "access", "secret"));
        self.transcript += &format!("$ {line} -> {}\n{}{}", outcome.code, outcome.stdout, outcome.stderr);
        outcome
    }

    /// Writes a new value to each key. The directory `files` then has these values.
    pub(super) fn write(&mut self, stack: &str, keys: &[&str]) {
        _ = fs::remove_dir_all(self.file("files"));
        for key in keys {
            let width = if *key == COMPRESSIBLE { 2000 } else { 60 };
            let value = format!("value {} {:016x} {key:width$}\n", self.id, fastrand::u64(..));
            let file = self.file("files").join(key);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, &value).unwrap();
            self.latest.insert((*key).to_owned(), value);
        }
        self.run(&format!("--store {stack} import files --replace")).expect(0);
    }

    /// Appends a new value to a log. Unless `stays`, it is meant to be removed.
    pub(super) fn append(&mut self, stack: &str, log: &str, stays: bool) {
        let key = format!("{:016x}", fastrand::u64(..));
        let value = format!("value {} {key:200}\n", self.id);
        fs::write(self.file("message"), &value).unwrap();
        let mut program = leasehold([""; 0]);
        program.stdin(fs::File::open(self.file("message")).unwrap());
        self.run_program(program, &format!("--store {stack} log append {log} --input raw")).expect(0);
        self.latest.extend(stays.then_some((key, value)));
    }

    pub(super) fn delete(&mut self, stack: &str, key: &str) {
        self.run(&format!("--store {stack} del {key}")).expect(0);
        self.latest.remove(key);
    }

    /// Copies the victim, if `mistake` is the mistake of this cell.
    pub(super) fn back_up_for(&self, mistake: Mistake) {
        if self.mistake == mistake {
            copy("-a", &self.path(self.victim), &self.aside());
            if self.bucket.is_some() {
                self.wait_for_next_second();
            }
        }
    }

    /// Waits until files get a later second than now.
    ///
    /// A bucket counts seconds. If a write has the time of the one before, no command can see that
    /// the copy lacks it. Without this wait, chance would decide which case a cell tests.
    fn wait_for_next_second(&self) {
        let second = || {
            fs::write(self.file("clock"), "tick").unwrap();
            fs::metadata(self.file("clock")).unwrap().mtime()
        };
        let start = second();
        wait_for("the next second", || (second() > start).then_some(()));
    }

    /// Returns the latest acknowledged values.
    pub(super) fn latest(&self) -> &Values {
        &self.latest
    }

    /// Returns the latest acknowledged values that a store has.
    pub(super) fn surviving(&self) -> Values {
        // A wrong key removes nothing, but encrypted values cannot be found in files.
        let survives = |value: &str| self.mistake == Mistake::WrongKey || self.contains(value);
        self.latest.clone().into_iter().filter(|(_, value)| survives(value)).collect()
    }

    /// Returns `true` if a file of a store contains the text.
    pub(super) fn contains(&self, text: &str) -> bool {
        let stores = self.members.iter().map(|member| self.path(member)).chain([self.aside()]);
        stores.flat_map(|store| read_tree(&store).into_values()).any(|content| content.contains(text))
    }

    pub(super) fn has_values(&self, member: &str) -> bool {
        read_tree(&self.path(member)).values().any(|content| content.contains(&self.id))
    }
}

/// Copies a directory with `cp`. An empty prefix of a bucket has none.
pub(super) fn copy(option: &str, from: &Path, to: &Path) {
    if from.exists() {
        run(Command::new("cp").arg(option).args([from, to])).expect(0);
    }
}

/// Returns the content of each file below a directory, by its relative path.
pub(super) fn read_tree(directory: &Path) -> Values {
    let mut files = Values::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().into_string().unwrap();
        match fs::read(entry.path()) {
            Ok(content) => _ = files.insert(name, String::from_utf8_lossy(&content).into_owned()),
            Err(_) if name == ".leasehold" => {}
            Err(_) => {
                let below = read_tree(&entry.path()).into_iter();
                files.extend(below.map(|(path, content)| (format!("{name}/{path}"), content)));
            }
        }
    }
    files
}
