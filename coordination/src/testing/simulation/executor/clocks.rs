//! The clocks of a simulated machine.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::{Duration, SystemTime},
};

use leasehold_core::{BoxFuture, Clock, Random};

use super::{DIRECTOR, ExecutorState, Machine, Micros, Simulation, TimedAction};

impl ExecutorState {
    fn monotonic(&self, machine: usize) -> Duration {
        let Machine { rate, monotonic_offset, suspended, suspended_since, .. } = &self.machines[machine];
        let suspended = suspended + suspended_since.map_or(0, |since| self.now - since);
        Duration::from_secs_f64(monotonic_offset + (self.now - suspended) as f64 / 1e6 * rate)
    }

    fn boottime(&self, machine: usize) -> Duration {
        let Machine { rate, boottime_offset, .. } = &self.machines[machine];
        Duration::from_secs_f64(boottime_offset + self.now as f64 / 1e6 * rate)
    }
}

/// The clocks of one machine, and the random generator of the simulation.
#[derive(Clone)]
pub(super) struct MachineEnvironment {
    pub(super) simulation: Simulation,
    pub(super) machine: usize,
}

impl fmt::Debug for MachineEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MachineEnvironment({})", self.machine)
    }
}

impl Random for MachineEnvironment {
    fn next_u64(&self) -> u64 {
        self.simulation.next_u64()
    }
}

impl Clock for MachineEnvironment {
    fn monotonic(&self) -> Duration {
        self.simulation.0.state.lock().monotonic(self.machine)
    }

    fn boottime(&self) -> Duration {
        self.simulation.0.state.lock().boottime(self.machine)
    }

    fn wall(&self) -> SystemTime {
        // Without a wall clock that advances, no age would be confirmed.
        SystemTime::UNIX_EPOCH + Duration::from_micros(self.simulation.0.state.lock().now)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let end = self.monotonic().saturating_add(duration);
        Box::pin(SimulatedSleep { environment: self.clone(), end, timer: None })
    }
}

struct SimulatedSleep {
    environment: MachineEnvironment,
    /// On the monotonic clock of the machine.
    end: Duration,
    timer: Option<(Micros, u64)>,
}

impl Future for SimulatedSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let (simulation, machine) = (self.environment.simulation.clone(), self.environment.machine);
        let mut state = simulation.0.state.lock();
        if let Some(timer) = self.timer.take() {
            state.actions.remove(&timer);
        }
        let now = state.monotonic(machine);
        let Some(remaining) = self.end.checked_sub(now).filter(|remaining| !remaining.is_zero()) else {
            return Poll::Ready(());
        };
        // Timers are up to 2 ms late, except for those of the director.
        let delay = if machine == DIRECTOR { 0 } else { state.random.next_u64() % 2_000 };
        let micros = (remaining.as_secs_f64() / state.machines[machine].rate * 1e6).ceil() as u64 + delay;
        state.last_action += 1;
        let timer = (state.now.saturating_add(micros), state.last_action);
        state.actions.insert(timer, TimedAction::Wake(context.waker().clone()));
        self.timer = Some(timer);
        Poll::Pending
    }
}

impl Drop for SimulatedSleep {
    fn drop(&mut self) {
        if let Some(timer) = self.timer.take() {
            // Dropping the waker may lock the state, so the lock must be released first.
            let removed = self.environment.simulation.0.state.lock().actions.remove(&timer);
            drop(removed);
        }
    }
}
