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
fn preview_combines_no_stores() {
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
