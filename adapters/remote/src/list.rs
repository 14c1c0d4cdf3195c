//! Lists keys.

use futures_util::{
    future::{Either, ready},
    stream::{self, StreamExt},
};
use leasehold_core::{BoxStream, Entry, ListOptions, Result};
use tonic::Streaming;

use crate::{
    adapter::Remote,
    failure::Failure,
    messages::{EntryMessage, ListRequest, ListResponse},
};

/// The number of times that a list without progress is continued.
const MAX_INTERRUPTIONS: u32 = 3;

pub(crate) fn list(remote: Remote, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
    let list = RunningList { remote, options, responses: None, interruptions: 0 };
    let groups = stream::try_unfold(list, async |list| {
        let remote = list.remote.clone();
        list.next().await.map_err(|error| error.with_operation("list").with_store(&remote))
    });
    let entries = groups.flat_map(|group| match group {
        Ok(entries) => Either::Left(stream::iter(entries).map(Ok)),
        Err(error) => Either::Right(stream::once(ready(Err(error)))),
    });
    entries.boxed()
}

/// A list that continues after the last key if the connection is lost.
struct RunningList {
    remote: Remote,
    /// The options for the rest of the list.
    options: ListOptions,
    responses: Option<Streaming<ListResponse>>,
    /// The number of lost connections since the last response.
    interruptions: u32,
}

impl RunningList {
    async fn next(mut self) -> Result<Option<(Vec<Entry>, Self)>> {
        loop {
            let responses = match &mut self.responses {
                Some(responses) => responses,
                None => {
                    let start_after =
                        self.options.start_after.as_ref().map_or("", |key| key.as_str()).to_owned();
                    let prefix = self.options.prefix.as_str().to_owned();
                    let (latest, min_index) =
                        (self.options.is_latest, self.remote.min_index(self.options.is_latest));
                    let request = ListRequest { prefix, start_after, min_index, latest };
                    let responses =
                        self.remote.0.client.read(|calls| calls.responses(request.clone())).await?;
                    self.responses.insert(responses)
                }
            };
            match responses.message().await.map_err(Failure::from) {
                Ok(None) => return Ok(None),
                Ok(Some(ListResponse { entries, omitted })) => {
                    let entries: Vec<_> =
                        entries.into_iter().map(EntryMessage::into_entry).collect::<Result<_>>()?;
                    self.options.report_omitted(omitted);
                    if let Some(last) = entries.last() {
                        self.options.start_after = Some(last.key.clone());
                    }
                    self.interruptions = 0;
                    return Ok(Some((entries, self)));
                }
                Err(failure) => {
                    let error = failure.transient()?;
                    self.interruptions += 1;
                    if self.interruptions > MAX_INTERRUPTIONS {
                        return Err(error);
                    }
                    self.responses = None;
                }
            }
        }
    }
}
