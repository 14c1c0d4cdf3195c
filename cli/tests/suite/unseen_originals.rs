//! Originals that are in use, but are not found under their recorded names.

use crate::{conformance::Bucket, outer_stores::serve, second_generation::workspace};

const TIERED: &str = "{ hot = 'first', cold = 'second', min-idle = '0s', min-bytes = '1KiB' }";
const MIRROR: &str = "{ home = 'first', copies = ['second'] }";
const ROUTE: &str = "[{ keys = 'a', url = 'second' }, { url = 'first' }]";

#[test]
fn missing_cold_store_is_no_move_to_its_clone() {
    for scheme in ["fs:", "sqlite:"].into_iter().filter(|it| *it == "fs:" || cfg!(feature = "sqlite")) {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{}"; sed s/second/clone/ stack.toml > staging.toml
            seq 1000 > value; $LH put a - < value; cp -a second clone; mv second renamed"#,
            TIERED.replace("second", &format!("{scheme}second"))
        ));
        workspace.run("$LH maintain staging.toml").expect_error(2, "is a clone of that");
        // With a new name of the hot store, only the tier run itself notices the clone.
        workspace.run("mv first hot; sed s/first/hot/ staging.toml > next.toml").expect(0);
        workspace.run("$LH tier run next.toml").expect_error(2, "is a clone of that");
        let renamed = "sed s/clone/renamed/ next.toml > stack.toml; $LH maintain && $LH get a | cmp - value";
        workspace.run(renamed).expect(0);
    }
}

#[test]
fn copied_cold_store_needs_adopt_only_at_a_new_path() {
    let workspace =
        workspace(&format!(r#"stack stack.toml "{TIERED}"; seq 1000 | $LH put a -; $LH maintain"#));
    workspace.run("cp -a second new; rm -r second; mv new second; $LH maintain").expect(0);
    workspace.run("mv second third; sed s/second/third/ stack.toml > 3.toml; $LH maintain 3.toml").expect(0);
    workspace.run("cp -a third second; rm -r third; $LH maintain").expect_error(2, "leasehold adopt");
    workspace.run("$LH adopt && $LH maintain && $LH check --read").expect(0);
}

#[test]
fn path_of_a_served_store_is_no_clone_of_it() {
    for store in [TIERED, MIRROR] {
        let workspace = workspace(&format!(r#"$LH init second; stack paths.toml "{store}""#));
        let (_server, settings) = serve(&workspace, "second");
        let run = |script: &str| workspace.run(&format!("{settings}; {script}"));
        run("sed s,second,$server, paths.toml > stack.toml; $LH put a 1; $LH maintain").expect(0);
        run("cp -a first clone; sed s/first/clone/ paths.toml > half.toml").expect(0);
        run("$LH adopt half.toml").expect_error(2, "is shared with");
        run("cp -a second other; sed s/second/other/ half.toml > staging.toml; $LH adopt staging.toml")
            .expect(0);
        run("$LH maintain && $LH maintain staging.toml").expect(0);
    }
}

#[test]
fn clone_from_another_service_writes_to_no_peer() {
    let bucket = Bucket::start();
    for (url, files) in [("$server", "data"), ("s3://tests", "$objects")] {
        let workspace = workspace(&format!(r#"$LH init data; stack half.toml "{ROUTE}""#));
        let (_server, settings) = serve(&workspace, "data");
        let run = |script: &str| workspace.run(&format!("{settings}; {}; {script}", bucket.shell_settings()));
        run(&format!("sed s,second,{url}, half.toml > stack.toml; $LH put b 1; $LH maintain")).expect(0);
        run(&format!(r#"cp -a "{files}" second; $LH init second"#)).expect(0);
        run("$LH --store half.toml put b 2").expect_error(2, "cannot be checked");
        assert_eq!(run("$LH get b").expect(0).stdout, "1");
        run("$LH adopt half.toml --force && $LH --store half.toml put b 2").expect(0);
    }
}

#[test]
fn served_clone_writes_to_no_peer() {
    let workspace = workspace(&format!(r#"stack stack.toml "{ROUTE}"; $LH put b 1; cp -a second clone"#));
    let (_server, settings) = serve(&workspace, "clone");
    workspace
        .run(&format!(
            "{settings}; sed s,second,$server, stack.toml > half.toml; $LH --store half.toml put b 2"
        ))
        .expect_error(2, "is a clone of");
}

#[test]
fn primary_that_has_lost_an_inner_replica_is_not_lost() {
    let workspace = workspace(&format!(
        r#"stack inner.toml "{{ home = 'a', copies = ['b', 'c'] }}"; stack new.toml "{MIRROR}"
        sed s/first/inner.toml/ new.toml > stack.toml; $LH put a 1; $LH maintain; rm -r b c"#
    ));
    workspace.run("$LH mirror restore new.toml").expect_error(2, "still exists");
}
