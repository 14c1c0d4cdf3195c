//! Compares an interface with its listing in `tests/interfaces`.

use std::{env, fs, path::PathBuf};

/// Returns the saved text of the listing `name`.
pub fn read(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap()
}

/// Checks that the listing `name` has the text `current`.
///
/// Under `scripts/list-interfaces`, it first writes that text.
///
/// # Panics
/// Panics with the first line that differs.
pub fn assert_is(name: &str, current: &str) {
    if env::var_os("LEASEHOLD_WRITE_INTERFACES").is_some() {
        fs::write(path(name), current).unwrap();
    }
    let saved = read(name);
    let equal = saved.lines().zip(current.lines()).take_while(|(saved, current)| saved == current).count();
    assert_eq!(
        saved.lines().nth(equal),
        current.lines().nth(equal),
        "tests/interfaces/{name}:{} (left) differs from the code; if that is intended, run scripts/list-interfaces",
        equal + 1
    );
}

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../interfaces", name].iter().collect()
}
