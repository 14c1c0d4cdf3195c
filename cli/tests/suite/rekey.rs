//! The command `rekey`, and snapshots of stores whose layers, keys or members have changed.

mod old_keys;
mod stacks;

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use crate::support::{
    run,
    site::Site,
    workspace::{Workspace, workspace},
};

/// Puts the key 2 at the start of `keys` in all stack files.
const ROTATE: &str =
    r#"(umask 077; printf %064d 2 > next); sed -i 's/keys = ./&{ id = "2", file = "next" }, /' *.toml"#;

/// Writes the stack file `name.toml`, which encrypts `store` with the keys `k1`, `k2` and so on.
fn encrypted(site: &Site, name: &str, store: &str, keys: &[u8], layers_above: &str) {
    let keys = keys.iter().map(|number| {
        let file = site.path(&format!("k{number}"));
        fs::write(&file, number.to_string().repeat(64)).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        format!("{{ id = 'k{number}', file = 'k{number}' }}")
    });
    let keys = keys.collect::<Vec<_>>().join(", ");
    site.write(
        &format!("{name}.toml"),
        &format!("store = {store}\n[[layer]]\nencrypt = {{ keys = [{keys}] }}\n{layers_above}"),
    );
}

fn copy_directory(site: &Site, from: &str, to: &str) {
    run(Command::new("cp").args(["-a", &site.path(from), &site.path(to)])).expect(0);
}

#[test]
fn store_and_repository_work_without_the_old_key() {
    let site = Site::new();
    let use_keys = |keys: &[u8]| {
        encrypted(&site, "app", "'fs:data?durable=false'", keys, "[[layer]]\ncompress = { codec = 'lz4' }");
        encrypted(&site, "backup", "'fs:backup?durable=false'", keys, "");
    };
    let app = |arguments: &str| site.run(&format!("--store app.toml {arguments}"));
    let large = "large".repeat(500);
    use_keys(&[1]);
    site.run("init backup.toml").expect(0);
    app("init").expect(0);
    app(&format!("put a {large} --attribute owner=ada")).expect(0);
    let work = [
        "lock job -- true",
        "ids allocate orders 1",
        "snapshot create backup.toml",
        "snapshot prune backup.toml --keep 9",
    ];
    work.iter().for_each(|arguments| _ = app(arguments).expect(0));
    let first = site.run("snapshot list backup.toml --json").json();

    use_keys(&[2]);
    app("get a").expect_error(4, "`keys` in the stack file");
    app("rekey").expect(4);
    use_keys(&[2, 1]);
    let planned = app("rekey backup.toml -n --json").expect(1).json();
    assert_eq!(app("rekey backup.toml --dry-run --json").json(), planned);
    let done = app("rekey backup.toml").expect(0).stdout;
    assert!(done.contains(&format!("encrypted {} values", planned["rewritten"])), "{done}");
    assert!(
        done.contains("\"k1\" is needed by no value") && done.contains("not checked: programs"),
        "{done}"
    );

    use_keys(&[2]);
    site.run("--store fs:restored snapshot restore backup.toml").expect(0);
    assert_eq!(site.run("--store fs:restored get a").stdout, large);
    work.iter().for_each(|arguments| _ = app(arguments).expect(0));
    assert_eq!(app("stat a --json").json()["attributes"]["owner"], "ada");
    // New versions of its records must not make the store a copy.
    assert_eq!(site.run("snapshot list backup.toml --json").json_lines()[1]["store_id"], first["store_id"]);
}

#[test]
fn cold_values_keep_the_old_key_until_a_pass_deletes_them() {
    let site = Site::new();
    let tiered = "{ hot = 'fs:hot?durable=false', cold = 'fs:cold?durable=false', min-idle = '0s', min-bytes = '1', grace = '0s' }";
    let app = |arguments: &str| site.run(&format!("--store app.toml {arguments}"));
    encrypted(&site, "app", tiered, &[1], "");
    app("init").expect(0);
    site.write("backup.toml", "store = 'fs:backup'");
    site.run("init backup.toml").expect(0);
    for arguments in ["put a 1", "snapshot create backup.toml", "tier run"] {
        app(arguments).expect(0);
    }
    encrypted(&site, "app", tiered, &[2, 1], "");
    let needed = app("rekey --json").expect(1).json()["needed"].take();
    assert!(
        needed.as_array().unwrap().iter().all(|it| it["store"].as_str().unwrap().contains("cold")),
        "{needed}"
    );
    app("tier run").expect(0);
    app("tier run").expect(0);
    app("rekey").expect(0);
    encrypted(&site, "app", tiered, &[2], "");
    assert_eq!(app("get a").stdout, "1");
    assert_eq!(app("snapshot create fs:backup --json").expect(0).json()["is_of_a_copy"], false);
}

