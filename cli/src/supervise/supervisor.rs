//! The supervisor: runs the command, and ends it before the resource expires.

use std::{process::ExitStatus, time::Duration};

use leasehold::{Clock, SystemClock};
use rustix::{io::Errno, process::Signal};
use tokio::time;

use super::{
    KILL_TIMEOUT, POLL_INTERVAL,
    command::RunningCommand,
    descendants::{adopt_orphans, names, reap_children_except, signal_descendants},
    kill_timer::KillTimer,
};
use crate::{admin, exit::CliError, output, signals::Signals};

/// The time that the processes of a finished command have to end by themselves. `tee`, for example,
/// still has to write what it has read.
const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between TERM and KILL after a time limit, and for what a finished command left behind.
const TERM_TIMEOUT: Duration = Duration::from_secs(2);

/// What a command must not outlive: locks, a leadership, or the partition of a log.
pub(super) trait Resource {
    /// Returns the name for messages, such as `the lock "nightly"`.
    fn name(&self) -> String;

    /// Returns how long the resource stays valid without a further renewal.
    fn remaining(&self) -> Duration;
}

/// The steps that follow when renewals fail, as the time that is left until the resource expires.
#[derive(Clone, Copy, Debug)]
pub(super) struct Margins {
    /// The command and its descendants receive TERM.
    pub(super) term: Duration,
    /// They receive KILL.
    kill: Duration,
    /// The kernel kills this process, in case it did not do its work in time.
    timer: Duration,
    /// The interval at which the remaining time is checked.
    pub(super) interval: Duration,
}

impl Margins {
    pub(super) fn new(ttl: Duration) -> Self {
        Self {
            term: ttl / 4,
            kill: ttl / 16,
            timer: ttl / 20,
            interval: (ttl / 20).clamp(Duration::from_millis(5), Duration::from_millis(250)),
        }
    }

    /// Returns the margins of a job of a log, which leave more time between KILL and the timer.
    ///
    /// Its partition also expires if the worker is stopped. That worker cannot end the processes
    /// that remain after the timer.
    pub(super) fn of_job(ttl: Duration) -> Self {
        Self { kill: ttl / 6, ..Self::new(ttl) }
    }
}

/// A running command with everything that has to end with it.
struct Supervisor<'a> {
    resource: &'a dyn Resource,
    command: RunningCommand,
    timer: KillTimer,
    margins: Margins,
    is_stopped: bool,
    /// `true` if the command was asked to end. Exit code 0 is no success then.
    is_interrupted: bool,
}

/// The reason why all processes of the command have to end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Reason {
    CommandEnded,
    ResourceExpires,
    TimedOut,
    WatchdogDied,
}

/// The result of [`supervise`].
pub(super) struct Ended {
    /// `None` if the end of the command was not observed.
    pub(super) status: Option<ExitStatus>,
    pub(super) reason: Reason,
    /// `true` if a signal has asked the command to end.
    pub(super) is_interrupted: bool,
    /// `false` if some processes cannot be ended.
    pub(super) has_ended: bool,
}

/// Runs the command that `start` returns. Ends all its processes when it has ended, before
/// `resource` expires, or after `timeout`.
///
/// # Errors
/// The command cannot be started or executed.
pub(super) async fn supervise(
    resource: &dyn Resource,
    margins: Margins,
    timeout: Option<Duration>,
    start: impl FnOnce() -> Result<RunningCommand, CliError>,
    signals: &mut Signals,
) -> Result<Ended, CliError> {
    adopt_orphans();
    // `killall -9 leasehold` then kills only the watchdog, and this process ends the command.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_name(c"lh-supervisor");
    let mut timer = KillTimer::new()?;
    timer.set(resource.remaining().saturating_sub(margins.timer));
    let mut supervisor =
        Supervisor { resource, command: start()?, timer, margins, is_stopped: false, is_interrupted: false };
    let waited = time::timeout(timeout.unwrap_or(Duration::MAX), supervisor.wait(signals)).await;
    let reason = waited.unwrap_or(Reason::TimedOut);
    let has_ended = supervisor.end_descendants(reason).await;
    supervisor.command.check_executed()?;
    Ok(Ended {
        status: supervisor.command.status(),
        reason,
        is_interrupted: supervisor.is_interrupted,
        has_ended,
    })
}

