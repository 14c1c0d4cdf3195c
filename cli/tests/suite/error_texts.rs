//! Errors repeat no secret, and the commands that they suggest work in a shell.

use crate::support::workspace::workspace;

#[test]
fn secret_in_a_node_file_is_not_repeated() {
    let workspace = workspace(
        r#"echo 'token = "hunter2"' > unknown.toml; echo 'tls = "hunter2"' > type.toml
        echo 'tokens = hunter2' > syntax.toml"#,
    );
    for file in ["unknown.toml", "type.toml", "syntax.toml"] {
        let outcome = workspace.run(&format!("$LH node init {file}")).expect(2);
        assert!(!outcome.stderr.contains("hunter2"), "{outcome:?}");
    }
}

#[test]
fn suggested_commands_are_quoted() {
    let workspace = workspace(
        r#"printf '%064d' 1 > 'my key'; chmod 644 'my key'
        echo 'store = "data"' > s.toml; echo "layer = [{ encrypt = { keys = [{ id = '1', file = 'my key' }] } }]" >> s.toml
        printf 'name = "a"\ndirectory = "a"\n' > 'my node.toml'"#,
    );
    let stderr = workspace.run("$LH init s.toml; $LH --store s.toml put a 1").expect(2).stderr;
    let (advice, command) = stderr.split_once("run: ").unwrap();
    assert!(advice.contains("defaultMode: 0440"), "{stderr}");
    workspace.run(&format!("{command} $LH init s.toml")).expect(0);
    assert!(
        workspace.run("$LH node init 'my node.toml'").expect(0).stderr.contains("node run 'my node.toml'")
    );
}

#[test]
fn errors_name_the_flaw_of_a_file() {
    let workspace = workspace(
        r#"printf '\377\376s\0' > wide.toml; printf '#!/bin/sh\r\n' > job; chmod +x job
        $LH init data; $LH --store data log create l"#,
    );
    for (command, code, cause) in [
        ("$LH --store wide.toml ls", 2, "save it as UTF-8"),
        ("$LH --store data lock l -- ./job", 127, "CRLF"),
        ("$LH --store data update k -- ./job", 127, "CRLF"),
        (r#"echo '{"value":"a",}' | $LH --store data log append l --input json"#, 2, "trailing comma"),
    ] {
        let stderr = workspace.run(command).expect(code).stderr;
        assert!(stderr.contains(cause), "{command}: {stderr}");
    }
}
