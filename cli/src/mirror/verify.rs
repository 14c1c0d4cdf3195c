//! The command `mirror verify`: compares the primary with its replicas, and repairs differences.

use clap::Args;
use leasehold::layers::MirrorCheck;
use serde_json::json;

use super::{ChangeArgs, StackArgs, keys, print_kept, print_omitted};
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    progress::with_progress,
};

#[derive(Args, Debug)]
#[command(mut_arg("accept_older_home", |argument| argument.requires("heal")))]
#[command(mut_arg("replace_foreign", |argument| argument.requires("heal")))]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    stack: StackArgs,
    /// Read and compare all values, not only their versions
    #[arg(long)]
    contents: bool,
    /// Also replace damaged and old values, return lost data of logs and snapshots to the primary,
    /// and delete other values that it lacks
    #[arg(long)]
    heal: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

impl VerifyArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let ((stack, opened), mut code) = (self.stack.open_stack(url).await?, 0);
        for mirror in &opened.mirrors {
            let check = Box::pin(async {
                match (self.contents, self.heal) {
                    (_, true) => mirror.heal_with(self.change.options()).await,
                    (true, false) => mirror.verify_contents().await,
                    (false, false) => mirror.verify().await,
                }
            });
            let result = with_progress(check, || self.describe(&mirror.check_progress())).await;
            print_kept(mirror.check_progress().kept, self.change.dry_run);
            code = code.max(self.print(&result?)?);
        }
        self.change.finish(&stack, &opened).await?;
        Ok(code)
    }

    /// Prints the result, and returns the exit code.
    fn print(&self, check: &MirrorCheck) -> Result<u8, CliError> {
        if self.stack.json {
            output::print_json(&json!({
                "compared": check.compared,
                "different": check.different,
                "healed": check.healed,
                "keys": check.keys.iter().map(|key| key.as_str()).collect::<Vec<_>>(),
                "deleted": check.deleted,
                "kept": check.kept,
                "omitted": check.omitted,
                "dry_run": self.change.dry_run,
            }))?;
        } else {
            for key in &check.keys {
                output::print_line(key.as_str())?;
            }
            output::print_note(&self.describe(check));
        }
        if self.heal && !self.change.dry_run && self.remaining(check) > 0 {
            output::print_note(
                "if a value is damaged in the primary, read it in a replica, through the same layers, and write it again",
            );
        }
        print_omitted(check.omitted);
        Ok(if self.remaining(check) == 0 && check.omitted == 0 { 0 } else { EXIT_FAILED })
    }

    fn describe(&self, check: &MirrorCheck) -> String {
        let would = if self.change.dry_run { "would be " } else { "" };
        let (compared, repaired) = (keys(check.compared), check.healed - check.deleted);
        let mut text =
            format!("compared {compared}: {} different, {repaired} {would}repaired", self.remaining(check));
        if check.deleted > 0 {
            text += &format!(", {} {would}deleted", check.deleted);
        }
        text
    }

    /// Returns the number of keys that still differ.
    fn remaining(&self, check: &MirrorCheck) -> u64 {
        if self.change.dry_run { check.different } else { check.different - check.healed }
    }
}
