//! Commands that write through the layer `encrypt`.

use crate::support::workspace::workspace;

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

const PRODUCTION: &str = r#"
keys() { printf '{ encrypt = { keys = ['; printf '{ id = "%s", file = "%s" },' "$@"; printf '] } }'; }
(umask 077; printf %064d 2 > other); mkdir files; echo 1 > files/line
"#;

#[test]
fn writes_with_the_right_encryption_print_no_warning() {
    for layers in ["", "$secret", "$(keys 1 key 2 other)"] {
        let workspace = workspace(&format!(
            r#"{PRODUCTION} stack stack.toml "'data'" "{layers}"; $LH init; $LH put b 1; $LH log create jobs; $LH maintain"#
        ));
        for write in WRITES {
            let outcome = workspace.run(&format!("$LH -q del -r new; $LH put a 1; $LH -q {write}"));
            assert_eq!(outcome.expect(0).stderr, "", "{write}");
        }
    }
}

#[test]
fn encrypted_record_of_atomic_is_not_called_damaged() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }'; stack plain.toml "'data'" "$atomic"; stack stack.toml "'data'" "$secret, $atomic"
        $LH init; $LH put a 1"#,
    );
    workspace.run("$LH --store plain.toml put b 1").expect_error(4, "through the layer encrypt");
}

#[test]
fn store_whose_values_are_all_damaged_can_be_restored() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; $LH init; $LH put a 1; $LH snapshot create backup.toml; echo damaged > data/a"#,
    );
    workspace.run("$LH snapshot restore backup --replace; test $($LH get a) = 1").expect(0);
}
