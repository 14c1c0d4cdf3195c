//! Resizes a log: marks the settings, closes all partitions, and opens the next generation.

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Error, Result};

use super::Log;
use crate::{
    fence,
    partition::MAX_CONCURRENT_REQUESTS,
    settings::{Generation, MAX_GENERATIONS, Settings, State, check_partitions},
};

impl Log {
    /// Closes all partitions, and starts a new generation with `partitions` empty ones.
    ///
    /// Does nothing if the log has that number already. No message is moved. Shared writers,
    /// readers and consumers continue in the new generation. Exclusive writers are fenced.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `partitions` is not 1 to 256,
    /// or if the log has 1,024 generations.
    ///
    /// # Cancel safety
    /// The next writer finishes an interrupted resize.
    pub async fn resize(&self, partitions: u32) -> Result<()> {
        check_partitions(partitions)?;
        let mark = |settings: &mut Settings| {
            if settings.state == State::Open && settings.current().partitions != partitions {
                if settings.generations.len() == MAX_GENERATIONS {
                    let message =
                        format!("a log has at most {MAX_GENERATIONS} generations; create another log");
                    return Err(Error::invalid_input(message));
                }
                settings.state = State::Resizing(partitions);
            }
            Ok(())
        };
        while self.finish_resize().await?.current().partitions != partitions {
            self.update_settings(mark).await?;
        }
        Ok(())
    }

    /// Resizes the log only if `generation` is open, so that a late call undoes no other resize.
    ///
    /// Returns `true` if the next generation is the open one, and has `partitions`.
    pub(super) async fn resize_generation(&self, generation: u32, partitions: u32) -> Result<bool> {
        check_partitions(partitions)?;
        self.check_store().await?;
        let mark = |settings: &mut Settings| {
            let has_capacity = settings.generations.len() < MAX_GENERATIONS;
            if settings.state == State::Open && settings.current().number == generation && has_capacity {
                settings.state = State::Resizing(partitions);
            }
            Ok(())
        };
        self.update_settings(mark).await?;
        Ok(self.finish_resize().await?.current() == Generation { number: generation + 1, partitions })
    }

    /// Returns the settings for a writer, after it has finished a resize that was begun.
    pub(crate) async fn finish_resize(&self) -> Result<Settings> {
        self.check_store().await?;
        let mut settings = self.settings().await?;
        while let State::Resizing(partitions) = settings.state {
            let old = settings.current();
            let new = Generation { number: old.number + 1, partitions };
            self.close(old).await?;
            self.create_roots(new).await?;
            let open = |settings: &mut Settings| {
                if settings.current() == old {
                    settings.generations.push(new);
                    settings.state = State::Open;
                }
                Ok(())
            };
            settings = self.update_settings(open).await?;
        }
        Ok(settings)
    }

    async fn close(&self, generation: Generation) -> Result<()> {
        let partitions = stream::iter(self.partitions(generation)).map(Ok);
        partitions
            .try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, |it| async move { fence::close(&it).await })
            .await
    }
}
