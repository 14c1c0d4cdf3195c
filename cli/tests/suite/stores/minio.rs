//! Jobs on MinIO, which hides the keys below another key.

use leasehold_testkit::minio::{ACCESS_KEY_ID, BUCKET, Minio, SECRET_ACCESS_KEY};

use crate::support::workspace::Workspace;

/// Creates the store `data`, which has 70 keys after the pair `users/42` and `users/42/avatar`.
///
/// Returns the shell commands after which `$s3` is an empty store on the server.
fn start() -> Option<(Minio, Workspace, String)> {
    let server = tokio::runtime::Runtime::new().unwrap().block_on(Minio::start())?;
    let settings = format!(
        "export AWS_ACCESS_KEY_ID={ACCESS_KEY_ID} AWS_SECRET_ACCESS_KEY={SECRET_ACCESS_KEY}
         s3='s3://{BUCKET}/app?region=us-east-1&endpoint=http://{}';",
        server.address()
    );
    let workspace = Workspace::new(
        "export LEASEHOLD_STORE=data; $LH init; $LH init backup; mkdir -p files/z
         for number in $(seq 70); do echo $number > files/z/$number; done
         $LH import files; $LH put users/42 user; $LH put users/42/avatar image",
    );
    Some((server, workspace, settings))
}

#[test]
fn job_reports_a_refused_key_and_copies_the_rest() {
    for job in [
        "$LH --store data snapshot create backup; $LH --store $s3 snapshot restore backup",
        "$LH migrate --offline data $s3",
        r#"echo "store = { home = 'data', copies = ['$s3'] }" > stack.toml; $LH init; $LH mirror run"#,
        r#"echo "store = [{ keys = ['users/**', 'z/**'], url = '$s3' }, { url = 'data' }]" > stack.toml
           $LH routes change data stack.toml"#,
        "$LH --store $s3 put users/42 user; mkdir -p files/users/42; echo > files/users/42/a
         $LH --store $s3 import files",
    ] {
        let Some((_server, workspace, settings)) = start() else { return };
        let outcome = workspace.run(&format!("{settings} {job}"));
        assert!(outcome.code != 0 && outcome.stderr.contains("has \"users/42"), "{job}: {outcome:?}");
        workspace.run(&format!("{settings} test $($LH --store $s3 ls z/ | wc -l) = 70")).expect(0);
    }
}

/// Such a server hides `a/b` only if `a` is in the same set, which depends on a hash of the keys.
#[test]
fn server_with_erasure_sets_refuses_nested_keys_in_each_prefix() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let Some(server) = runtime.block_on(Minio::start_with_erasure_sets()) else { return };
    let workspace = Workspace::new("true");
    for prefix in 0..8 {
        let script = format!(
            "export AWS_ACCESS_KEY_ID={ACCESS_KEY_ID} AWS_SECRET_ACCESS_KEY={SECRET_ACCESS_KEY}
             export LEASEHOLD_STORE='s3://{BUCKET}/{prefix}?region=us-east-1&endpoint=http://{}'
             {{ $LH init; $LH put users/42 user; }} > /dev/null 2>&1; $LH put users/42/avatar image",
            server.address()
        );
        workspace.run(&script).expect_error(2, "has \"users/42\"");
    }
}

#[test]
fn tombstone_in_a_replica_blocks_no_key() {
    let Some((_server, workspace, settings)) = start() else { return };
    let script = format!(
        r#"{settings} echo "store = {{ home = 'home', copies = ['$s3'] }}" > stack.toml; $LH init
        $LH del tmp; $LH put tmp/1 one; $LH del tmp; $LH mirror run > /dev/null; $LH --store $s3 ls"#
    );
    let outcome = workspace.run(&script).expect(0);
    assert!(outcome.stdout.ends_with("tmp/1\n") && !outcome.stderr.contains("warning"), "{outcome:?}");
}

#[test]
fn stack_prints_the_findings_of_the_test() {
    let Some((_server, workspace, settings)) = start() else { return };
    let run = |script: &str| workspace.run(&format!("{settings} export LEASEHOLD_STORE=$s3; {script}"));
    run("$LH stack | grep 'not tested'; $LH lock backup/db -- true").expect(0);
    run("$LH stack | grep 'cannot list both a and a/b'").expect(0);
    run("$LH lock backup -- true").expect_error(2, "\"_locks/backup/db\" as the record of a lock");
    run("$LH lock backup.all -- true").expect(0);
    run("$LH put a 1; $LH --store \"$s3&check_nested_keys=false\" put a/b 2").expect(0);
    // The step of the manual for a server that was replaced.
    run("$LH del --recursive --force _leasehold/server/; $LH stack | grep 'not tested'").expect(0);
}

/// Such a put is too large for a condition, which the list of the keys would otherwise need.
#[test]
fn import_with_replace_writes_a_large_new_file() {
    let Some((_server, workspace, settings)) = start() else { return };
    let script = "truncate -s 257M files/z/large; $LH --store $s3 import files --replace";
    workspace.run(&format!("{settings} {script}")).expect(0);
}