/// Returns whether `signal` asks a command to end. HUP often asks it to read its settings again.
pub(super) fn interrupts(signal: Signal) -> bool {
    [Signal::TERM, Signal::INT, Signal::QUIT].contains(&signal)
}

impl Supervisor<'_> {
    /// Forwards signals until all processes of the command have to end.
    async fn wait(&mut self, signals: &mut Signals) -> Reason {
        let mut interval = time::interval(self.margins.interval);
        interval.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.command.wait() => return Reason::CommandEnded,
                signal = signals.next() => match signal {
                    Signal::KILL => return Reason::WatchdogDied,
                    signal => {
                        self.is_interrupted |= interrupts(signal);
                        self.forward(signal);
                    }
                },
                _ = interval.tick() => {
                    if self.resource.remaining() <= self.margins.term {
                        return Reason::ResourceExpires;
                    }
                    self.set_timer();
                    reap_children_except(self.command.id());
                    self.report_if_stopped();
                }
            }
        }
    }

    fn forward(&self, signal: Signal) {
        if self.command.forward(signal) == Err(Errno::PERM) {
            output::print_error(&format!(
                "the command belongs to another user and did not receive the signal; send it as that \
                 user to process {}",
                self.command.id()
            ));
        }
    }

    /// Prints a message when the command is stopped, because others wait for the lock meanwhile.
    fn report_if_stopped(&mut self) {
        let was_stopped = std::mem::replace(&mut self.is_stopped, self.command.is_stopped());
        if self.is_stopped && !was_stopped {
            output::print_error(&format!(
                "the command is stopped and keeps {}; resume it with fg or kill -CONT -{}, or end it with \
                 kill {}",
                self.resource.name(),
                self.command.id(),
                std::process::id()
            ));
        }
    }

    /// Ends the command and all processes that it started. Returns `false` if some did not end.
    ///
    /// Processes of other users cannot be ended. They are reported, and ignored if the command
    /// itself has ended.
    async fn end_descendants(&mut self, reason: Reason) -> bool {
        let ended_by_itself = self.command.status().is_some_and(|status| status.code().is_some());
        let (time_to_end, time_after_term) = match reason {
            Reason::CommandEnded if ended_by_itself => (LEFTOVER_TIMEOUT, TERM_TIMEOUT),
            Reason::CommandEnded | Reason::TimedOut => (Duration::ZERO, TERM_TIMEOUT),
            // Only the remaining TTL limits the command.
            Reason::ResourceExpires => (Duration::ZERO, Duration::MAX),
            Reason::WatchdogDied => (Duration::ZERO, Duration::ZERO),
        };
        if self.has_ended_within(time_to_end).await {
            return true;
        }
        let (mut received, denied) = signal_descendants(Signal::TERM);
        // A stopped process receives TERM only after it is resumed.
        signal_descendants(Signal::CONT);
        if ended_by_itself && !received.is_empty() {
            let names = names(&received);
            output::print_error(&format!("terminated what the command left running: {names}"));
        }
        if !denied.is_empty() {
            output::print_error(&format!("cannot end processes of another user: {}", names(&denied)));
        }
        if !received.is_empty() && self.has_ended_within(time_after_term).await {
            return true;
        }
        let started = SystemClock.boottime();
        while !received.is_empty() && SystemClock.boottime().saturating_sub(started) < KILL_TIMEOUT {
            // It is sent repeatedly, because a process may have started another one meanwhile.
            received = signal_descendants(Signal::KILL).0;
            time::sleep(POLL_INTERVAL).await;
            if self.command.has_ended() {
                return true;
            }
        }
        received.is_empty() && self.command.status().is_some()
    }

    /// Waits until all processes of the command have ended.
    ///
    /// Returns `false` after `timeout`, or when KILL is due because the resource is about to
    /// expire.
    async fn has_ended_within(&mut self, timeout: Duration) -> bool {
        let started = SystemClock.boottime();
        while !self.command.has_ended() {
            let is_over = SystemClock.boottime().saturating_sub(started) >= timeout;
            if is_over || self.resource.remaining() <= self.margins.kill {
                return false;
            }
            self.set_timer();
            time::sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Moves the time at which the kernel kills this process.
    fn set_timer(&mut self) {
        admin::lease::set_remaining(self.resource.remaining());
        // If the resource has expired, the previous time remains. This process ends the command.
        if let Some(left) = self.resource.remaining().checked_sub(self.margins.timer) {
            self.timer.set(left);
        }
    }
}
