//! The runtime of this process, and values that a forked child must neither use nor drop.

use std::{
    iter, mem, process,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use leasehold::{BoxFuture, SystemClock};
use pyo3::prelude::*;
use tokio::{
    runtime::{Builder, Runtime},
    sync::watch,
};

use crate::convert::Fenced;

/// Python programs often run one process for each core, so each needs only a few threads.
const MAX_WORKERS: usize = 4;

/// The start of a list to which each forked child appends itself. A mutex could be locked at the
/// moment of a fork, and would stay locked in the child.
static FIRST: OnceLock<Box<Process>> = OnceLock::new();

/// The state that does not survive `fork`.
pub struct Process {
    pub runtime: Runtime,
    /// Notifies the open stores that the interpreter exits. Each has a receiver until it is closed.
    pub exit: watch::Sender<()>,
    id: u32,
    /// The ID is not enough, because a process can get the ID of an ancestor that has ended.
    is_ancestor: AtomicBool,
    child: OnceLock<Box<Process>>,
}

impl Process {
    /// Returns the state of this process. The GIL prevents a fork while the state is created.
    pub fn current(_gil: Python<'_>) -> PyResult<&'static Self> {
        let slot = match Self::last() {
            Some(last) if last.is_current() => return Ok(last),
            Some(last) => &last.child,
            None => &FIRST,
        };
        SystemClock::set_timer(sleep);
        let workers = thread::available_parallelism().map_or(1, usize::from).min(MAX_WORKERS);
        let mut builder = Builder::new_multi_thread();
        let process = Self {
            runtime: builder.worker_threads(workers).thread_name("pyleasehold").enable_all().build()?,
            exit: watch::Sender::default(),
            id: process::id(),
            is_ancestor: AtomicBool::new(false),
            child: OnceLock::new(),
        };
        Ok(slot.get_or_init(|| Box::new(process)))
    }

    pub fn is_current(&self) -> bool {
        self.id == process::id() && !self.is_ancestor.load(Ordering::Relaxed)
    }

    pub fn own<T>(&'static self, value: T) -> Owned<T> {
        Owned { process: self, value: Some(value) }
    }

    fn last() -> Option<&'static Self> {
        iter::successors(FIRST.get(), |process| process.child.get()).last().map(Box::as_ref)
    }
}

/// A value that belongs to one process.
///
/// A forked child leaks it. Its destructor could release a lock of the parent, remove the parent's
/// staging directory, or wait for a thread that does not exist.
pub struct Owned<T> {
    pub process: &'static Process,
    value: Option<T>,
}

impl<T> Owned<T> {
    /// Returns the value, or raises `Fenced` in a forked child.
    pub fn get(&self) -> PyResult<&T> {
        self.value.as_ref().filter(|_| self.process.is_current()).ok_or_else(|| {
            Fenced::new_err("this lock or transaction belongs to the parent process; start one in the child")
        })
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        if self.process.is_current() {
            let _context = self.process.runtime.enter();
            self.value = None;
        } else {
            mem::forget(self.value.take());
        }
    }
}

/// Marks the inherited state in a forked child.
#[pyfunction]
pub fn after_fork() {
    // An earlier fork handler may have used a store, and so created the state of the child.
    if let Some(last) = Process::last().filter(|last| !last.is_current()) {
        last.is_ancestor.store(true, Ordering::Relaxed);
    }
}

fn sleep(duration: Duration) -> BoxFuture<'static, ()> {
    let _context = Process::last().expect("the runtime starts before any store").runtime.enter();
    Box::pin(tokio::time::sleep(duration))
}
