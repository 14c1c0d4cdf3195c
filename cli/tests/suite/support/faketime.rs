//! Finds libfaketime, which changes the clocks of a process.

use std::path::{Path, PathBuf};

pub(crate) fn faketime_library() -> Option<PathBuf> {
    let multiarch = format!("/usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
    let directories = [&*multiarch, "/usr/lib/faketime", "/usr/lib64/faketime", "/usr/local/lib/faketime"];
    let found = directories
        .iter()
        .map(|directory| Path::new(directory).join("libfaketimeMT.so.1"))
        .find(|path| path.exists());
    if found.is_none() {
        leasehold_testkit::skip("libfaketime", "install the package faketime");
    }
    found
}
