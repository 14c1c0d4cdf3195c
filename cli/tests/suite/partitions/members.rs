//! Partitions that are outdated, or contain keys of other stores.

use crate::support::workspace::{STACKS, workspace};

#[test]
fn image_of_a_partition_that_has_just_joined_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "{ partitions = ['a', 'b'] }"; $LH init; $LH put a 1; $LH maintain
        stack stack.toml "{ partitions = ['a', 'b', 'c'] }"; $LH init; cp -a c image
        $LH maintain; rm -r c; mv image c"#,
    );
    workspace.run("$LH partitions status").expect(2);
}

#[test]
fn move_of_partitions_leaves_a_later_inner_store_whole() {
    let workspace = workspace(
        r#"stack stack.toml "{ partitions = ['one', 'two'] }"; $LH init; stack inner.toml "'one'" "$app"
        stack outer.toml "{ partitions = ['one', 'two', 'three'] }"; $LH init outer.toml
        stack through.toml "{ partitions = ['one', 'two', 'three'] }" "$app"
        mkdir files; (cd files; touch $(seq 30)); $LH init data; $LH --store data import files; $LH --store data snapshot create through.toml"#,
    );
    workspace.run("$LH partitions move outer.toml --dry-run").expect(0);
    let mirror =
        r#"sed -i s/app/replica/ inner.toml; stack mirror.toml "{ home = 'data', copies = ['inner.toml'] }""#;
    workspace.run(&format!("{STACKS}{mirror}; $LH init mirror.toml; $LH maintain mirror.toml")).expect(0);
    for flag in ["--dry-run", ""] {
        workspace
            .run(&format!("$LH partitions move outer.toml -q {flag}"))
            .expect_error(2, "the keys that move");
    }
}
