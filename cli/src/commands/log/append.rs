//! The command `log append`.

use std::iter;

use clap::{Args, ValueEnum};
use futures_util::future::join_all;
use leasehold::{
    Error,
    log::{Log, Message, Position, Writer},
};
use serde_json::json;
use tokio::{
    io::{self, AsyncBufReadExt, AsyncReadExt, BufReader, Stdin},
    sync::mpsc,
};

use super::{encoding::from_json, opener};
use crate::{
    exit::{CliError, EXIT_UNKNOWN},
    output,
    signals::Signals,
    store,
};

/// The limit of a line. A message at its limit can be six times as long in JSON.
const MAX_LINE_BYTES: usize = 6 << 20;
/// The number of lines at which a chunk of the input is complete.
const MAX_CHUNK_LINES: usize = 4096;
/// The number of chunks that are read while the previous ones are appended.
const MAX_CHUNKS: usize = 16;
/// The start of a file that some editors write.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Messages with the numbers of their lines.
type Chunk = Vec<(u64, Message)>;

#[derive(Args, Debug)]
#[command(after_help = "\
Exits with 0 when all messages are stored. After an error or a signal, it prints the number of stored \
messages and the first line that failed. Exit code 3 means that this line and the next ones may be \
in the log.

A message has at most 960 KiB. Messages without a key use the partitions in turn.

Examples:
  leasehold log append audit
  leasehold log append jobs --key user-42
  leasehold log append images --input raw")]
pub(super) struct AppendArgs {
    /// The name of the log
    name: String,
    /// The format of stdin
    #[arg(long, value_name = "FORMAT", default_value = "lines")]
    input: Format,
    /// The key of messages that have none. Messages with the same key keep their order
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    key: Option<String>,
    /// Print the position of each message when it is stored
    #[arg(long)]
    positions: bool,
    /// Print each position as a line of JSON; implies --positions
    #[arg(long)]
    json: bool,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq)]
enum Format {
    /// A message for each line, without the newline. A carriage return before it stays
    Lines,
    /// A message for each line of JSON, as `read --json` prints it. Empty lines are skipped
    Json,
    /// One message with all bytes
    Raw,
}

