//! The option `--skip-ids` of the commands that recover a store.

use clap::Args;
use leasehold_operations::ids::SkipIds;

/// Half of the range of a counter.
const MAX_MARGIN: u64 = 1 << 62;

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct SkipIdsArg {
    /// The number of ids that each sequence and counter skips [default: continue at a number from
    /// the clock, which is above those of earlier recoveries]
    #[arg(long = "skip-ids", value_name = "N", value_parser = parse_margin)]
    margin: Option<u64>,
}

impl From<SkipIdsArg> for SkipIds {
    fn from(SkipIdsArg { margin }: SkipIdsArg) -> Self {
        Self { margin }
    }
}

/// Parses the value of `--skip-ids`. No command can lower a sequence again.
pub(crate) fn parse_margin(text: &str) -> Result<u64, String> {
    match text.parse::<u64>().map_err(|error| error.to_string())? {
        margin @ ..=MAX_MARGIN => Ok(margin),
        _ => Err(format!("too few ids would remain; skip at most {MAX_MARGIN}")),
    }
}
