//! Originals that `tier move`, `routes change` or `detach` have given another name.

use crate::second_generation::workspace;

/// Each old store, with the new one and the command between them.
const MOVES: [(&str, &str, &str); 3] = [
    ("{ hot = 'data', cold = 'cold' }", "{ hot = 'new', cold = 'cold' }", "tier move --from data"),
    ("[{ keys = 'a', url = 'one' }, { url = 'data' }]", "'data'", "routes change old.toml stack.toml"),
    ("{ home = 'data', copies = ['replica'] }", "'data'", "detach old.toml --force"),
];

const LOG: &str = "$LH --store old.toml log create jobs --block-store $PWD/blocks
    seq 3 | $LH --store old.toml log append jobs; $LH maintain old.toml";

#[test]
fn moved_original_keeps_its_blocks() {
    for (old, new, command) in MOVES {
        let workspace = workspace(&format!(
            r#"stack old.toml "{old}"; stack stack.toml "{new}"; $LH init old.toml; {LOG}; $LH {command}"#
        ));
        workspace.run("seq 3 | $LH log append jobs; $LH maintain; $LH check").expect(0);
    }
}

#[test]
fn moved_clone_takes_no_blocks() {
    let (old, new, command) = MOVES[0];
    let workspace = workspace(&format!(
        r#"mkdir live; cd live; stack old.toml "{old}"; stack stack.toml "{new}"; $LH init old.toml; $LH init blocks
        {LOG}; cd ..; cp -a live clone; cd clone; $LH {command} || true"#
    ));
    workspace.run("cd live; seq 3 | $LH --store old.toml log append jobs; $LH maintain old.toml").expect(0);
}

#[test]
fn earlier_clone_takes_no_blocks_of_a_moved_original() {
    let (old, new, command) = MOVES[0];
    let workspace = workspace(&format!(
        r#"stack old.toml "{old}"; stack stack.toml "{new}"; $LH init old.toml; {LOG}
        mkdir clone; cp -a data cold old.toml clone; $LH {command}; rm -r data"#
    ));
    workspace.run("$LH --store clone/old.toml log repair jobs --adopt").expect_error(2, "same block stores");
}

#[test]
fn move_inside_of_a_primary_names_the_next_step() {
    let workspace = workspace(
        r#"stack tier.toml "{ hot = 'data', cold = 'cold' }"; stack stack.toml "{ home = 'tier.toml', copies = ['replica'] }"
        $LH put a 1; $LH maintain; sed -i s/data/new/ tier.toml; sed s/tier.toml/drill/ stack.toml > drill.toml"#,
    );
    assert!(
        workspace
            .run("$LH tier move tier.toml --from data")
            .expect(0)
            .stderr
            .contains("`leasehold maintain`")
    );
    workspace.run("$LH maintain; rm -r data").expect(0);
    workspace.run("$LH mirror restore drill.toml").expect_error(2, "still exists");
}

#[test]
fn adopt_mentions_an_original_that_still_exists() {
    let workspace = workspace(r#"stack stack.toml "'data'"; $LH put a 1; $LH maintain; cp -a data new"#);
    assert!(workspace.run("$LH adopt new --dry-run").expect(0).stderr.contains("still exists"));
    assert!(!workspace.run("mv data away; $LH adopt new").expect(0).stderr.contains("still exists"));
}
