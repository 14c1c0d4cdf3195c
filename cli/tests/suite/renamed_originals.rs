//! Clones whose original has received another URL after they were made.

use crate::second_generation::workspace;

#[test]
fn earlier_clone_or_released_store_takes_no_blocks() {
    let migrate = "$LH migrate old.toml stack.toml --offline; $LH log repair jobs --adopt";
    for layer in ["", "$app", "$secret"] {
        for (steps, former) in [
            ("mv old stack".to_owned(), "clone"),
            (format!("{migrate}; rm -r old"), "clone"),
            (format!("{migrate}; $LH migrate old.toml --release"), "old"),
        ] {
            let workspace = workspace(&format!(
                r#"for name in old stack clone blocks; do stack $name.toml "'$name'" "{layer}"; done
                $LH --store old.toml log create jobs --block-store blocks.toml; cp -a old clone
                {steps}; seq 3 | $LH log append jobs; $LH maintain"#
            ));
            let adopt = format!("$LH --store {former}.toml log repair jobs --adopt");
            workspace.run(&adopt).expect_error(2, "still exists");
            workspace.run(&format!("$LH log show jobs; rm -r stack; {adopt}")).expect(0);
        }
    }
}
