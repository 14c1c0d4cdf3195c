//! Callers on other threads, with a runtime of their own or without one. They use real time.

use std::{
    panic::resume_unwind,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};

use futures_util::future::{Either, select};
use leasehold_core::{Clock, SystemClock};
use tokio::runtime::{Builder, Runtime};

/// Much longer than any call takes, so a call that reaches it waits without limit.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The state of the first runtime of [`across_runtimes`] while the second one runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstRuntime {
    /// Its tasks exist, but no thread runs them.
    Idle,
    /// Its tasks were dropped.
    Ended,
}

/// Runs `first` on a current-thread runtime, and then `second` on that of another thread.
///
/// `second` receives the result of `first`, such as a handle that both threads share. The pair
/// runs once for each [`FirstRuntime`]. Call this from a plain `#[test]`.
///
/// # Panics
/// Panics if one of them panics or has not returned after 30 s.
pub fn across_runtimes<T: Send>(first: impl AsyncFn() -> T, second: impl AsyncFn(T, FirstRuntime) + Sync) {
    for state in [FirstRuntime::Idle, FirstRuntime::Ended] {
        println!("first runtime: {state:?}");
        let first_runtime = runtime();
        let shared = first_runtime.block_on(in_time(first()));
        let _idle = (state == FirstRuntime::Idle).then_some(first_runtime);
        on_another_thread(|| runtime().block_on(in_time(second(shared, state))));
    }
}

/// Runs `call` on a thread that has no runtime of Tokio.
///
/// # Panics
/// Panics if `call` panics or has not returned after 30 s.
pub fn outside_tokio<T: Send>(call: impl AsyncFnOnce() -> T + Send) -> T {
    on_another_thread(|| {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut call = pin!(in_time(call()));
        loop {
            match call.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(output) => return output,
                Poll::Pending => thread::park(),
            }
        }
    })
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn on_another_thread<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|panic| resume_unwind(panic))
}

async fn in_time<T>(call: impl Future<Output = T>) -> T {
    // The timer comes first. Otherwise its wake-up would complete a call that has missed its own.
    match select(SystemClock.sleep(TIMEOUT), pin!(call)).await {
        Either::Left(_) => panic!("the call has not returned after {TIMEOUT:?}"),
        Either::Right((output, _)) => output,
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
