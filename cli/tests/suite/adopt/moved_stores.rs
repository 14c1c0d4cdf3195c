//! Originals that `tier move`, `routes change` or `detach` have given another name.

use crate::support::workspace::workspace;

/// Each old store, with the new one and the command between them.
const MOVES: [(&str, &str, &str); 3] = [
    ("{ hot = 'data', cold = 'cold' }", "{ hot = 'new', cold = 'cold' }", "tier move --from data"),
    ("[{ keys = 'a', url = 'one' }, { url = 'data' }]", "'data'", "routes change old.toml stack.toml"),
    ("{ home = 'data', copies = ['replica'] }", "'data'", "detach old.toml --force"),
];

const LOG: &str = "$LH --store old.toml log create jobs --block-store $PWD/blocks
    seq 3 | $LH --store old.toml log append jobs; $LH maintain old.toml";

#[test]
fn moved_clone_takes_no_blocks() {
    let (old, new, command) = MOVES[0];
    let workspace = workspace(&format!(
        r#"mkdir live; cd live; stack old.toml "{old}"; stack stack.toml "{new}"; $LH init old.toml; $LH init blocks
        {LOG}; cd ..; cp -a live clone; cd clone; $LH {command} || true"#
    ));
    workspace.run("cd live; seq 3 | $LH --store old.toml log append jobs; $LH maintain old.toml").expect(0);
}
