//! The command `incr`.

use clap::Args;
use serde_json::json;

use super::internal_keys::ForceArg;
use crate::{
    exit::CliError,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(
    after_help = "The value is a decimal integer of 64 bits with a sign. A missing key counts as 0.\n\n\
                        Examples:\n  \
                        leasehold incr visits\n  \
                        leasehold incr stock -5"
)]
pub(crate) struct IncrArgs {
    /// The key, such as users/42
    key: String,
    /// The number to add, which can be negative
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    delta: i64,
    #[command(flatten)]
    force: ForceArg,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl IncrArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let key = self.force.parse(&self.key)?;
        let store = store::open_existing(url).await?;
        let sum = store.increment(&key, self.delta).await?;
        store.flush().await?;
        require_printed(match self.json {
            true => output::print_json(&json!({"key": self.key, "value": sum})),
            false => output::print_line(&sum.to_string()),
        })
    }
}
