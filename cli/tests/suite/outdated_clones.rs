//! The adoption of a clone that was made before the last writes of its original.

use crate::second_generation::workspace;

#[test]
fn forced_adoption_gives_up_no_write_of_the_original() {
    for store in [
        "[{ keys = 'a/**', url = 'data' }, { url = 'rest' }]",
        "{ partitions = ['rest', 'data'] }",
        "{ hot = 'data', cold = 'rest' }",
    ] {
        for keys in ["a/old", "a/new"] {
            let workspace = workspace(&format!(
                r#"stack stack.toml "{store}"; sed s/data/moved/ stack.toml > moved.toml; mkdir values
                fill() {{ for n in $(seq 40); do echo $2 > values/$n; done; $LH import values --replace --prefix $1; }}
                fill a/old 1; $LH maintain; cp -a data moved; fill {keys} 2"#
            ));
            workspace.run("$LH adopt moved.toml --force").expect_error(2, "lacks later writes");
            workspace.run("$LH adopt moved.toml --force --accept-older --dry-run && $LH check").expect(0);
            // An archive has no exact times.
            workspace.run("rm -r moved; mkdir moved; tar -cf - -C data . | tar -xf - -C moved").expect(0);
            workspace.run("$LH adopt moved.toml --force && $LH check --read moved.toml").expect(0);
        }
    }
}

#[test]
fn adoption_with_missing_cold_values_is_no_success() {
    for (change, flag) in
        [("rm -r first", "--accept-older"), ("cp -a data new; rm -r data first; mv new data", "")]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'data', cold = 'first', min-idle = '0s', min-bytes = '2KiB' }}"
            sed s/first/second/ stack.toml > moved.toml; seq 2000 > value; $LH put a @value; $LH maintain
            $LH put b @value; cp -a first second; $LH maintain; {change}"#
        ));
        assert!(
            workspace.run(&format!("$LH adopt moved.toml {flag}")).expect(4).stderr.contains("lacks 1 value")
        );
        workspace.run("$LH --store moved.toml get a | cmp - value").expect(0);
    }
}
