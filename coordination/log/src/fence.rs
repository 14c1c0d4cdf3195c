//! Appends the fences that change the owner of a partition, or close it.
//!
//! One valid fence is enough. The next put of a former owner conflicts with it or with a void slot
//! before it, and its later puts are void.

use leasehold_core::{Error, ErrorKind, Result};

use crate::{
    body::stamp,
    partition::Partition,
    retry::Retries,
    slot::{Kind, Slot},
    tail::Tail,
};

/// Makes the caller the owner. Returns the tail at the end, or `None` if the partition is closed.
pub(crate) async fn take_over(partition: &Partition, token: u64) -> Result<Option<Tail>> {
    let (mut fencer, mut sent) = (Fencer::new(partition).await?, None);
    loop {
        let cursor = fencer.tail.cursor;
        if cursor.closed {
            return Ok(None);
        } else if sent == Some(cursor.owner) {
            return Ok(Some(fencer.tail));
        } else if cursor.token > token {
            let message = format!(
                "{partition} has an owner with fencing token {}, which is greater than {token}; acquire the lease again",
                cursor.token
            );
            return Err(Error::new(ErrorKind::Fenced, message));
        }
        sent = Some(fencer.send(Kind::TakeOver(token)).await?);
    }
}

/// Closes a partition, unless it is closed.
pub(crate) async fn close(partition: &Partition) -> Result<()> {
    let mut fencer = Fencer::new(partition).await?;
    while !fencer.tail.cursor.closed {
        fencer.send(Kind::Close).await?;
    }
    Ok(())
}

/// The attempts to append one fence.
struct Fencer<'a> {
    tail: Tail,
    retries: Retries<'a>,
    attempts: u32,
}

impl<'a> Fencer<'a> {
    async fn new(partition: &'a Partition) -> Result<Self> {
        Ok(Self {
            tail: Tail::at_end(partition).await?,
            retries: Retries::new(&partition.store),
            attempts: 0,
        })
    }

    /// Sends a fence, and catches up. Returns the id of the fence, which may have lost its race.
    async fn send(&mut self, kind: Kind) -> Result<u64> {
        let (partition, cursor) = (&self.tail.partition, self.tail.cursor);
        let fence = Slot::new(kind, cursor, cursor, &[], stamp(partition.store.environment()));
        match partition.store.put(partition.slot_key(fence.number), fence.bytes.clone()).if_absent().await {
            Ok(_) => {}
            Err(error) if error.is_conflict() => self.attempts += 1,
            Err(error) => self.retries.after(error).await?,
        }
        self.tail.report_lost_races(self.attempts).await?;
        self.tail.catch_up().await?;
        Ok(fence.id)
    }
}
