//! Generates the Rust types of the files in `proto/`, and compares those with the released
//! protocols.
//!
//! For the comparison, the files are reduced to definitions, one line each:
//!
//! ```text
//! message leasehold.v1.GetRequest
//! field leasehold.v1.GetRequest.start = 3: optional uint64
//! rpc /leasehold.v1.Store/Get: leasehold.v1.GetRequest -> stream leasehold.v1.GetResponse
//! ```

#![expect(clippy::unwrap_used, reason = "a failed assumption fails the test")]

mod generator;
mod proto;

use std::{
    collections::BTreeSet,
    env, fs,
    io::Write,
    path::{Path, PathBuf},
};

type Definitions = BTreeSet<String>;

#[test]
fn released_definitions_are_unchanged() {
    // `scripts/record-release` sets the variable.
    if let Ok(release) = env::var("LEASEHOLD_RECORD") {
        let path = repository().join(format!("tests/samples/{release}/protocols.txt"));
        let mut file = fs::File::create_new(path).unwrap();
        proto::definitions().iter().for_each(|line| writeln!(file, "{line}").unwrap());
    }
    let mut lists = files(&repository().join("tests/samples"), "txt");
    lists.retain(|path| path.ends_with("protocols.txt"));
    assert!(!lists.is_empty());
    for list in lists {
        let released = fs::read_to_string(&list).unwrap().lines().map(str::to_owned).collect();
        let missing = difference(&released, &proto::definitions());
        assert!(missing.is_empty(), "released programs depend on these definitions of {list:?}:\n{missing}");
    }
}

/// Returns the lines of `all` that `other` lacks.
fn difference(all: &Definitions, other: &Definitions) -> String {
    all.difference(other).map(|line| format!("{line}\n")).collect()
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the files with this extension in `directory` and below it.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|actual| actual == extension) {
            found.push(path);
        }
    }
    found
}

/// Reads a file without its comments.
fn read_code(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    text.lines().map(|line| line.split("//").next().unwrap()).collect::<Vec<_>>().join("\n")
}

/// Splits code into names and numbers. A name includes its package.
fn words(code: &str) -> Vec<&str> {
    code.split(|c: char| !c.is_alphanumeric() && !"_.".contains(c)).filter(|word| !word.is_empty()).collect()
}
