//! [`CallStream`]: sends many calls over one stream of HTTP/2.
//!
//! A stream for each call needs headers in both directions, and tasks of its own. For a small
//! value, this takes longer than everything else.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use futures_util::stream;
use leasehold_core::Bytes;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    task::JoinSet,
};
use tonic::{ConnectError, Status};

use crate::{
    Calls,
    heartbeat::with_heartbeats,
    messages::{CallRequest, CallResponse},
};

/// The largest number of calls that wait for a response. Further ones wait until they are sent.
const MAX_CALLS: usize = 1_000;

/// A stream to one server. It is opened by the first call, and again after it was closed.
pub(crate) struct CallStream {
    open: Mutex<Option<Arc<WaitingCalls>>>,
    /// Receive the responses. There can be several, because calls that a stopping server has
    /// received still wait for their responses.
    receivers: Mutex<JoinSet<()>>,
    permits: Arc<Semaphore>,
    /// The runtime of the connection. The first caller can have another one, which may end earlier.
    runtime: Handle,
    pub(crate) heartbeat_interval: Duration,
}

/// The requests that were not sent yet.
type RequestQueue = mpsc::UnboundedReceiver<CallRequest>;

/// The calls without a response.
struct WaitingCalls(Mutex<State>);

struct State {
    /// `None` if the stream does not accept calls any more.
    requests: Option<mpsc::UnboundedSender<CallRequest>>,
    last_number: u64,
    waiting: HashMap<u64, WaitingCall>,
}

struct WaitingCall {
    response: oneshot::Sender<Result<Bytes, Status>>,
    /// Also held if the caller does not wait any more.
    _permit: OwnedSemaphorePermit,
}

impl CallStream {
    /// Must be called in a Tokio runtime.
    pub(crate) fn new(heartbeat_interval: Duration) -> Self {
        let permits = Arc::new(Semaphore::new(MAX_CALLS));
        Self {
            open: Mutex::default(),
            receivers: Mutex::default(),
            permits,
            runtime: Handle::current(),
            heartbeat_interval,
        }
    }

    /// Sends a request, and returns the response. `calls` opens the stream if necessary.
    pub(crate) async fn send(&self, calls: &Calls, path: &str, message: Bytes) -> Result<Bytes, Status> {
        let permit = self.permits.clone().acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let (response, received) = oneshot::channel();
        self.start(
            calls,
            CallRequest { number: 0, path: path.to_owned(), message },
            WaitingCall { response, _permit: permit },
        );
        received.await.unwrap_or_else(|_| Err(Status::unavailable("the connection was closed")))
    }

    fn start(&self, calls: &Calls, request: CallRequest, call: WaitingCall) {
        let mut open = self.open.lock();
        let (request, call) = match &*open {
            Some(waiting) => match waiting.start(request, call) {
                Ok(()) => return,
                Err(rejected) => *rejected,
            },
            None => (request, call),
        };
        let (waiting, requests) = WaitingCalls::new();
        // A new stream accepts calls.
        _ = waiting.start(request, call);
        self.spawn_receiver(calls, requests, waiting.clone());
        *open = Some(waiting);
    }

    /// Opens the stream in the background, unless it is open.
    pub(crate) fn open(&self, calls: &Calls) {
        let mut open = self.open.lock();
        if open.as_ref().is_none_or(|waiting| waiting.0.lock().requests.is_none()) {
            let (waiting, requests) = WaitingCalls::new();
            self.spawn_receiver(calls, requests, waiting.clone());
            *open = Some(waiting);
        }
    }

    fn spawn_receiver(&self, calls: &Calls, requests: RequestQueue, waiting: Arc<WaitingCalls>) {
        let receiver = receive(calls.without_shared_stream(), requests, waiting, self.heartbeat_interval);
        let mut receivers = self.receivers.lock();
        while receivers.try_join_next().is_some() {}
        receivers.spawn_on(receiver, &self.runtime);
    }
}

/// Opens the stream, and passes its responses to the callers.
async fn receive(
    calls: Calls,
    mut requests: RequestQueue,
    waiting: Arc<WaitingCalls>,
    heartbeat_interval: Duration,
) {
    let requests = stream::poll_fn(move |context| requests.poll_recv(context));
    let requests = with_heartbeats(requests, heartbeat_interval);
    let received = async {
        let mut responses = calls.streams(requests).await?;
        while let Some(response) = responses.message().await? {
            waiting.respond(response);
        }
        Err(Status::unavailable("the server has closed the connection"))
    };
    // Also ends the calls if the runtime stops.
    let mut end = StreamEnd { waiting: &waiting, status: Status::unavailable("the connection was closed") };
    if let Err::<(), _>(status) = received.await {
        end.status = status;
    }
}

/// Ends all calls when it is dropped.
struct StreamEnd<'a> {
    waiting: &'a WaitingCalls,
    status: Status,
}

impl Drop for StreamEnd<'_> {
    fn drop(&mut self) {
        self.waiting.close(&self.status);
    }
}

impl WaitingCalls {
    fn new() -> (Arc<Self>, RequestQueue) {
        let (sender, requests) = mpsc::unbounded_channel();
        let state = State { requests: Some(sender), last_number: 0, waiting: HashMap::new() };
        (Arc::new(Self(Mutex::new(state))), requests)
    }

    /// Sends a request. Returns it if the stream does not accept calls any more.
    fn start(
        &self,
        mut request: CallRequest,
        call: WaitingCall,
    ) -> Result<(), Box<(CallRequest, WaitingCall)>> {
        let mut state = self.0.lock();
        let State { requests: Some(requests), last_number, .. } = &mut *state else {
            return Err(Box::new((request, call)));
        };
        *last_number += 1;
        request.number = *last_number;
        // It fails if the stream has just ended. `close` then reports that to the caller.
        _ = requests.send(request);
        let number = *last_number;
        state.waiting.insert(number, call);
        Ok(())
    }

    fn respond(&self, CallResponse { number, message, error, is_last }: CallResponse) {
        if is_last {
            return self.refuse_after(number);
        }
        let call = self.0.lock().waiting.remove(&number);
        if let Some(call) = call {
            // It fails if the caller does not wait any more.
            _ = call.response.send(error.map_or(Ok(message), |error| Err(error.into())));
        }
    }

    /// Ends the calls that a stopping server has not received. The callers can send them again.
    fn refuse_after(&self, last: u64) {
        let mut state = self.0.lock();
        state.requests = None;
        for (_, call) in state.waiting.extract_if(|number, _| *number > last) {
            let error = ConnectError("the server is stopping".into());
            _ = call.response.send(Err(Status::from_error(Box::new(error))));
        }
    }

    /// Ends all calls after the stream has failed. Their outcomes are unknown.
    fn close(&self, status: &Status) {
        let mut state = self.0.lock();
        state.requests = None;
        for (_, call) in state.waiting.drain() {
            _ = call.response.send(Err(status.clone()));
        }
    }
}

impl fmt::Debug for CallStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallStream").finish_non_exhaustive()
    }
}
