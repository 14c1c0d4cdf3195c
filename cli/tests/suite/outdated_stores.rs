//! Backups that read from, or rely on, a store that lacks later writes.

use crate::second_generation::workspace;

#[test]
fn snapshot_in_a_lagging_region_has_the_last_writes() {
    let workspace = workspace(
        r#"regions="[{ name = 'us', url = 'us', keys = 'a' }, { name = 'eu', url = 'eu' }]"
        for at in eu us; do stack $at.toml "{ region = '$at', write-anywhere = 'm/*', regions = $regions }"; done
        LEASEHOLD_STORE=us.toml; $LH put a old; $LH put m/1 old; $LH maintain
        mv eu away; for key in a m/1 m/2; do $LH put $key new; done; mv away eu
        $LH --store eu.toml snapshot create backup; $LH --store trial snapshot restore backup"#,
    );
    assert_eq!(
        workspace.run("for key in a m/1 m/2; do $LH --store trial get $key; done").stdout,
        "new".repeat(3)
    );
}

#[test]
fn check_finds_a_lagging_replica_of_the_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack backup.toml "{ home = 'backup', copies = ['replica'] }"
        $LH put a 1; $LH init backup.toml; $LH maintain backup.toml
        mv replica away; $LH snapshot create backup.toml; mv away replica"#,
    );
    assert!(
        workspace.run("$LH check --repository backup.toml").expect(4).stderr.contains("A replica differs")
    );
    workspace.run("$LH maintain backup.toml; $LH check --repository backup.toml").expect(0);
}

#[test]
fn migrated_repository_is_reported_and_still_restores() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH migrate backup new --offline"#,
    );
    assert!(workspace.run("$LH check --repository backup").expect(4).stderr.contains("was migrated"));
    assert!(
        workspace.run("$LH --store trial snapshot restore backup").expect(0).stderr.contains("was migrated")
    );
    workspace.run("$LH check --repository new").expect(0);
}
