//! Groups of values that are stored or read together.
//!
//! One future processes a whole group, and all of these futures are polled until they end. A
//! request that is not polled could keep a permit, for example that of the layer `Limit`, for which
//! others wait.

use std::pin::{Pin, pin};

use futures_util::{
    future::{Either, select},
    stream::{self, Stream, StreamExt, TryStreamExt},
};
use leasehold_core::Result;

/// Whether a few small values are several groups, so that tests need no large ones.
pub(crate) const IS_TINY: bool = cfg!(test);
/// The size of the largest value that shares a data object with others, in bytes. Larger values are
/// streamed, and each has its own data object.
pub(crate) const MAX_SMALL_BYTES: u64 = if IS_TINY { 16 } else { 128 << 10 };
/// The size in bytes at which a group is complete.
const GROUP_BYTES: u64 = if IS_TINY { 32 } else { 8 << 20 };
/// The number of groups that are processed at the same time.
pub(crate) const MAX_CONCURRENT_GROUPS: usize = 16;
/// The largest number of values in a group.
const MAX_GROUP_VALUES: usize = if IS_TINY { 3 } else { 1024 };

/// Combines consecutive values into groups. `size` returns the size of a value in bytes.
pub(crate) fn group<T: Send>(
    values: impl Stream<Item = Result<T>> + Send,
    size: fn(&T) -> u64,
) -> impl Stream<Item = Result<Vec<T>>> + Send {
    stream::try_unfold(Box::pin(values), move |mut values| async move {
        let (mut group, mut bytes) = (Vec::new(), 0);
        while bytes < GROUP_BYTES
            && group.len() < MAX_GROUP_VALUES
            && let Some(value) = values.try_next().await?
        {
            bytes += size(&value);
            group.push(value);
        }
        Ok((!group.is_empty()).then_some((group, values)))
    })
}

/// Runs `work` to its end while `groups` continue. Adds the values of finished groups to `values`.
pub(crate) async fn complete_beside<T>(
    work: impl Future<Output = Result<()>>,
    mut groups: Pin<&mut impl Stream<Item = Result<Vec<T>>>>,
    values: &mut Vec<T>,
) -> Result<()> {
    let mut work = pin!(work);
    loop {
        match select(work.as_mut(), groups.next()).await {
            Either::Left((result, _)) => return result,
            Either::Right((Some(group), _)) => values.extend(group?),
            Either::Right((None, _)) => return work.await,
        }
    }
}