impl AppendArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let open =
            async { Ok(Log::create(&store::open_existing(url).await?, &self.name).opener(&opener()).await?) };
        let not_opened =
            |error: CliError| CliError { message: format!("{}: {}", were_stored(0), error.message), ..error };
        let log = open.await.map_err(not_opened)?;
        let writer = log.writer();
        let (sender, chunks) = mpsc::channel(MAX_CHUNKS);
        let read = async { Ok::<_, CliError>(self.read(sender, writer.max_message_bytes()).await) };
        // The lines before an invalid one are appended. A failed append does not wait for stdin.
        let (read, stored) = tokio::try_join!(read, self.append(&writer, chunks))?;
        writer.close().await;
        read.map_err(|(line, error)| self.failed_at(line, stored, error))
    }

    /// Sends the messages on stdin in chunks. A chunk ends where a read would wait.
    ///
    /// Returns an error with the number of its line.
    async fn read(&self, chunks: mpsc::Sender<Chunk>, max_bytes: usize) -> Result<(), (u64, CliError)> {
        let (mut stdin, mut chunk) = (BufReader::with_capacity(256 << 10, io::stdin()), Vec::new());
        for number in 1.. {
            let line = self.read_line(&mut stdin).await;
            let is_end = self.input == Format::Raw || line.as_ref().is_ok_and(Vec::is_empty);
            let result = line.and_then(|line| self.parse(line, max_bytes).map_err(CliError::usage));
            let result = result.map(|message| chunk.extend(message.map(|message| (number, message))));
            let is_last = is_end || result.is_err();
            if is_last || chunk.len() == MAX_CHUNK_LINES || !stdin.buffer().contains(&b'\n') {
                // The receiver ends first only with an error, which cancels this function.
                let _ = chunks.send(std::mem::take(&mut chunk)).await;
            }
            if is_last {
                return result.map_err(|error| (number, error));
            }
        }
        Ok(())
    }

    /// Reads the bytes of one message. They are empty at the end of the input.
    async fn read_line(&self, stdin: &mut BufReader<Stdin>) -> Result<Vec<u8>, CliError> {
        let (mut limited, mut line) = (stdin.take(MAX_LINE_BYTES as u64), Vec::new());
        let read = match self.input {
            Format::Raw => limited.read_to_end(&mut line).await,
            Format::Lines | Format::Json => limited.read_until(b'\n', &mut line).await,
        };
        read.map(|_| line).map_err(|error| CliError::system("cannot read stdin", error))
    }

    /// Returns the message in `line` if it has one, or what is wrong with it.
    fn parse(&self, mut line: Vec<u8>, max_bytes: usize) -> Result<Option<Message>, String> {
        let too_large =
            || format!("the message exceeds {max_bytes} bytes; store it as a value, and append its key");
        let (key, value) = match self.input {
            _ if line.len() == MAX_LINE_BYTES => return Err(too_large()),
            Format::Raw => (None, line),
            Format::Json => match line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line).trim_ascii() {
                [] => return Ok(None),
                json => from_json(json)?,
            },
            Format::Lines if line.is_empty() => return Ok(None),
            Format::Lines => {
                line.pop_if(|last| *last == b'\n');
                (None, line)
            }
        };
        match key.or_else(|| self.key.clone().map(String::into_bytes)) {
            key if key.as_ref().map_or(0, Vec::len) + value.len() > max_bytes => Err(too_large()),
            Some(key) => Ok(Some(Message::new(value).key(key))),
            None => Ok(Some(Message::new(value))),
        }
    }

    /// Appends all chunks, and returns the number of their messages.
    async fn append(&self, writer: &Writer, mut chunks: mpsc::Receiver<Chunk>) -> Result<u64, CliError> {
        let (mut stored, mut next_line, mut signals) = (0, 1, Signals::receive()?);
        loop {
            let first = signals.run_until_terminated(async { Ok::<_, CliError>(chunks.recv().await) }).await;
            let Some(first) = first.inspect_err(|_| report_signal(&self.outcome(next_line, stored)))? else {
                return Ok(stored);
            };
            let messages = iter::once(first).chain(iter::from_fn(|| chunks.try_recv().ok())).flatten();
            let (lines, appends): (Vec<_>, Vec<_>) =
                messages.map(|(line, message)| (line, writer.append(message).into_future())).unzip();
            let (Some(&first), Some(&last)) = (lines.first(), lines.last()) else { continue };
            let results =
                signals.run_until_terminated(async { Ok::<_, CliError>(join_all(appends).await) }).await;
            let results = results.inspect_err(|_| report_signal(&unknown_outcome(first, last, stored)))?;
            next_line = last + 1;
            let positions = results.iter().map_while(|result| result.as_ref().ok());
            stored += results.iter().flatten().count() as u64;
            let line = |it: &Position| {
                if self.json {
                    format!("{}\n", json!({"position": it.to_string()}))
                } else {
                    format!("{it}\n")
                }
            };
            let printed = match self.positions || self.json {
                true => output::print_bytes(String::from_iter(positions.map(line)).as_bytes()),
                false => Ok(true),
            };
            self.check(&lines, &results, stored)?;
            output::require_printed(printed).map_err(|error| self.failed_at(next_line, stored, error))?;
        }
    }

    /// Returns an error for the first of `results` that has failed. `stored` counts all successes.
    fn check(&self, lines: &[u64], results: &[Result<Position, Error>], stored: u64) -> Result<(), CliError> {
        let Some((index, error)) =
            results.iter().enumerate().find_map(|(index, it)| Some((index, it.as_ref().err()?)))
        else {
            return Ok(());
        };
        let (error, line) = (CliError::from(error.clone()), lines[index]);
        // Another partition may have accepted a later line.
        let may_exist = |result: &Result<_, Error>| result.as_ref().err().is_none_or(Error::is_indeterminate);
        Err(match results.iter().rposition(may_exist) {
            Some(last) if last >= index => {
                let outcome = unknown_outcome(line, lines[last], stored);
                CliError::new(EXIT_UNKNOWN, format!("{outcome}: {}", error.message))
            }
            _ => self.failed_at(line, stored, error),
        })
    }

    /// Adds to `error` that exactly the `stored` messages before `line` are in the log.
    fn failed_at(&self, line: u64, stored: u64, error: CliError) -> CliError {
        CliError::new(error.code, format!("{}: {}", self.outcome(line, stored), error.message))
    }

    fn outcome(&self, line: u64, stored: u64) -> String {
        match self.input {
            Format::Raw => were_stored(stored),
            _ => format!("{}; only the lines before line {line} were appended", were_stored(stored)),
        }
    }
}

fn unknown_outcome(first: u64, last: u64, stored: u64) -> String {
    format!(
        "at least {}; lines {first} to {last} may be in the log, and later ones are not",
        were_stored(stored)
    )
}

fn report_signal(outcome: &str) {
    output::print_error(&format!("{outcome}: the command was interrupted"));
}

fn were_stored(count: u64) -> String {
    output::count(count, "message was stored", "messages were stored")
}
