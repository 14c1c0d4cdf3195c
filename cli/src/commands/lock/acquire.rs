//! Acquires locks and runs a command while they are held.

use std::{
    io::{self, IsTerminal},
    time::Duration,
};

use leasehold::{
    Store,
    coordination::{
        Lock, Locks, Wait,
        locks::{LockView, Participant},
        records::{PeriodicRun, RunStart},
    },
    store_url::StoreUrl,
};

use crate::{
    exit::{CliError, shutdown_with_timeout},
    lock_reader::{held_for, in_table},
    outage::Deadline,
    output,
    supervise::{self, HeldResource, SuperviseArgs},
};

/// Identifies the holder of an outer `leasehold lock` to this one, for deadlock detection.
const OWNER_VARIABLE: &str = "LEASEHOLD_OWNER";

/// The locks to acquire.
#[derive(Debug)]
pub(super) struct LockRequest {
    pub(super) names: Vec<String>,
    pub(super) table: Option<String>,
    pub(super) mode: LockMode,
    pub(super) fair: bool,
    pub(super) once_per: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum LockMode {
    Exclusive,
    Shared,
    Semaphore { permits: u32 },
}

pub(super) async fn run(request: LockRequest, options: SuperviseArgs, url: &str) -> Result<u8, CliError> {
    let (node, ttl) = (options.node()?, options.ttl()?);
    let deadline = Deadline::after(options.wait());
    let mut signals = options.receive_signals()?;
    let store = signals.run_until_terminated(deadline.open(url)).await?;
    let locks = Locks::connect(store.clone(), node).ttl(ttl).deferred().await?;
    let locks = in_table(&locks, request.table.as_deref());
    let start = deadline.retry(async || {
        let reason = async || busy(&request.views(&locks).await.ok()?);
        let acquisition = request.acquire(&locks, deadline, &options);
        let held = supervise::with_wait_message(acquisition, reason).await?;
        let Some(period) = request.once_per else { return Ok(Some((held, None))) };
        let run = start_run(&store, &request.names[0], locks.node().name(), period).await?;
        Ok(run.map(|run| (held, Some(Box::new(run)))))
    });
    let result = match signals.run_until_terminated(deadline.enforce(&store, start)).await {
        Ok(Some((held, run))) => {
            // In a bucket, a mistyped prefix is a new store.
            if locks.is_first_in_store() && matches!(StoreUrl(url).scheme(), Some("s3" | "r2" | "gs" | "az"))
            {
                output::print_note(&format!(
                    "this is the first lock in {store}; other holders must use the same URL"
                ));
            }
            return supervise::run(HeldResource::Locks { locks, held, run }, &options, signals).await;
        }
        Ok(None) => Ok(0),
        // Closing would take more time and fail too. The session expires.
        Err(error) if error.is_outage => return Err(error),
        Err(error) => Err(error),
    };
    close(&locks).await;
    result
}

async fn close(locks: &Locks) {
    if let Err(problem) = shutdown_with_timeout(locks.close()).await {
        output::print_error(&format!("the session could not be closed and is left to expire: {problem}"));
    }
}

impl LockRequest {
    /// Acquires the locks.
    ///
    /// # Errors
    /// The name of the current holder, if the time limit has passed.
    async fn acquire(
        &self,
        locks: &Locks,
        deadline: Deadline,
        options: &SuperviseArgs,
    ) -> Result<Vec<Lock>, CliError> {
        let owner = match std::env::var(OWNER_VARIABLE) {
            Ok(context) if !context.is_empty() => locks.owner_with_context(&context).map_err(|error| {
                CliError::usage(format!(
                    "the variable {OWNER_VARIABLE} was not set by `leasehold lock` ({error}); unset it"
                ))
            })?,
            _ => locks.owner(),
        };
        if let Some(held) = self.send(&owner, deadline.remaining(), options).await? {
            return Ok(held);
        }
        let views = self.views(locks).await?;
        // The holder may have released the lock meanwhile.
        let reason =
            busy(&views).unwrap_or_else(|| format!("{:?} was held by another process", self.names[0]));
        Err(options.not_acquired(&reason))
    }

    /// Requests the locks once. Returns `None` if they were not free within `wait`.
    async fn send(
        &self,
        owner: &Locks,
        wait: Wait,
        options: &SuperviseArgs,
    ) -> leasehold::Result<Option<Vec<Lock>>> {
        let request = match (self.names.as_slice(), self.mode) {
            ([name], LockMode::Exclusive) => owner.exclusive(name),
            ([name], LockMode::Shared) => owner.shared(name),
            ([name], LockMode::Semaphore { permits }) => owner.semaphore(name, permits),
            (names, _) => {
                let all = owner.all(names).wait(wait).observe_holder_up_to(options.max_observed_ttl());
                return if self.fair { all.fair() } else { all }.await;
            }
        };
        let request = request.wait(wait).observe_holder_up_to(options.max_observed_ttl());
        let request = if self.fair { request.fair() } else { request };
        Ok(request.await?.map(|lock| vec![lock]))
    }

    /// Reads the locks that have a record.
    async fn views(&self, locks: &Locks) -> leasehold::Result<Vec<LockView>> {
        let mut views = Vec::new();
        for name in &self.names {
            views.extend(locks.observe(name).await?);
        }
        Ok(views)
    }
}

/// Returns a sentence with the holders of the first lock that is not free.
fn busy(views: &[LockView]) -> Option<String> {
    let view = views.iter().find(|view| !view.is_free())?;
    Some(format!("{} is {}", lock_name(view), holders(view)))
}

fn lock_name(view: &LockView) -> String {
    match view.permits {
        None => format!("the lock {:?}", view.name),
        Some(permits) => format!("the semaphore {:?} with {permits} permits", view.name),
    }
}

/// Names the first holders, and the number of the others.
fn holders(view: &LockView) -> String {
    const MAX_NAMES: usize = 3;
    let names: Vec<String> = view.holders.iter().take(MAX_NAMES).map(holder_with_time).collect();
    let others = match view.holders.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    match names.as_slice() {
        [] => "reserved for the processes in its queue".to_owned(),
        names => format!("held by {}{others}", names.join(", ")),
    }
}

/// Returns the name of a holder and how long it has held the lock.
fn holder_with_time(holder: &Participant) -> String {
    match held_for(holder) {
        Some(time) => format!("{:?} {time}", holder.node),
        None => format!("{:?}", holder.node),
    }
}

/// Starts a run of `--once-per`. Returns `None` if it is not due.
async fn start_run(
    store: &Store,
    name: &str,
    node: &str,
    period: Duration,
) -> Result<Option<PeriodicRun>, CliError> {
    match PeriodicRun::start(store, name, node, period).await? {
        RunStart::Due(run) => return Ok(Some(run)),
        // cron would send a mail about each message.
        RunStart::NotDue { .. } if !io::stderr().is_terminal() => {}
        RunStart::NotDue { node, age } => {
            let age = humantime::format_duration(Duration::from_secs(age.as_secs()));
            output::print_note(&format!("not run: {name} has succeeded on {node} {age} ago"));
        }
    }
    Ok(None)
}
