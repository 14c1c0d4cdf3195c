//! [`Append`]: one call that appends messages.

use leasehold_core::{BoxFuture, Error, Result};
use tokio::sync::oneshot;

use super::{
    Writer,
    request::{Request, hash},
};
use crate::{
    Message, Position,
    body::{encode_messages, encoded_size},
    partition::max_body_bytes,
};

/// A request to append messages, created by [`Writer::append`] and [`Writer::append_all`].
///
/// `.await` returns the position of the first message, after all of them are stored. Within a
/// partition, calls are appended in the order in which they were first polled. Calls without a key
/// use the partitions in turn.
///
/// # Errors
/// An error means that nothing was appended, unless it is
/// [indeterminate](Error::is_indeterminate). The messages are then appended once or not at all.
///
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there are no messages, or their
///   keys belong to different partitions. Also if they exceed 960 KiB or the limit of the store;
///   each message counts with 17 more bytes. Also for a shared writer of an exclusive log, and for
///   a closed writer.
/// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if [`at`](Self::at) or
///   [`at_position`](Self::at_position) names another place.
/// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if an exclusive writer is no longer the owner.
/// - [`Unexpected`](leasehold_core::ErrorKind::Unexpected) if a layer or the adapter has panicked.
/// - The store's error if it is permanent or lasts for 30 s. An exclusive writer then rejects all
///   later calls, so that its messages have no gap. A shared writer can be used again.
///
/// # Cancel safety
/// The messages of a cancelled call are appended once or not at all.
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct Append<'a> {
    writer: &'a Writer,
    messages: Vec<Message>,
    partition: Option<u32>,
    at: Option<u64>,
    generation: Option<u32>,
}

impl<'a> Append<'a> {
    pub(super) fn new(writer: &'a Writer, messages: Vec<Message>) -> Self {
        Self { writer, messages, partition: None, at: None, generation: None }
    }

    /// Appends only if the first message gets this offset in the current generation.
    ///
    /// Offsets restart after a resize. To retry a call, use [`at_position`](Self::at_position).
    pub fn at(mut self, offset: u64) -> Self {
        self.at = Some(offset);
        self
    }

    /// Appends only if the first message gets this position, whichever keys the messages have.
    ///
    /// With this, a call can be retried after an unknown outcome or a restart. After a conflict,
    /// read the position to find out whether the earlier call has stored its messages there.
    pub fn at_position(mut self, position: Position) -> Self {
        self.generation = Some(position.generation);
        self.partition(position.partition).at(position.offset)
    }

    /// Appends to this partition, whichever keys the messages have.
    pub fn partition(mut self, number: u32) -> Self {
        self.partition = Some(number);
        self
    }

    async fn run(self) -> Result<Position> {
        let Self { writer, messages, partition, at, generation } = self;
        let store = writer.log.store();
        let (size, limit) = (encoded_size(&messages), max_body_bytes(store));
        if messages.is_empty() {
            return Err(Error::invalid_input("an append has no messages; pass at least one"));
        } else if let Some(problem) = messages.iter().find_map(|message| message.problem.as_ref()) {
            return Err(Error::invalid_input(problem.clone()));
        } else if size > limit {
            return Err(Error::invalid_input(format!(
                "an append has {size} bytes, and the limit is {limit}; store large data as a value, and append its key"
            )));
        }
        let (reply, result) = oneshot::channel();
        let request = Request {
            body: encode_messages(&messages, store.environment()),
            count: messages.len() as u32,
            hashes: messages.into_iter().filter_map(|message| message.key).map(|key| hash(&key)).collect(),
            partition,
            at,
            generation,
            linger: writer.linger,
            sequence: 0,
            reply,
            permit: None,
        };
        writer.task.call(request, result).await
    }
}

impl<'a> IntoFuture for Append<'a> {
    type Output = Result<Position>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
