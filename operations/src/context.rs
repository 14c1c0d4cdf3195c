//! [`Context`]: connects an operation with the program that runs it.

use std::{mem, pin::pin, sync::Mutex, time::Duration};

use futures_util::future::join_all;
use leasehold_composites::{MirrorStore, TieredStore};
use leasehold_core::{BoxFuture, Capability, Error, ErrorKind, Result, Store};
use leasehold_stack::{OpenStack, Registry, Stack};
use tokio::time;

use crate::Severity;

/// The time limit for a flush. It is extended while a mirror copies to its replicas.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(6);
/// The interval at which a [`Meter`] is called.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// The choice between a real run and a dry run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The operation writes.
    Write,
    /// The operation only reports. Run it inside of [`leasehold_stack::dry_run`].
    DryRun,
}

impl Mode {
    /// Returns `true` if nothing may be written.
    pub fn is_dry_run(self) -> bool {
        self == Self::DryRun
    }

    /// Returns the words for a real run, or those for a dry run.
    pub fn pick<T>(self, done: T, planned: T) -> T {
        if self.is_dry_run() { planned } else { done }
    }
}

/// The choice between a store with its caches and replicas, and its [latest](Store::latest) handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handle {
    /// The store as its stack describes it.
    Fast,
    /// The latest handle, unless the store lacks one. Jobs need it for the locks and logs in it.
    LatestIfOffered,
    /// The latest handle. Its calls fail if the store lacks one.
    Latest,
}

impl Handle {
    /// Returns this handle of `store`.
    pub fn of(self, store: Store) -> Store {
        match self {
            Self::Fast => store,
            Self::LatestIfOffered if !store.capabilities().supports(Capability::LatestReads) => store,
            _ => store.latest(),
        }
    }
}

/// The state of a long step.
#[derive(Debug)]
pub enum Progress {
    /// A number of keys, and the words that follow it, such as `keys compared`.
    Keys(u64, &'static str),
    /// A number of bytes, and their total if it is known.
    Bytes(u64, Option<u64>),
    /// A description.
    Text(String),
}

/// A function that receives the progress of one step, and is dropped at its end.
pub type Meter = Box<dyn FnMut(Progress) + Send>;

/// The receiver of messages and progress.
pub trait Observer: Send + Sync {
    /// Receives a message about the running operation.
    fn message(&self, severity: Severity, text: &str);

    /// Returns the meter for a step that starts.
    fn meter(&self) -> Meter {
        Box::new(drop)
    }

    /// Waits until the operation must stop. It cleans up, and fails with this `Fenced` error.
    fn interrupted(&self) -> BoxFuture<'static, Error> {
        Box::pin(std::future::pending())
    }
}

/// The mode and the observer of operations, and the stores that they have opened.
pub struct Context {
    mode: Mode,
    observer: Box<dyn Observer>,
    counts_reads: bool,
    handle: Handle,
    /// The schemes and layers of the block stores of logs.
    pub(crate) registry: Registry,
    unflushed: Mutex<Vec<(Store, Vec<MirrorStore>)>>,
}

impl Context {
    /// Creates a context whose reads keep no value in a hot store.
    pub fn new(mode: Mode, observer: impl Observer + 'static) -> Self {
        let (registry, unflushed) = Default::default();
        Self {
            mode,
            observer: Box::new(observer),
            counts_reads: false,
            handle: Handle::Fast,
            registry,
            unflushed,
        }
    }

    /// Sets the handle that [`register`](Self::register) returns.
    pub fn with_handle(self, handle: Handle) -> Self {
        Self { handle, ..self }
    }

    /// Returns the handle of each store that operations use.
    pub fn handle(&self) -> Handle {
        self.handle
    }

    /// Prepares the context for a job that a service runs on `stack`.
    pub(crate) fn of_service(self, stack: &Stack) -> Self {
        Self { registry: stack.registry().clone(), handle: Handle::LatestIfOffered, ..self }
    }

    /// Sets whether reads are those of a user, and so keep values hot.
    pub fn counts_reads(self, counts_reads: bool) -> Self {
        Self { counts_reads, ..self }
    }

    /// Returns whether this is a real run or a dry run.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Remembers an opened stack for [`flush`](Self::flush), and chooses its [`Handle`].
    pub fn register(&self, mut stack: OpenStack) -> OpenStack {
        if !self.counts_reads {
            stack.tiered.iter().for_each(TieredStore::ignore_reads);
        }
        // A store without layers delays no write. Its flush could only wait for a server that is
        // down.
        if !matches!(&*stack.levels, [only] if only.members.is_empty()) {
            self.unflushed
                .lock()
                .expect("no thread panics with the lock")
                .push((stack.store.clone(), stack.mirrors.clone()));
        }
        stack.store = self.handle.of(stack.store);
        stack
    }

    /// Works like [`register`](Self::register), for work that must reach each combined store.
    ///
    /// # Errors
    /// The error of an underlying combined store that could not be opened. The work would skip it.
    pub fn register_complete(&self, mut stack: OpenStack) -> Result<OpenStack> {
        stack.failed_members.pop().map_or_else(|| Ok(self.register(stack)), Err)
    }

    /// Flushes all registered stores. Call it also after an operation has failed.
    ///
    /// # Errors
    /// The error of a flush that may have lost writes.
    pub async fn flush(&self) -> Result<()> {
        let stores = mem::take(&mut *self.unflushed.lock().expect("no thread panics with the lock"));
        join_all(stores.iter().map(flush)).await.into_iter().collect()
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.mode.is_dry_run()
    }

    pub(crate) fn note(&self, text: &str) {
        self.observer.message(Severity::Note, text);
    }

    pub(crate) fn notice(&self, text: &str) {
        self.observer.message(Severity::Notice, text);
    }

    pub(crate) fn warn(&self, text: &str) {
        self.observer.message(Severity::Warning, text);
    }

    /// Runs `work`, and reports its `progress` meanwhile.
    pub(crate) fn track<T>(
        &self,
        work: impl Future<Output = T>,
        progress: impl Fn() -> Progress,
    ) -> impl Future<Output = T> {
        let mut work = Box::pin(work);
        async move {
            let mut meter = self.observer.meter();
            loop {
                match time::timeout(PROGRESS_INTERVAL, &mut work).await {
                    Ok(result) => return result,
                    Err(_) => meter(progress()),
                }
            }
        }
    }

    /// Runs `work` to its end, or drops it when the observer interrupts it.
    pub(crate) async fn until_interrupted<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            result = work => result,
            error = self.observer.interrupted() => Err(error),
        }
    }
}

async fn flush((store, mirrors): &(Store, Vec<MirrorStore>)) -> Result<()> {
    let mut flush = pin!(store.flush());
    let mut result = time::timeout(FLUSH_TIMEOUT, &mut flush).await;
    while result.is_err() && mirrors.iter().any(MirrorStore::is_copying) {
        result = time::timeout(FLUSH_TIMEOUT, &mut flush).await;
    }
    let result = result.unwrap_or_else(|_| {
        let message = "the last writes may not be stored; read them before you write again";
        Err(Error::new(ErrorKind::Timeout, message).with_store(store).indeterminate())
    });
    // A durable store has stored all acknowledged writes. Only replicas can be behind.
    if store.capabilities().supports(Capability::Durable) { Ok(()) } else { result }
}
