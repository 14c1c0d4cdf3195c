//! The times and versions in a snapshot show which of two values of a key is the later one.

use crate::support::workspace::workspace;

#[test]
fn restore_after_a_lost_hot_store_keeps_the_later_values() {
    for layers in ["", "$secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }}" "{layers}"
            large() {{ (echo $2; seq 1000) | $LH put $1 -; }}
            large cold old; large hot old; $LH maintain; $LH put hot new; $LH put small new
            $LH snapshot create backup; large cold new; $LH maintain; rm -r data; $LH tier recover"#
        ));
        workspace.run("$LH get hot | grep old").expect(0);
        workspace.run("$LH snapshot restore backup --replace-older").expect(1);
        for key in ["cold", "hot", "small"] {
            workspace.run(&format!("$LH get {key} | grep new")).expect(0);
        }
    }
}

#[test]
fn restored_value_does_not_count_as_a_later_one() {
    for step in ["true", "$LH del _snapshots/source --force"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; $LH put a monday; $LH snapshot create backup; $LH put a tuesday
            $LH --store other snapshot restore backup; $LH --store other put b wednesday
            $LH --store other snapshot create backup | cut -c1-16 > last; {step}"#
        ));
        workspace.run("$LH snapshot restore backup $(cat last) --replace-older").expect(1);
        assert_eq!(workspace.run("$LH get a; $LH get b").stdout, "tuesdaywednesday");
    }
}

#[test]
fn restore_after_a_lost_cold_store_keeps_the_hot_values() {
    // The values move before or after the snapshot.
    for (layers, step) in
        [("", "true"), ("$secret", "true"), ("$secret", "$LH maintain"), ("{ atomic = {} }", "true")]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }}" "{layers}"
            seq 1000 | $LH put large -; $LH put small old; seq 1000 | $LH log append jobs; $LH log compact jobs
            {step}; $LH snapshot create backup; $LH maintain
            $LH put small new; echo last | $LH log append jobs; rm -r cold"#
        ));
        workspace.run("$LH tier recover --cold-is-lost").expect(4);
        // That layer has the version inside of the lost value.
        if layers.contains("atomic") {
            workspace.run("$LH del large").expect(0);
        }
        workspace.run("$LH snapshot restore backup --replace-damaged").expect(1);
        let read = workspace.run("$LH get large | wc -l; $LH log read jobs | wc -l; $LH get small");
        assert_eq!(read.stdout, "1000\n1001\nnew", "{layers}");
    }
}

#[test]
fn unreadable_later_value_is_not_repaired() {
    for (step, intact) in [
        ("$LH put a new; $LH maintain; truncate -s -5 data/a", "replica.toml"),
        ("$LH --store verified.toml put a new", "verified.toml"),
    ] {
        let workspace = workspace(&format!(
            r#"mirror="{{ home = 'data', copies = ['replica'] }}"; stack stack.toml "$mirror" "$secret"
            stack replica.toml "'replica'" "$secret"; stack verified.toml "$mirror" "{{ verify = {{}} }}, $secret"
            $LH put a old; $LH put b 1; $LH snapshot create backup; {step}"#
        ));
        workspace.run("$LH snapshot restore backup --replace-damaged").expect(1);
        assert_eq!(workspace.run(&format!("$LH --store {intact} get a")).stdout, "new");
    }
}

#[test]
fn write_in_a_clone_does_not_count_as_a_later_one() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a production; $LH snapshot create backup; cp -a data clone
        $LH --store clone put a staging; $LH --store clone snapshot create backup | cut -c1-16 > last"#,
    );
    workspace.run("$LH snapshot restore backup $(cat last) --replace-older").expect(1);
    assert_eq!(workspace.run("$LH get a").stdout, "production");
}
