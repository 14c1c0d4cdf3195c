//! Damage in one store of a mirror never replaces an intact value unnoticed.

use crate::support::workspace::{self, Workspace};

const VERIFY: &str = "{ verify = {} }";

const IS_INTACT: &str = "$LH get value | cmp - file";

fn workspace(copies: &str, layer: &str) -> Workspace {
    workspace::workspace(&format!(
        r#"stack stack.toml "{{ home = 'data', copies = [{copies}] }}" "{layer}"
        seq -f 'this is line %g' 1000 > file; $LH put value @file; $LH maintain"#
    ))
}

/// Changes some bytes of a file, and keeps its version.
fn damage(workspace: &Workspace, path: &str) {
    damage_at(workspace, path, "200");
}

fn damage_at(workspace: &Workspace, path: &str, position: &str) {
    let script = format!(
        "file={path}; touch -r $file time; printf XXXX | dd of=$file bs=1 seek={position} conv=notrunc; touch -r time $file"
    );
    workspace.run(&script).expect(0);
}

#[test]
fn restore_and_heal_follow_checksums_or_the_majority() {
    for (copies, layer, path, command) in [
        ("'a', 'b'", "$lz4", "a/value", "rm -r data; $LH mirror restore"),
        ("'a', 'b', 'c'", "", "a/value", "rm -r data; $LH mirror restore"),
        ("'a'", "$lz4", "data/value", "$LH mirror verify --heal"),
        ("'a', 'b'", "", "data/value", "$LH mirror verify --heal"),
        ("'a', 'b'", "", "a/value", "$LH mirror verify --heal"),
    ] {
        let workspace = workspace(copies, layer);
        damage(&workspace, path);
        workspace.run(&format!("{command}; {IS_INTACT}; $LH mirror verify --contents")).expect(0);
    }
}

#[test]
fn restore_without_a_majority_needs_a_choice() {
    let workspace = workspace("'a', 'b'", "");
    damage(&workspace, "a/value");
    assert!(workspace.run("rm -r data; $LH mirror restore").expect(2).stderr.contains("intact one first"));
    let choose = r#"sed -i "s/'a', 'b'/'b', 'a'/" stack.toml; $LH mirror restore --allow-incomplete"#;
    workspace.run(&format!("{choose}; {IS_INTACT}")).expect(0);
}

#[test]
fn emptied_file_is_not_replicated() {
    let workspace = workspace("'a'", VERIFY);
    workspace.run(": > data/value; $LH mirror run").expect(4);
    workspace.run("test -s a/value; $LH put value ''; $LH mirror run").expect(0);
}

#[test]
fn damaged_value_in_the_trash_replaces_no_intact_one() {
    let workspace = workspace("'a'", VERIFY);
    damage(&workspace, "a/value");
    workspace.run("$LH mirror verify --heal").expect(0);
    workspace.run("$LH mirror recover --since 1h").expect(4);
    workspace.run(IS_INTACT).expect(0);
}

#[test]
fn heal_follows_the_checksums_of_logs_and_snapshots() {
    let append = "for n in 1 2; do $LH log append jobs < file; done";
    let save = "for key in a b c; do $LH --store source put $key @file; done
        $LH --store source snapshot create stack.toml";
    let (read, verify) = ("$LH log read jobs", "$LH snapshot verify stack.toml --read");
    for (script, folder, check) in [
        (append, "slots", read),
        (&format!("{append}; $LH log compact jobs"), "segments", read),
        (save, "data", verify),
        (save, "index", verify),
        (&format!("head -c 5000 /dev/zero > file; {save}"), "data", verify),
    ] {
        for store in ["data", "a"] {
            let workspace = workspace("'a'", "$app");
            let before = workspace.run(&format!("set -e; ({script}; $LH mirror run) > output; {check}"));
            let path = format!("$(find {store} -path '*/{folder}%/*' -type f -size +1 | head -1)");
            damage_at(&workspace, &path, "$(($(wc -c < $file) - 20))");
            workspace.run("$LH mirror verify --contents").expect(4);
            workspace.run("$LH mirror verify --heal && $LH mirror verify --contents").expect(0);
            assert_eq!(workspace.run(check).expect(0).stdout, before.expect(0).stdout, "{path}");
        }
    }
}

#[test]
fn heal_of_a_record_can_be_undone() {
    let workspace = workspace("'a'", "");
    workspace.run("$LH log append jobs < file; $LH maintain").expect(0);
    damage_at(&workspace, "$(find data -name root)", "0");
    let undo = "$LH mirror verify --heal; $LH mirror recover --since 1h; $LH log read jobs | cmp - file";
    workspace.run(undo).expect(0);
}

#[test]
fn replica_loses_no_blocks_or_snapshots_of_others() {
    let workspace = workspace("'a'", "");
    workspace.run("$LH log create jobs --block-store a").expect_error(2, "part of a combined store");
    let nest = "$LH snapshot create backup; mkdir a/inner%; cp -a backup/_snapshots% a/inner%";
    workspace.run(nest).expect(0);
    workspace.run("$LH mirror run --replace-foreign").expect(4);
    workspace.run("diff -r backup/_snapshots% a/inner%/_snapshots%").expect(0);
}
