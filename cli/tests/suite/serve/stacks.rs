//! Jobs on a server whose stack file they cannot see.

use std::os::unix::fs::PermissionsExt;

use crate::support::site::{Site, token};

#[test]
fn jobs_name_what_is_behind_a_server() {
    let site = Site::new();
    site.write(
        "server.toml",
        "store = { home = 'data', copies = ['replica'] }
        layer = [{ cache = { mode = 'bounded-staleness', capacity = '1MiB', max-age = '1h' } }]",
    );
    site.run("init server.toml").expect(0);
    site.run("init backup").expect(0);
    site.write("tokens.toml", &token("secret", "read-write"));
    let (_server, address) =
        site.start("serve store --store server.toml --listen 127.0.0.1:0 --tokens tokens.toml");
    std::fs::write(site.path("key"), "1".repeat(64)).unwrap();
    std::fs::set_permissions(site.path("key"), PermissionsExt::from_mode(0o600)).unwrap();
    let layer = "layer = [{ encrypt = { keys = [{ id = '1', file = 'key' }] } }]";
    site.write("client.toml", &format!("store = 'leasehold://{address}'\n{layer}"));
    let output = |command: &str| {
        let outcome = site.run_with_token("secret", &format!("--store client.toml {command}")).expect(0);
        outcome.stdout + &outcome.stderr
    };
    output("put a 1");
    for command in ["maintain", "check", "rekey"] {
        assert!(output(command).contains("behind a server"), "{command}");
    }
    site.write("backup.toml", &format!("store = 'backup'\n{layer}"));
    // The snapshot asks the server for the latest values.
    assert!(!output("snapshot create backup.toml").contains("can have old values"));
}

#[test]
fn values_of_a_decrypting_server_reach_no_bare_url() {
    let site = Site::new();
    site.write("key", &"1".repeat(64));
    std::fs::set_permissions(site.path("key"), PermissionsExt::from_mode(0o600)).unwrap();
    site.write(
        "server.toml",
        "store = 'data'\nlayer = [{ encrypt = { keys = [{ id = '1', file = 'key' }] } }]",
    );
    site.run("init server.toml").expect(0);
    site.run("--store server.toml put a 1").expect(0);
    site.run("init backup").expect(0);
    site.write("tokens.toml", &token("secret", "read-write"));
    let (_server, address) =
        site.start("serve store --store server.toml --listen 127.0.0.1:0 --tokens tokens.toml");
    let run = |line: &str| site.run_with_token("secret", &format!("--store leasehold://{address} {line}"));
    assert!(run("stack").expect(0).stdout.starts_with("encrypt (on the server)"));
    site.write("mirror.toml", &format!("store = {{ home = 'leasehold://{address}', copies = ['replica'] }}"));
    for line in ["snapshot create backup", "init mirror.toml", &format!("migrate leasehold://{address} new")]
    {
        run(line).expect_error(2, "would receive them as plain text");
    }
    // The snapshot makes no clone, although the server encrypts its records.
    site.write("backup.toml", "store = 'backup'");
    run("snapshot create backup.toml").expect(0);
    site.run("check server.toml").expect(0);
}

#[test]
fn replica_inside_its_primary_is_refused_through_a_server() {
    let site = Site::new();
    site.run("init data").expect(0);
    site.run("--store data put a 1").expect(0);
    site.write("tokens.toml", &token("secret", "read-write"));
    let (_server, address) = site.start("serve store --store data --listen 127.0.0.1:0 --tokens tokens.toml");
    site.write(
        "mirror.toml",
        &format!("store = {{ home = 'data', copies = ['leasehold://{address}/replica'] }}"),
    );
    site.run_with_token("secret", "init mirror.toml").expect_error(2, "is inside of");
}

#[test]
fn snapshot_reuses_no_value_for_which_a_server_lacked_a_layer() {
    let site = Site::new();
    site.write("right.toml", "store = 'data'\nlayer = [{ compress = { codec = 'lz4' } }]");
    let value = "1".repeat(2_000);
    site.run("init right.toml").expect(0);
    site.run(&format!("--store right.toml put a {value}")).expect(0);
    site.run("init backup").expect(0);
    site.write("tokens.toml", &token("secret", "read-write"));
    for store in ["data", "right.toml"] {
        let (_server, address) =
            site.start(&format!("serve store --store {store} --listen 127.0.0.1:0 --tokens tokens.toml"));
        site.run_with_token(
            "secret",
            &format!("--store leasehold://{address} snapshot create backup --name app"),
        )
        .expect(0);
    }
    site.run("--store new snapshot restore backup").expect(0);
    assert_eq!(site.run("--store new get a").expect(0).stdout, value);
}
