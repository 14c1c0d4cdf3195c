//! Stack files that would combine a store which programs still use alone.

use crate::second_generation::workspace;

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
        let workspace =
            workspace(&format!(r#"stack stack.toml "{draft}"; $LH --store data put a 1; $LH init new"#));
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
            r#"stack alone.toml "'data'" "{layer}"; $LH --store alone.toml put a 1; $LH init new
            stack stack.toml "{{ partitions = ['data', 'new'] }}" "{layer}"; $LH put b 2
            stack divided.toml "{{ partitions = ['one', 'two'] }}"; for key in a b c d; do $LH --store divided.toml put $key 1; done"#
        ));
        workspace.run("$LH detach one --force").expect_error(2, "only a part");
        workspace.run("$LH detach alone.toml --force").expect(0);
        let alone =
            "export LEASEHOLD_STORE=alone.toml; $LH lock job -- $LH get b; $LH snapshot create backup";
        workspace.run(alone).expect(0);
        workspace.run("$LH put c 3").expect_error(2, "not combined with these other stores");
    }
}
