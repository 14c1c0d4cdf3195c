//! The command `log read`.

use std::mem;

use clap::Args;
use futures_util::FutureExt;
use leasehold::log::Reader;
use leasehold_operations::logs::addresses::open_log;

use super::{
    encoding::to_json,
    place::{self, Place},
    wait_for_log,
};
use crate::{exit::CliError, operation::context, output, store};

/// The size at which the output is printed, although more messages are ready.
const MAX_BUFFERED_BYTES: usize = 64 << 10;

#[derive(Args, Debug)]
#[command(after_help = format!("\
Prints each value and a newline. Values can contain newlines, so use --json for such values. It \
prints a value as \"value\" if it is UTF-8 text, and otherwise as \"value_base64\".

Exits with 2 if the next message was removed, and with 4 if it is damaged. Nothing is skipped.

{}

Examples:
  leasehold log read audit --from 1000 --count 10
  leasehold log read audit --from end --follow --json", place::HELP))]
pub(super) struct ReadArgs {
    /// The name of the log
    name: String,
    /// The first message. With a position, only its partition is read
    #[arg(long, value_name = "PLACE", default_value = "start")]
    from: Place,
    /// Wait for new messages, and for a log that does not exist yet
    #[arg(short, long)]
    follow: bool,
    /// End after this number of messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Print a line of JSON for each message, with its position, time and key
    #[arg(long)]
    json: bool,
}

impl ReadArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let mut reader = tokio::select! {
            biased;
            reader = self.reader(url) => reader?,
            () = output::stdout_closed(), if self.follow => return Ok(()),
        };
        let mut buffer = Vec::new();
        for _ in 0..self.count.unwrap_or(u64::MAX) {
            let ready = reader.next().now_or_never();
            let prints = !matches!(ready, Some(Ok(Some(_)))) || buffer.len() >= MAX_BUFFERED_BYTES;
            if prints && !output::print_bytes(&mem::take(&mut buffer))? {
                return Ok(());
            }
            let next = match ready {
                Some(next) => next,
                None => tokio::select! {
                    next = reader.next() => next,
                    () = output::stdout_closed() => return Ok(()),
                },
            };
            match next? {
                Some(message) if self.json => buffer.extend(to_json(&message).to_string().bytes()),
                Some(message) => buffer.extend_from_slice(&message.value),
                None if self.follow => {
                    output::print_note("the partition is closed; see the new ones with leasehold log show");
                    break;
                }
                None => break,
            }
            buffer.push(b'\n');
        }
        output::print_bytes(&buffer).map(drop)
    }

    async fn reader(&self, url: &str) -> Result<Reader, CliError> {
        let (log, from) = match self.follow {
            true => wait_for_log(&store::open_existing(url).await?, &self.name, self.from).await?,
            false => (open_log(context(), url, &self.name).await?, self.from),
        };
        let reader = match from {
            Place::Start => log.read_all(),
            Place::End | Place::Time(_) => log.read_from(from.positions(&log).await?),
            Place::Position(position) => log.read(position),
            Place::Offset(offset) => log.read(place::in_only_partition(&log, offset).await?),
        };
        Ok(if self.follow { reader.follow() } else { reader })
    }
}
