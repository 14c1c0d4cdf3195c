//! The times and versions in a snapshot show which of two values of a key is the later one.

use crate::support::workspace::workspace;

#[test]
fn unreadable_later_value_is_not_repaired() {
    for (step, intact) in [
        ("$LH put a new; $LH maintain; truncate -s -5 data/a", "replica.toml"),
        ("$LH --store verified.toml put a new", "verified.toml"),
    ] {
        let workspace = workspace(&format!(
            r#"mirror="{{ home = 'data', copies = ['replica'] }}"; stack stack.toml "$mirror" "$secret"
            stack replica.toml "'replica'" "$secret"; stack verified.toml "$mirror" "{{ verify = {{}} }}, $secret"
            $LH init; $LH put a old; $LH put b 1; $LH snapshot create backup.toml; {step}"#
        ));
        workspace.run("$LH snapshot restore backup --replace-damaged").expect(1);
        assert_eq!(workspace.run(&format!("$LH --store {intact} get a")).stdout, "new");
    }
}

#[test]
fn write_in_a_clone_does_not_count_as_a_later_one() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH put a production; $LH snapshot create backup; cp -a data clone
        $LH --store clone put a staging; $LH --store clone snapshot create backup | cut -c1-16 > last"#,
    );
    workspace.run("$LH snapshot restore backup $(cat last) --replace-older").expect(1);
    assert_eq!(workspace.run("$LH get a").stdout, "production");
}