#[test]
fn snapshot_by_url_is_reported_and_restored_by_url() {
    let site = Site::new();
    encrypted(&site, "app", "'fs:data?durable=false'", &[1], "");
    site.run("init app.toml").expect(0);
    site.run("--store app.toml put a 1").expect(0);
    site.run("init fs:backup").expect(0);
    assert!(site.run("--store fs:data snapshot create fs:backup").expect(0).stderr.contains("layer encrypt"));
    site.run("--store app.toml snapshot restore fs:backup --replace").expect_error(2, "encoded twice");
    encrypted(&site, "app", "'fs:data?durable=false'", &[2, 1], "");
    assert_eq!(
        site.run("--store app.toml rekey fs:backup --json").expect(1).json()["needed"][0]["kind"],
        "snapshots"
    );

    assert!(
        site.run("--store fs:restored snapshot restore fs:backup")
            .expect(0)
            .stderr
            .contains("no ids were skipped")
    );
    encrypted(&site, "new", "'fs:restored'", &[1], "");
    assert_eq!(site.run("--store new.toml get a").stdout, "1");
    site.run("--store new.toml ids allocate orders 1").expect(0);
}

#[test]
fn clone_prunes_no_snapshot_of_its_original() {
    let site = Site::new();
    site.run("init fs:backup").expect(0);
    for arguments in ["init", "put a 1", "snapshot create fs:backup", "snapshot create fs:backup"] {
        site.run(&format!("--store fs:production {arguments}")).expect(0);
    }
    copy_directory(&site, "production", "staging");
    let pruned = site.run("--store fs:staging snapshot prune fs:backup --keep 1 --json").expect(0).json();
    assert_eq!(pruned["remaining"], 2);
}

#[test]
fn advice_for_a_plain_record_repairs_locks_and_ids() {
    let workspace = Workspace::new(
        r#"(umask 077; printf "%064d" 1 > key)
        printf "store = 'fs:data'\nlayer = [{ encrypt = { keys = [{ id = '1', file = 'key' }] } }]" > stack.toml
        $LH init fs:data; $LH --store fs:data put plain 1; $LH put a 1; $LH lock other -- true"#,
    );
    for (command, key) in [("lock job -- true", "_locks/job"), ("ids allocate o 10", "_cluster/ids/o/pool")] {
        workspace.run(&format!("$LH --store fs:data {command}")).expect(0);
        let error = workspace.run(&format!("$LH {command}")).expect(4).stderr;
        let advice = error.split('`').nth(1).unwrap().replace("leasehold", "$LH");
        let advice =
            advice.replace("ITS-STACK", "fs:data").replace("STACK", "stack.toml").replace("KEY", key);
        workspace.run(&format!("{advice}; $LH {command}")).expect(0);
    }
    assert_eq!(workspace.run("$LH ids allocate o 1 --json").expect(0).json()["start"], 20);
}

#[test]
fn old_key_is_needed_while_a_sibling_has_it() {
    for layers in ["$secret", "{ verify = {} }, $secret"] {
        let workspace = workspace(&format!(
            r#"regions="[{{ name = 'us', url = 'us', keys='a' }}, {{ name = 'eu', url = 'eu' }}]"
            for at in eu us; do stack $at.toml "{{ region = '$at', write-anywhere = 'm', regions = $regions }}" "{layers}"; done
            mv eu.toml stack.toml; $LH init; $LH maintain
            mv eu away; $LH --store us.toml put m old; mv away eu
            {ROTATE}; $LH put m new; $LH maintain"#
        ));
        assert!(workspace.run("$LH rekey").expect(1).stdout.contains("needed by siblings"));
        workspace.run("$LH geo conflicts --keep-current; $LH maintain --grace 0s; $LH rekey").expect(0);
    }
}
