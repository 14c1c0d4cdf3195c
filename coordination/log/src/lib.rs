//! An ordered list of messages that many processes append to and follow, on any store.
//!
//! A log needs no broker. It needs a [`Store`](leasehold_core::Store) that is `Linearizable` and
//! has `ConditionalPut`. `docs/log.md` in the repository is the manual.
//!
//! | task | start with |
//! |---|---|
//! | append from any number of processes | [`Log::writer`] |
//! | append from one process, and reject its predecessors | [`Log::take_over`] |
//! | read or follow the messages | [`Log::read_all`], [`Log::read`] |
//! | share the messages among workers | [`Log::join`] |
//! | remove old messages | [`Retention`], [`Log::trim`] |
//! | follow the load with the number of partitions | [`Scaling`] |
//! | keep old messages in other stores | [`BlockStores`] |
//!
//! # Guarantees
//!
//! - **G1:** An acknowledged message stays at its offset until retention or a trim removes it.
//! - **G2:** A call appends at most once. In a partition, the calls of a writer keep their order. A
//!   rejected call appends nothing.
//! - **G3:** All readers see the same messages, at offsets without gaps.
//! - **G4:** After a takeover, no former owner of the partition appends.
//! - **G5:** The root changes before anything is deleted. The keys of fences and void slots stay.
//!
//! None of them depends on a clock.
//!
//! # Examples
//! ```
//! use leasehold_log::{Log, Message};
//!
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
//! # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
//! let log = Log::create(&store, "jobs").await?;
//! let writer = log.writer();
//! let position = writer.append(Message::new("resize").key("cat")).await?;
//! writer.close().await;
//!
//! let message = log.read(position).next().await?.expect("the message is acknowledged");
//! assert_eq!(message.value, "resize");
//! # Ok(()) }
//! ```

#[doc(hidden)]
pub mod backup;
mod blocks;
mod body;
mod compaction;
mod consumer;
mod damage;
mod dead_letter;
mod feed;
mod fence;
mod log;
mod message;
mod partition;
mod progress;
mod read_ahead;
mod reader;
mod record;
mod retention;
mod retry;
mod scaling;
mod scan;
mod settings;
mod start;
mod tail;
#[cfg(test)]
mod tests;
mod timeline;
mod writer;

pub use blocks::{BlockStores, Opener, Placement};
pub use consumer::{Batch, Consumer, Join};
pub use dead_letter::DeadLetter;
use leasehold_formats::log::{cursor, root, segment, slot};
pub use log::{
    BlockStatus, BlockStoreStatus, CreateLog, Cut, GroupStatus, Log, LogStatus, PartitionStatus, ScalingPlan,
};
pub use message::{IntoBytes, Message, Position, StoredMessage};
pub use reader::Reader;
pub use retention::Retention;
pub use scaling::{Scaling, ScalingReason};
pub use start::Start;
pub use writer::{Append, TakeOver, Writer};
