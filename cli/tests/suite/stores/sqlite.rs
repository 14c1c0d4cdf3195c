//! The file of an SQLite store after the command has ended.

use std::fs;

use crate::support::{site::Site, workspace::workspace};

/// A backup that copies only the database file would lose the writes in its `-wal` file.
#[test]
fn database_file_alone_has_all_writes() {
    let site = Site::new();
    let run = |database: &str, arguments: &str| site.run(&format!("--store sqlite:{database} {arguments}"));
    run("app.db", "init").expect(0);
    let writes = [
        ("put a 1", "a"),
        ("lock job -- true", "_locks/job"),
        ("elect chief -- true", "_cluster/elections/chief/leader"),
    ];
    // In about a quarter of their runs, `lock` and `elect` end while another thread has a handle.
    for (number, (write, key)) in writes.into_iter().cycle().take(60).enumerate() {
        run("app.db", write).expect(0);
        let copy = format!("{number}.db");
        fs::copy(site.path("app.db"), site.path(&copy)).unwrap();
        let get = format!("get {key}");
        assert_eq!(run(&copy, &get).stdout, run("app.db", &get).expect(0).stdout, "{write}");
    }
}

/// On ext4, the new file usually receives the inode of the deleted one.
#[test]
fn backup_in_the_place_of_the_deleted_file_is_a_clone() {
    for layer in ["", "$secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'sqlite:app.db'" "{layer}"; $LH init; $LH put a 1; $LH snapshot create backup.toml
            cp app.db saved; rm app.db; cp saved app.db"#
        ));
        assert!(workspace.run("$LH adopt -n").expect(0).stdout.contains("make the clone"));
    }
}

#[test]
fn cloned_route_of_files_is_detached_from_its_mirror() {
    let workspace = workspace(
        r#"mkdir live; stack live/route.toml "[{ keys = 'a', url = 'sqlite:one' }, { url = 'sqlite:two' }]"
        stack live/mirror.toml "{ home = 'route.toml', copies = ['../replica'] }"
        $LH init live/mirror.toml; $LH --store live/mirror.toml put a 1; $LH maintain live/mirror.toml; cp -a live clone"#,
    );
    workspace.run("$LH detach live/mirror.toml").expect_error(2, "not known to be a clone");
    workspace.run("$LH detach clone/mirror.toml; $LH check live/mirror.toml").expect(0);
}

#[test]
fn value_too_large_for_another_store_is_reported_at_once() {
    let workspace = workspace(
        r#"head -c 67108865 /dev/zero > large; $LH init data; $LH --store data put large @large
        stack route.toml "[{ keys = 'large', url = 'sqlite:new.db' }, { url = 'data' }]"
        stack stack.toml "{ home = 'primary', copies = ['sqlite:replica.db'] }"; $LH init"#,
    );
    for command in ["migrate data sqlite:new.db --offline", "routes change data route.toml"] {
        workspace.run(&format!("$LH {command} --dry-run")).expect_error(2, "accepts at most 67108864");
        workspace.run(&format!("$LH {command}")).expect_error(2, "accepts at most 67108864");
        workspace.run("$LH --store data put small 1").expect(0);
    }
    let warning = workspace.run("$LH put large @large").expect(0).stderr;
    assert_eq!(warning.matches("only the primary has \"large\"").count(), 1, "{warning}");
}
