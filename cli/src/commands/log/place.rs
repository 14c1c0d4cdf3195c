//! A place in a log, as an argument names it.

use std::{fmt, str::FromStr, time::SystemTime};

use leasehold::{
    Clock, SystemClock,
    log::{Log, Position, Start},
};

use crate::{exit::CliError, output};

/// The forms of a place, as the help texts describe them.
pub(super) const HELP: &str = "\
A PLACE is one of these:
  start, end            in all partitions
  2026-03-01T12:00:00Z  the first message from this time on, in all partitions
  90m                   the same for the time that was so long ago
  0/1/17                GENERATION/PARTITION/OFFSET, in one partition
  17                    an offset, if the log has only one partition";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Place {
    Start,
    End,
    Time(SystemTime),
    Position(Position),
    /// An offset in the only partition.
    Offset(u64),
}

impl Place {
    /// Returns the position in each partition that has the place.
    pub(super) async fn positions(self, log: &Log) -> Result<Vec<Position>, CliError> {
        Ok(match self {
            Self::Start => log.status().await?.partitions.iter().map(|partition| partition.first).collect(),
            Self::End => log.end_positions().await?,
            Self::Time(time) => log.positions_at(time).await?,
            Self::Position(position) => vec![position],
            Self::Offset(offset) => vec![in_only_partition(log, offset).await?],
        })
    }

    /// Returns the place as the start of a group.
    pub(super) async fn to_start(self, log: &Log) -> Result<Start, CliError> {
        Ok(match self {
            Self::Start => Start::First,
            Self::End => Start::End,
            Self::Time(time) => Start::Time(time),
            Self::Position(position) => Start::Position(position),
            Self::Offset(offset) => Start::Position(in_only_partition(log, offset).await?),
        })
    }
}

pub(super) async fn in_only_partition(log: &Log, offset: u64) -> Result<Position, CliError> {
    match log.end_positions().await?[..] {
        [only] => Ok(Position::new(only.generation, only.partition, offset)),
        _ => Err(CliError::usage(
            "the log has several partitions; give a position as leasehold log show prints it, such as 0/1/17",
        )),
    }
}

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ago = || SystemClock.wall().checked_sub(humantime::parse_duration(text).ok()?);
        match (text, text.parse(), text.parse()) {
            ("start", ..) => Ok(Self::Start),
            ("end", ..) => Ok(Self::End),
            (_, Ok(offset), _) => Ok(Self::Offset(offset)),
            (_, _, Ok(position)) => Ok(Self::Position(position)),
            _ => humantime::parse_rfc3339(text).ok().or_else(ago).map(Self::Time).ok_or(
                "write start, end, an offset such as 17, GENERATION/PARTITION/OFFSET, a time in UTC such as \
                 2026-03-01T12:00:00Z, or an age such as 90m",
            ),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("the start"),
            Self::End => f.write_str("the end"),
            Self::Time(time) => f.write_str(&output::rfc3339(*time)),
            Self::Position(position) => position.fmt(f),
            Self::Offset(offset) => write!(f, "offset {offset}"),
        }
    }
}
