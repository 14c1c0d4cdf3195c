//! Stack files that would combine a store which programs still use alone.

use crate::support::workspace::workspace;

const DRAFTS: [&str; 5] = [
    "{ old = 'data', new = 'new' }",
    "{ partitions = ['data', 'new'] }",
    "{ hot = 'data', cold = 'new' }",
    "{ home = 'data', copies = ['new'] }",
    "[{ keys = 'b', url = 'new' }, { url = 'data' }]",
];

#[test]
fn dry_run_combines_no_stores() {
    let own =
        ["migrate stack.toml blocks -n", "partitions plan", "tier run -n", "mirror run -n", "del -r a -n"];
    for (draft, own) in DRAFTS.into_iter().zip(own) {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{draft}"; $LH init data; $LH --store data put a 1; $LH init new"#
        ));
        let before = workspace.files();
        for command in [own, "stack", "export files -n", "snapshot prune stack.toml --keep 1 -n"] {
            workspace.run(&format!("$LH {command}")).expect(0);
            workspace.assert_unchanged(&before);
        }
    }
}

#[test]
fn job_combines_no_used_store() {
    for (draft, usage) in
        DRAFTS.into_iter().zip(["put a 1", "log create jobs", "ids allocate a 1"].iter().cycle())
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{draft}"; $LH init data; $LH --store data {usage}; $LH init new"#
        ));
        let before = workspace.files();
        for command in ["maintain", "snapshot create backup", "adopt -n", "detach"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "not combined");
            workspace.assert_unchanged(&before);
        }
    }
}

#[test]
fn first_store_is_detached_only_with_all_partitions() {
    for layer in ["", "$secret"] {
        let workspace = workspace(&format!(
            r#"stack alone.toml "'data'" "{layer}"; $LH init alone.toml; $LH --store alone.toml put a 1; $LH init new
            stack stack.toml "{{ partitions = ['data', 'new'] }}" "{layer}"; $LH init; $LH put b 2
            stack divided.toml "{{ partitions = ['one', 'two'] }}"; $LH init divided.toml; for key in a b c d; do $LH --store divided.toml put $key 1; done"#
        ));
        workspace.run("$LH detach one --force").expect_error(2, "only a part");
        workspace.run("$LH detach alone.toml --force").expect(0);
        let alone =
            "export LEASEHOLD_STORE=alone.toml; $LH lock job -- $LH get b; $LH snapshot create backup.toml";
        workspace.run(alone).expect(0);
        workspace.run("$LH put c 3").expect_error(2, "not combined with these other stores");
    }
}

#[test]
fn change_of_routes_refuses_a_store_inside_another() {
    let workspace = workspace(
        r#"stack moved.toml "{ old = 'old', new = 'data' }"; $LH init old; $LH --store old put a 1; $LH migrate old data --offline
        $LH init moved.toml; $LH --store moved.toml put a 2; stack mirror.toml "{ home = 'other', copies = ['missing'] }"; $LH init other; $LH --store other put a 1
        for name in data moved.toml mirror.toml; do
            stack to-${name%.toml}.toml "[{ keys = 'b', url = 'fast' }, { url = '$name' }]"
        done"#,
    );
    let before = workspace.files();
    for routes in ["moved.toml to-data.toml", "data to-moved.toml", "other to-mirror.toml"] {
        workspace.run(&format!("$LH routes change {routes}")).expect_error(2, "two different stores");
        workspace.assert_unchanged(&before);
    }
    workspace.run("$LH routes change moved.toml to-moved.toml").expect(0);
    assert_eq!(workspace.run("rm -r old; $LH --store to-moved.toml get a").expect(0).stdout, "2");
    let jobs = "$LH put a 3; $LH del a; $LH put c 1; $LH maintain; $LH snapshot create backup; $LH check --repository backup";
    workspace.run(&format!("export LEASEHOLD_STORE=to-moved.toml; {jobs}")).expect(0);
}
