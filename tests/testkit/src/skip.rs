//! Reports tests that cannot run on this machine.

use std::{
    env,
    io::{self, Write},
    thread,
};

/// If this variable is set, a test may be skipped only for the prerequisites that it lists.
const MAY_SKIP: &str = "LEASEHOLD_MAY_SKIP";

/// Reports that the current test cannot run, because `prerequisite` is missing.
///
/// `prerequisite` is one word, such as `etcd`. `advice` says how to provide it.
///
/// # Panics
/// Panics if `LEASEHOLD_MAY_SKIP` is set and does not list `prerequisite`. CI sets it, so that a
/// test cannot pass there without having run.
#[track_caller]
pub fn skip(prerequisite: &str, advice: &str) {
    let allowed = env::var(MAY_SKIP).ok();
    assert!(
        may_skip(allowed.as_deref(), prerequisite),
        "the test needs {prerequisite}, which {MAY_SKIP} does not list; {advice}"
    );
    let test = thread::current().name().unwrap_or("a test").to_owned();
    // The test harness hides what `eprintln!` prints in a test that passes.
    let _ = io::stderr().write_all(format!("SKIPPED {test}: it needs {prerequisite}; {advice}\n").as_bytes());
}

fn may_skip(allowed: Option<&str>, prerequisite: &str) -> bool {
    allowed.is_none_or(|allowed| allowed.split_whitespace().any(|name| name == prerequisite))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skip_with_a_list_is_limited_to_the_list() {
        assert!(may_skip(None, "etcd"));
        assert!(may_skip(Some("fuse etcd"), "etcd"));
        assert!(!may_skip(Some("etcd-3.4"), "etcd"));
        assert!(!may_skip(Some(""), "etcd"));
    }
}
