//! Which stores count as clones, and which as originals.

use crate::support::workspace::workspace;

#[test]
fn original_is_found_after_the_directory_of_its_job_is_removed() {
    let workspace = workspace(
        r#"mkdir live job; stack live/stack.toml "{ hot = 'hot', cold = '$PWD/cold' }"; $LH init live/stack.toml
        $LH --store live/stack.toml put a 1; (cd job; $LH maintain ../live/stack.toml); rmdir job; cp -a live staging"#,
    );
    workspace.run("$LH tier recover staging/stack.toml").expect_error(2, "still exists");
}

#[test]
fn encrypted_store_that_migrated_by_url_has_clones() {
    let workspace = workspace(
        r#"for name in stack new clone blocks; do stack $name.toml "'$name'" "$secret"; done
        $LH init; $LH put a 1; $LH log create jobs --block-store blocks.toml; $LH migrate stack new --offline
        $LH adopt new.toml --force; $LH maintain new.toml; $LH --store new.toml log delete jobs
        cp -a new clone"#,
    );
    let create = "$LH --store clone.toml snapshot create backup.toml --json";
    assert_eq!(workspace.run(create).expect(0).json()["is_of_a_copy"], true);
    workspace.run("$LH detach clone.toml").expect(0);
    assert_eq!(workspace.run(create).expect(0).json()["is_of_a_copy"], false);
}

#[test]
fn adoption_of_an_original_says_so() {
    let outcome =
        workspace("$LH init data; $LH --store data put a 1; ln -s data staging").run("$LH adopt staging");
    assert!(outcome.expect(0).stderr.contains("not known to be a clone"));
}

#[test]
#[cfg(feature = "sqlite")]
fn copied_database_is_a_clone_and_a_renamed_one_is_not() {
    let workspace = crate::support::workspace::Workspace::new(
        r#"echo 'store = { home = "sqlite:data/db", copies = ["fs:replica"] }' > stack.toml
        mkdir data; $LH init; $LH put a 1; $LH maintain; $LH init backup; $LH snapshot create backup
        cp -a data clone; sed s/data/clone/ stack.toml > clone.toml"#,
    );
    assert!(workspace.run("$LH adopt clone.toml -n").expect(0).stdout.contains("make the clone"));
    workspace
        .run("$LH --store clone.toml snapshot create backup; $LH snapshot prune backup --keep 1")
        .expect(0);
    workspace.run("mv data moved; sed -i s/data/moved/ stack.toml").expect(0);
    workspace.run("$LH maintain; $LH check --repository backup").expect(0);
    workspace
        .run("cp -a moved data; rm -r moved; sed -i s/moved/data/ stack.toml; $LH adopt; $LH maintain")
        .expect(0);
}
