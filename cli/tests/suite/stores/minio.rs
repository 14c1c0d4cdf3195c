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

#[test]
fn stack_prints_the_findings_of_the_test() {
    let Some((_server, workspace, settings)) = start() else { return };
    let run = |script: &str| workspace.run(&format!("{settings} export LEASEHOLD_STORE=$s3; {script}"));
    run("$LH stack | grep 'not tested'; $LH lock backup/db -- true").expect(0);
    run("$LH stack | grep 'cannot list both a and a/b'").expect(0);
    run("$LH lock backup -- true").expect_error(2, "\"_locks/backup/db\"");
    run("$LH put a 1; $LH --store \"$s3&check_nested_keys=false\" put a/b 2").expect(0);
    // The step of the manual for a server that was replaced.
    run("$LH del --recursive --force _leasehold/server/; $LH stack | grep 'not tested'").expect(0);
}
