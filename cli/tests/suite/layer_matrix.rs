//! Each command that writes, with each mistake in the encryption of its stack file.

use crate::second_generation::workspace;

/// The commands. The key `a` and the log `jobs` exist.
const WRITES: [&str; 13] = [
    "put new 1",
    "put a 3",
    "incr new",
    "cas new --absent 1",
    "cas a 1 2",
    "update new -- echo 1",
    "update a -- echo 2",
    "import files",
    "lock job -- true",
    "ids allocate new 1",
    "log create new",
    "log append jobs < files/line",
    "log retention jobs --max-age 1d --force",
];

/// The layers of the programs, and those of a command with a mistake.
const MISTAKES: [(&str, &str); 5] = [
    ("$secret", ""),
    ("", "$secret"),
    ("$secret", "$(keys 1 other)"),
    ("$secret", "$(keys 2 other)"),
    ("$secret", "$(keys 2 other 1 key)"),
];

const PRODUCTION: &str = r#"
keys() { printf '{ encrypt = { keys = ['; printf '{ id = "%s", file = "%s" },' "$@"; printf '] } }'; }
(umask 077; printf %064d 2 > other); mkdir files; echo 1 > files/line
"#;

#[test]
fn no_write_with_another_encryption_is_silent() {
    for (layers, mistake) in MISTAKES {
        for write in WRITES {
            let workspace = workspace(&format!(
                r#"{PRODUCTION} stack stack.toml "'data'" "{layers}"; stack wrong.toml "'data'" "{mistake}"
                $LH put a 1; $LH put b 1; $LH log create jobs; $LH maintain"#
            ));
            let outcome = workspace.run(&format!("$LH --store wrong.toml {write}"));
            let is_reported = outcome.code != 0 || outcome.stderr.to_lowercase().contains("warn");
            assert!(is_reported, "{write} with {mistake:?} for {layers:?}: {outcome:?}");
        }
    }
}

#[test]
fn writes_with_the_right_encryption_print_no_warning() {
    for layers in ["", "$secret", "$(keys 1 key 2 other)"] {
        let workspace = workspace(&format!(
            r#"{PRODUCTION} stack stack.toml "'data'" "{layers}"; $LH put b 1; $LH log create jobs; $LH maintain"#
        ));
        for write in WRITES {
            let outcome = workspace.run(&format!("$LH -q del -r new; $LH put a 1; $LH -q {write}"));
            assert_eq!(outcome.expect(0).stderr, "", "{write}");
        }
    }
}

#[test]
fn rekey_of_a_plain_store_is_no_success() {
    let workspace = workspace(r#"stack stack.toml "'data'" "$secret"; $LH --store data put a 1"#);
    workspace.run("$LH rekey").expect_error(2, "cannot be decrypted");
}

#[test]
fn plain_record_of_atomic_is_no_retired_key() {
    let workspace = workspace(
        r#"upper="{ atomic = {} }, $app"; stack plain.toml "'data'" "$upper"; stack stack.toml "'data'" "$secret, $upper"
        $LH --store plain.toml put a 1"#,
    );
    workspace.run("$LH put b 1").expect_error(4, "not encrypted");
}

#[test]
fn encrypted_record_of_atomic_is_not_called_damaged() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }'; stack plain.toml "'data'" "$atomic"; stack stack.toml "'data'" "$secret, $atomic"
        $LH put a 1"#,
    );
    workspace.run("$LH --store plain.toml put b 1").expect_error(4, "through the layer encrypt");
}

#[test]
fn store_whose_values_are_all_damaged_can_be_restored() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; $LH put a 1; $LH snapshot create backup; echo damaged > data/a"#,
    );
    workspace.run("$LH snapshot restore backup --replace; test $($LH get a) = 1").expect(0);
}
