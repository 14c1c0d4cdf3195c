//! Receives the signals that would otherwise terminate this process.

use std::{
    future,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

use rustix::process::{Pid, Signal, getpid, getppid};
use signal_hook::low_level::emulate_default_handler;
use tokio::{
    signal::unix::{self, SignalKind},
    time,
};

use crate::exit::CliError;

/// The signals that terminate a process by default and that users send. `lock`, `semaphore` and
/// `elect` forward them to their command.
const RECEIVED: [(Signal, SignalKind); 6] = [
    (Signal::INT, SignalKind::interrupt()),
    (Signal::TERM, SignalKind::terminate()),
    (Signal::HUP, SignalKind::hangup()),
    (Signal::QUIT, SignalKind::quit()),
    (Signal::USR1, SignalKind::user_defined1()),
    (Signal::USR2, SignalKind::user_defined2()),
];

/// The interval at which a process checks whether its parent has died, if no signal reports it.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// `true` after the command has started to receive signals.
static RECEIVES_SIGNALS: AtomicBool = AtomicBool::new(false);

/// Runs a command to its end.
///
/// A signal ends any process that does not receive it, except the first one of a container. This
/// function makes it end there, too. If the command `uploads`, a signal drops it, so that its
/// uploads are aborted.
pub(crate) async fn run_command<T>(
    uploads: bool,
    command: impl Future<Output = Result<T, CliError>>,
) -> Result<T, CliError> {
    if !uploads && !getpid().is_init() {
        return command.await;
    }
    let mut signals = Signals::start()?;
    let terminated = async {
        loop {
            let signal = signals.terminated().await;
            if !RECEIVES_SIGNALS.load(Ordering::Relaxed) {
                return Err(CliError::terminated_by(signal));
            }
        }
    };
    tokio::select! {
        result = command => result,
        result = terminated => result,
    }
}

/// Tells [`run_command`] that the command receives signals without [`Signals`].
pub(crate) fn set_received() {
    RECEIVES_SIGNALS.store(true, Ordering::Relaxed);
}

/// Ends this process by a signal that it has received, if that is a usual way to stop a program.
///
/// Otherwise a shell script would continue after Ctrl-C, and systemd would call each stop of a
/// service a failure. Returns in the first process of a container, which no signal can end.
pub(crate) fn end_by(signal: Signal) {
    if [Signal::INT, Signal::TERM, Signal::HUP].contains(&signal) && !getpid().is_init() {
        let _ = emulate_default_handler(signal.as_raw());
    }
}

/// The signals that arrived after [`receive`](Signals::receive) was called.
///
/// Signals that were ignored when this process started stay ignored, for it and for its command:
/// `nohup` ignores HUP, and a shell ignores INT for the commands that a script starts with `&`.
#[derive(Debug)]
pub(crate) struct Signals {
    streams: Vec<(Signal, unix::Signal)>,
    parent: Option<Pid>,
}

impl Signals {
    /// Starts to receive signals. From now on they do not terminate this process.
    pub(crate) fn receive() -> Result<Self, CliError> {
        set_received();
        Self::start()
    }

    fn start() -> Result<Self, CliError> {
        let received = signals_to_receive().into_iter();
        let streams = received.map(|(signal, kind)| Ok((signal, unix::signal(kind)?)));
        let streams: std::io::Result<Vec<_>> = streams.collect();
        let streams = streams.map_err(|error| CliError::system("cannot receive signals", error))?;
        Ok(Self { streams, parent: None })
    }

    /// Also returns `KILL` when `parent` is no longer the parent of this process, because it has
    /// died.
    pub(crate) fn with_parent(self, parent: Option<Pid>) -> Self {
        Self { parent, ..self }
    }

    /// Waits for the next signal.
    ///
    /// # Cancel safety
    /// No signal is lost if the future is dropped.
    pub(crate) async fn next(&mut self) -> Signal {
        let Self { streams, parent } = self;
        let received = future::poll_fn(|context| {
            let ready = streams.iter_mut().find_map(|(signal, stream)| {
                stream.poll_recv(context).is_ready().then_some(Poll::Ready(*signal))
            });
            ready.unwrap_or(Poll::Pending)
        });
        tokio::select! {
            signal = received => signal,
            () = death_of_parent(*parent) => Signal::KILL,
        }
    }

    /// Waits for a signal that asks this process to terminate: any except USR1 and USR2.
    pub(crate) async fn terminated(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if signal != Signal::USR1 && signal != Signal::USR2 {
                return signal;
            }
        }
    }

    /// Waits for a signal that stops a server without files to read again. Returns its exit code
    /// for a stop without errors.
    ///
    /// HUP asks many servers to read their settings again. This one must start again for that,
    /// and systemd treats only another code than 0 as a failure.
    pub(crate) async fn stopped(&mut self) -> u8 {
        match self.terminated().await {
            Signal::HUP => 128 + Signal::HUP.as_raw() as u8,
            _ => 0,
        }
    }

    /// Runs `work` to its end, or drops it when a signal asks this process to terminate.
    pub(crate) async fn run_until_terminated<T>(
        &mut self,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        tokio::select! {
            result = work => result,
            signal = self.terminated() => Err(CliError::terminated_by(signal)),
        }
    }
}

async fn death_of_parent(parent: Option<Pid>) {
    if parent.is_none() {
        return future::pending().await;
    }
    // A thousand waiting processes that poll would keep a processor busy.
    let mut signal = parent_death_signal();
    while getppid() == parent {
        match &mut signal {
            Some(signal) => _ = signal.recv().await,
            None => time::sleep(PARENT_CHECK_INTERVAL).await,
        }
    }
}

/// Returns a signal that arrives when the parent dies, and also for other reasons.
#[cfg(target_os = "linux")]
fn parent_death_signal() -> Option<unix::Signal> {
    let signal = unix::signal(SignalKind::child()).ok()?;
    rustix::process::set_parent_process_death_signal(Some(Signal::CHILD)).ok()?;
    Some(signal)
}

#[cfg(not(target_os = "linux"))]
fn parent_death_signal() -> Option<unix::Signal> {
    None
}

/// Returns the signals to receive, without those that this process ignores.
///
/// A handler would replace this setting, and the command would not inherit it any more. Only Linux
/// reports the ignored signals to a program without `unsafe` code. Elsewhere none is known.
pub(crate) fn signals_to_receive() -> Vec<(Signal, SignalKind)> {
    /// Bit N − 1 is set for signal N. This process never changes the bits of [`RECEIVED`].
    static IGNORED: LazyLock<u64> = LazyLock::new(|| {
        process_status("SigIgn").and_then(|mask| u64::from_str_radix(&mask, 16).ok()).unwrap_or(0)
    });
    RECEIVED.into_iter().filter(|(signal, _)| *IGNORED >> (signal.as_raw() - 1) & 1 == 0).collect()
}

/// Returns a field of `/proc/self/status`, or `None` if the system does not report it.
pub(crate) fn process_status(field: &str) -> Option<String> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    Some(value.trim().to_owned())
}
