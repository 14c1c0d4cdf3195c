//! The command `stat`.

use clap::Args;
use leasehold::Metadata;

use super::{metadata_json, modified, not_found};
use crate::{exit::CliError, output, store};

#[derive(Args, Debug)]
#[command(after_help = "The value itself is not read. Exits with 1 if the key does not exist.")]
pub(crate) struct StatArgs {
    /// The key, such as users/42
    key: String,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl StatArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let store = store::open_existing(url).await?;
        let metadata = store.head(&self.key).await?.ok_or_else(|| not_found(&store, &self.key))?;
        if self.json {
            output::print_json(&metadata_json(&self.key, &metadata))?;
        } else {
            let Metadata { version, size, attributes, .. } = &metadata;
            let modified = modified(&metadata).unwrap_or_else(|| "unknown".to_owned());
            let mut lines = format!("version:  {version}\nsize:     {size} bytes\nmodified: {modified}");
            for (name, value) in attributes.iter() {
                lines.push_str(&format!("\nattribute {name}: {value}"));
            }
            output::print_line(&lines)?;
        }
        Ok(())
    }
}
