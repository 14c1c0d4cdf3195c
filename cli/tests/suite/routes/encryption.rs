//! Encrypted stores that join or leave a combined store, and so have records of both shapes.

use crate::support::workspace::{ENCRYPTED, Workspace};

/// Also defines `combined FILE STORE KEY...`, `$route`, and `stack.toml` with a value and key 1.
fn workspace(script: &str) -> Workspace {
    Workspace::new(&format!(
        r#"{ENCRYPTED}
        combined() {{ name=$1 store=$2; shift 2; encrypted $name URL "$@"; sed -i "1s/=.*/= $store/" $name; }}
        route="[{{ keys = 'a', url = 'other' }}, {{ url = 'data' }}]"
        encrypted stack.toml data 1; $LH init; $LH put a 1; $LH maintain
        {script}"#
    ))
}

#[test]
fn second_rotation_ends_in_a_combined_store() {
    let workspace = workspace(
        r#"encrypted stack.toml data 2 1; $LH put b 1; $LH rekey
        combined stack.toml "{ home = 'data', copies = ['replica'] }" 2; $LH init; $LH maintain
        combined stack.toml "{ home = 'data', copies = ['replica'] }" 3 2; $LH put c 1
        $LH rekey || $LH mirror run --grace 0; encrypted single.toml data 3"#,
    );
    workspace.run("$LH rekey; $LH detach --force; $LH --store single.toml rekey").expect(0);
}

#[test]
fn adopted_route_is_no_clone_after_a_join() {
    let workspace = workspace(
        r#"combined route.toml "$route" 1; $LH routes change stack.toml route.toml; $LH maintain route.toml
        cp -a data new; rm -r data; sed -i s/data/new/ *.toml; $LH adopt route.toml --force"#,
    );
    workspace.run("$LH routes change route.toml stack.toml; $LH check").expect(0);
}

#[test]
fn replica_below_two_encryptions_can_have_a_bare_url() {
    let workspace = workspace(
        r#"encrypted home.toml home 1; combined stack.toml "{ home = 'home.toml', copies = ['replica'] }" 2"#,
    );
    workspace.run("$LH init").expect(0);
}
