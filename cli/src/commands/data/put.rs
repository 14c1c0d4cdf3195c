//! The command `put`.

use clap::Args;
use leasehold::{Attributes, Precondition, Version};
use serde_json::json;

use super::internal_keys::ForceArg;
use crate::{
    exit::CliError,
    input::Input,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
VALUE is the value itself. @FILE stores the content of a file, - stores stdin, and @@TEXT stores \
text that starts with @.

Exits with 1 if --if-absent or --if-match prevents the write.

Examples:
  leasehold put users/42 ada
  leasehold put index.html @index.html --attribute content-type=text/html")]
pub(crate) struct PutArgs {
    /// The key, such as users/42
    key: String,
    /// The value: TEXT, @FILE, or - for stdin
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Store an attribute with the value; can be repeated. Attributes of the previous value are
    /// removed
    #[arg(long = "attribute", value_name = "NAME=VALUE")]
    attributes: Vec<String>,
    /// Write only if the key does not exist
    #[arg(long, conflicts_with = "if_match")]
    if_absent: bool,
    /// Write only if the stored value has this version
    #[arg(long, value_name = "VERSION")]
    if_match: Option<String>,
    #[command(flatten)]
    force: ForceArg,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl PutArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let key = self.force.parse(&self.key)?;
        let attributes = parse_attributes(&self.attributes)?;
        let body = Input::from(&*self.value).body().await?;
        let precondition = match self.if_match {
            Some(version) => Precondition::Matches(Version::new(version)),
            None if self.if_absent => Precondition::Absent,
            None => Precondition::None,
        };
        let store = store::open_existing(url).await?;
        let version = store.put(&key, body).precondition(precondition).attributes(attributes).await?;
        store.flush().await?;
        require_printed(match self.json {
            true => output::print_json(&json!({"key": self.key, "version": version.as_str()})),
            false => output::print_line(version.as_str()),
        })
    }
}

fn parse_attributes(pairs: &[String]) -> Result<Attributes, CliError> {
    let mut attributes = Attributes::new();
    for pair in pairs {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(CliError::usage(format!("{pair:?} has no \"=\"; use --attribute NAME=VALUE")));
        };
        if attributes.get(name).is_some() {
            return Err(CliError::usage(format!("the attribute {name:?} is given twice; give it once")));
        }
        attributes.insert(name, value)?;
    }
    Ok(attributes)
}
