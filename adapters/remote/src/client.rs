//! Sends calls to the servers, retries them, and finds out the outcomes of writes.

use std::{
    fmt,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::stream::{FuturesUnordered, StreamExt};
use leasehold_core::{Backoff, Capabilities, Environment, Error, ErrorKind, Result, RetryTimer};
use leasehold_grpc::{Calls, Reconnecting, Request};
use parking_lot::Mutex;
use tonic::Status;

use crate::{
    consistency::ReadPosition,
    failure::{Failure, Rejections, is_unavailable},
    messages::{ConnectRequest, OutcomeRequest, OutcomeResponse, WriteId, WriteResponse},
    router::{CallResult, Router},
    session::{OpenWrite, Session},
};

/// The delays between two attempts.
const BACKOFF: Backoff = Backoff {
    max_attempts: u32::MAX,
    initial_backoff: Duration::from_millis(5),
    max_backoff: Duration::from_millis(500),
};

/// The time after which a session is not used again. The server may have deleted it a little later.
const MAX_IDLE_TIME: Duration = Duration::from_secs(5 * 60);

/// The time after which the first attempt of a call ends if another server can take over. It is
/// longer than an election.
///
/// Later attempts have no limit, so that calls also succeed over a slow network.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);

/// A client of one or several servers that serve the same store.
pub(crate) struct Client {
    pub(crate) servers: Vec<Server>,
    pub(crate) router: Mutex<Router>,
    /// What the store claimed when it was opened.
    pub(crate) capabilities: OnceLock<Capabilities>,
    /// Whether a server has reported that it decrypts the values.
    pub(crate) is_decrypted: AtomicBool,
    /// The id of the Raft cluster to which all servers belong.
    pub(crate) group: Arc<OnceLock<u64>>,
    /// Whether the server that was last asked for its properties accepts conditions.
    pub(crate) accepts_conditions: AtomicBool,
    pub(crate) position: ReadPosition,
    /// The time during which a failed call is retried.
    pub(crate) retry_time: Duration,
    pub(crate) environment: Environment,
}

/// The connection to a server, and the session on it.
pub(crate) struct Server {
    address: String,
    connection: Reconnecting<Calls>,
    /// The session, and when it was used last.
    session: Mutex<Option<(Arc<Session>, Duration)>>,
    /// Whether it has reported its cluster, its zone and its capabilities.
    is_known: AtomicBool,
}

impl Server {
    pub(crate) fn new(address: String, connection: Reconnecting<Calls>) -> Self {
        Self { address, connection, session: Mutex::default(), is_known: false.into() }
    }

    fn calls(&self) -> Calls {
        self.connection.current().channel.clone()
    }
}

impl Client {
    /// Connects to the first server that responds, and returns what its store claims.
    ///
    /// A slow attempt continues beside the next one, so that their time limits do not add up.
    pub(crate) async fn connect(&self) -> Result<Capabilities> {
        let mut error = Error::invalid_input("there is no server to connect to; use HOST:PORT");
        let (mut servers, mut rejections) = (0..self.servers.len(), self.rejections());
        let mut attempts = FuturesUnordered::new();
        loop {
            if let Some(server) = servers.next() {
                attempts.push(self.send_to(server, false, self.introduce(server, false)));
            }
            match tokio::time::timeout(FIRST_ATTEMPT_TIMEOUT, attempts.next()).await {
                Ok(Some(Ok(_))) => {
                    return Ok(*self.capabilities.get().expect("the server has reported them"));
                }
                Ok(Some(Err(failure))) => error = rejections.transient(failure)?,
                Ok(None) => return Err(rejections.explain(error)),
                Err(_) => {}
            }
        }
    }

    /// Performs a read, and retries it until a server responds.
    pub(crate) async fn read<T, E, F>(&self, call: impl Fn(Calls) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, E>>,
        Failure: From<E>,
    {
        let (mut retry, mut failed, mut rejections) = (self.retry(), None, self.rejections());
        loop {
            let server = self.choose_server(failed);
            let call = async {
                if !self.servers[server].is_known.load(Ordering::Relaxed) {
                    // Without writes, this is the only call that reports the zone of the server.
                    self.introduce(server, false).await?;
                }
                Ok(call(self.servers[server].calls()).await?)
            };
            let error = match self.send_to(server, failed.is_none() && self.is_group(), call).await {
                Ok(result) => return Ok(result),
                Err(failure) => rejections.transient(failure)?,
            };
            if !retry.wait().await {
                return Err(rejections.explain(error));
            }
            failed = Some(server);
        }
    }

    /// Performs a write that is one message, like [`write`](Self::write).
    pub(crate) async fn write_message<R>(&self, request: impl Fn(WriteId) -> R) -> Result<WriteResponse>
    where
        R: Request<Response = WriteResponse>,
    {
        self.write(true, |calls, id| Some(calls.unary(request(id)))).await
    }

    /// Performs a write that can take long, like [`write`](Self::write).
    pub(crate) async fn upload<F>(
        &self,
        send: impl FnMut(Calls, WriteId) -> Option<F>,
    ) -> Result<WriteResponse>
    where
        F: Future<Output = Result<WriteResponse, Status>>,
    {
        self.write(false, send).await
    }

    /// Performs a write exactly once, or not at all.
    ///
    /// `send` sends it under an id. It returns `None` if the content of the write cannot be sent
    /// again.
    ///
    /// # Errors
    /// The outcome is unknown only if the server does not respond until the end of the retry time,
    /// or if it was restarted.
    async fn write<F>(
        &self,
        is_small: bool,
        mut send: impl FnMut(Calls, WriteId) -> Option<F>,
    ) -> Result<WriteResponse>
    where
        F: Future<Output = Result<WriteResponse, Status>>,
    {
        let (mut retry, mut last_failure, mut rejections) = (self.retry(), None, self.rejections());
        loop {
            let failed = last_failure.as_ref().map(|(server, _)| *server);
            let server = self.choose(|router, now, random| router.choose_for_write(now, random, failed));
            let mut write = None;
            let call = async {
                // Without a session, the write was not sent.
                let session = self.session(server).await.map_err(|failure| match failure {
                    Failure::NoResponse(error) => Failure::NotSent(error),
                    failure => failure,
                })?;
                let id = write.insert(session.start_write()).id();
                match (send(self.servers[server].calls(), id), &last_failure) {
                    (Some(call), _) => Ok(call.await?),
                    (None, Some((_, error))) => Err(Failure::Rejected(Error::clone(error))),
                    (None, None) => unreachable!("each write can be sent once"),
                }
            };
            let is_limited = is_small && failed.is_none() && self.is_group();
            let result = match self.send_to(server, is_limited, call).await {
                // Another member of the cluster may know the outcome.
                Err(Failure::Rejected(error))
                    if error.is_indeterminate()
                        && self.servers.len() > 1
                        && write.as_ref().is_some_and(|write| write.session().is_shared()) =>
                {
                    Err(Failure::NoResponse(Error::new(error.kind(), error.message().to_owned())))
                }
                result => result,
            };
            let error = match (result, write) {
                (Ok(response), _) => {
                    if self.servers.len() > 1 {
                        self.router.lock().set_leader(server, response.is_leader);
                    }
                    self.position.advance(response.index);
                    return Ok(response);
                }
                (Err(Failure::NoResponse(error)), Some(write)) => {
                    match self.outcome(server, &write, &mut retry, &mut rejections).await {
                        Some(Some(outcome)) => return outcome.inspect(|it| self.position.advance(it.index)),
                        Some(None) => error,
                        None => return Err(rejections.explain(error).indeterminate()),
                    }
                }
                (Err(failure), write) => {
                    if let (Failure::SessionEnded, Some(write)) = (&failure, write) {
                        let mut session = self.servers[server].session.lock();
                        session.take_if(|(session, _)| Arc::ptr_eq(session, write.session()));
                    }
                    rejections.transient(failure)?
                }
            };
            if !retry.wait().await {
                return Err(rejections.explain(error));
            }
            last_failure = Some((server, error));
        }
    }

    /// Returns the outcome of a write whose response was lost. Returns `None` if the outcome cannot
    /// be found out, and `Some(None)` if the server has not received the write. It then never
    /// performs it.
    async fn outcome(
        &self,
        mut server: usize,
        write: &OpenWrite,
        retry: &mut RetryTimer<'_>,
        rejections: &mut Rejections,
    ) -> Option<Option<Result<WriteResponse>>> {
        let request = OutcomeRequest { id: Some(write.id()) };
        loop {
            if write.session().is_shared() {
                server = self.choose_server(Some(server));
            }
            let call = self.servers[server].calls().unary(request);
            match self.send_to(server, false, async { Ok(call.await?) }).await {
                Ok(OutcomeResponse { applied, error }) => {
                    // The server has received only a part of the content.
                    let error = error.filter(|error| !error.has_session_ended);
                    return Some(applied.map(Ok).or(error.map(|error| Err(error.into()))));
                }
                Err(Failure::Rejected(error)) => {
                    rejections.record(&error);
                    return None;
                }
                Err(Failure::NotSent(_) | Failure::NoResponse(_)) if retry.wait().await => {}
                Err(_) => return None,
            }
        }
    }

    /// Returns the session on a server, and starts one if there is none.
    async fn session(&self, server: usize) -> Result<Arc<Session>, Failure> {
        let now = self.environment.clock.monotonic();
        if let Some((session, last_used)) = &mut *self.servers[server].session.lock()
            && now.saturating_sub(*last_used) < MAX_IDLE_TIME
        {
            *last_used = now;
            return Ok(session.clone());
        }
        Ok(self.introduce(server, true).await?.expect("a session was requested"))
    }

    /// Asks a server for its properties. Returns the session if the server has started one.
    async fn introduce(&self, server: usize, needs_session: bool) -> Result<Option<Arc<Session>>, Failure> {
        let Server { address, session, is_known, .. } = &self.servers[server];
        let now = self.environment.clock.monotonic();
        // The read that follows waits for the writes of this client.
        let min_index = self.position.min_index().and(Some(0));
        let request = ConnectRequest { without_session: !needs_session, min_index };
        let response = self.servers[server].calls().unary(request).await?;
        if *self.group.get_or_init(|| response.group) != response.group {
            let message = format!(
                "the servers replicate different stores, and {address} has another one than this client has \
                 opened; check their addresses"
            );
            return Err(Failure::Rejected(Error::invalid_input(message)));
        }
        let claimed = response.capabilities();
        let first = self.capabilities.get_or_init(|| claimed);
        if let Some(missing) = first.iter().find(|capability| !claimed.supports(*capability)) {
            let message = format!("the store of the server does not offer {missing} any more; open it again");
            return Err(Failure::Rejected(Error::new(ErrorKind::Unavailable, message)));
        }
        self.is_decrypted.fetch_or(
            response.capabilities.iter().any(|it| it == crate::convert::DECRYPTED),
            Ordering::Relaxed,
        );
        self.accepts_conditions.store(response.accepts_conditions, Ordering::Relaxed);
        self.router.lock().set_zone(server, &response.zone);
        is_known.store(true, Ordering::Relaxed);
        if !needs_session && response.is_shared && response.session == 0 {
            return Ok(None);
        }
        // If another call was faster, both sessions work.
        let new = Session::new(response.session, response.is_shared);
        *session.lock() = Some((new.clone(), now));
        Ok(Some(new))
    }

    fn choose_server(&self, failed: Option<usize>) -> usize {
        self.choose(|router, now, random| router.choose(now, random, failed))
    }

    /// Lets the router choose a server at the current time, with a random number.
    fn choose(&self, choose: impl FnOnce(&mut Router, Duration, u64) -> usize) -> usize {
        let Environment { clock, random } = &self.environment;
        match self.servers.as_slice() {
            [_] => 0,
            _ => choose(&mut self.router.lock(), clock.monotonic(), random.next_u64()),
        }
    }

    /// Waits for a call to a server, and reports its result to the connection and the router.
    ///
    /// If `is_limited`, waits at most [`FIRST_ATTEMPT_TIMEOUT`], unless too little retry time would
    /// remain.
    async fn send_to<T>(
        &self,
        server: usize,
        is_limited: bool,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let connection = self.servers[server].connection.current();
        let call = pin!(connection.track(call));
        if let [_] = self.servers.as_slice() {
            return call.await;
        }
        let start = self.environment.clock.monotonic();
        self.router.lock().start(server, start);
        let mut running = RunningCall { client: self, server, start, result: CallResult::Dropped };
        let result = if is_limited && self.retry_time >= 2 * FIRST_ATTEMPT_TIMEOUT {
            let timed_out = || Error::new(ErrorKind::Timeout, "the server does not respond; try again");
            let result = tokio::time::timeout(FIRST_ATTEMPT_TIMEOUT, call).await;
            result.unwrap_or_else(|_| Err(Failure::NoResponse(timed_out())))
        } else {
            call.await
        };
        running.result = match &result {
            Err(Failure::NotSent(_) | Failure::NoResponse(_)) => CallResult::Failed,
            Err(Failure::Rejected(error)) if is_unavailable(error) => CallResult::Failed,
            Ok(_) | Err(Failure::Rejected(_) | Failure::SessionEnded) => CallResult::Responded,
        };
        result
    }

    /// Returns whether the servers replicate the store. Then each knows the outcomes of all writes,
    /// and no call waits for a slow store.
    fn is_group(&self) -> bool {
        self.group.get().is_some_and(|group| *group != 0)
    }

    fn rejections(&self) -> Rejections {
        Rejections::new(self.servers.len())
    }

    fn retry(&self) -> RetryTimer<'_> {
        BACKOFF.timer(self.retry_time, &self.environment)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("router", &self.router).finish_non_exhaustive()
    }
}

/// Reports the end of a call to the router, also if the caller drops it.
struct RunningCall<'a> {
    client: &'a Client,
    server: usize,
    start: Duration,
    result: CallResult,
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let now = self.client.environment.clock.monotonic();
        self.client.router.lock().finish(self.server, self.result, now, now.saturating_sub(self.start));
    }
}
