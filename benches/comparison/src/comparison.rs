//! Measures contenders in turns and compares them by ratio.

use std::time::{Duration, Instant};

use nix::{
    sys::{
        resource::{UsageWho, getrusage},
        time::TimeValLike,
    },
    time::ClockId,
};

use crate::{is_smoke_test, scaled};

/// The number of measured rounds, unless the environment variable `ROUNDS` is set.
const DEFAULT_ROUNDS: usize = 7;
/// The number of rounds that are measured in any case.
const MIN_ROUNDS: usize = 3;
/// The time after which no more than [`MIN_ROUNDS`] are started, unless `ROUNDS` is set.
const TIME_LIMIT: Duration = Duration::from_secs(6);

/// Performs a number of operations with a number of concurrent tasks or threads.
type Work<'a> = Box<dyn FnMut(usize, usize) + 'a>;

/// A comparison of several contenders that perform the same work in one process.
///
/// Timings on shared machines drift within minutes. The contenders therefore take turns, ratios are
/// computed within a round, and the result is the median of all rounds.
pub struct Comparison<'a> {
    name: String,
    operations: usize,
    tasks: usize,
    /// The value of `ROUNDS`.
    rounds: Option<usize>,
    contenders: Vec<(String, Work<'a>)>,
    goals: Vec<Goal>,
}

/// A quantity that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The CPU time of the whole process for an operation, including helper threads and child
    /// processes that have ended. Less is better.
    CpuTime,
    /// The number of operations per second. More is better.
    Rate,
}

/// A limit for the ratio of the first contender to another one.
struct Goal {
    other: String,
    metric: Metric,
    ratio: f64,
}

/// The result of one contender in one round.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    cpu_us_per_operation: f64,
    operations_per_second: f64,
}

impl Measurement {
    fn get(self, metric: Metric) -> f64 {
        match metric {
            Metric::CpuTime => self.cpu_us_per_operation,
            Metric::Rate => self.operations_per_second,
        }
    }
}

impl<'a> Comparison<'a> {
    /// Creates a comparison in which each contender performs `operations` operations per round,
    /// with `tasks` concurrent tasks.
    pub fn new(name: impl Into<String>, operations: usize, tasks: usize) -> Self {
        let rounds = std::env::var("ROUNDS").ok().and_then(|rounds| rounds.parse().ok());
        let operations = scaled(operations).max(tasks.min(operations));
        Self { name: name.into(), operations, tasks, rounds, contenders: Vec::new(), goals: Vec::new() }
    }

    /// Adds a contender. The first one is compared with all others.
    ///
    /// `work` receives the number of operations and the number of tasks.
    #[must_use]
    pub fn contender(mut self, name: &str, work: impl FnMut(usize, usize) + 'a) -> Self {
        self.contenders.push((name.to_owned(), Box::new(work)));
        self
    }

    /// Adds a goal for the ratio of the first contender to `other`: the highest ratio of CPU times,
    /// or the lowest ratio of rates.
    #[must_use]
    pub fn goal(mut self, other: &str, metric: Metric, ratio: f64) -> Self {
        self.goals.push(Goal { other: other.to_owned(), metric, ratio });
        self
    }

    /// Runs all rounds and prints the results. Returns `true` if all goals are met.
    ///
    /// # Panics
    /// Panics if there is no contender, or if a goal names an unknown one.
    pub fn run(mut self) -> bool {
        let measurements = self.measure();
        let ratio = |other: &[Measurement], metric| {
            median(
                measurements[0].iter().zip(other).map(|(first, other)| first.get(metric) / other.get(metric)),
            )
        };
        println!("\n{}, {} at a time", self.name, self.tasks);
        println!("  {:<34} {:>11} {:>11} {:>10} {:>10}", "", "CPU µs/op", "op/s", "CPU ratio", "rate ratio");
        for ((name, _), own) in self.contenders.iter().zip(&measurements) {
            let value = |metric| median(own.iter().map(|measurement| measurement.get(metric)));
            let (cpu_us, rate) = (value(Metric::CpuTime), value(Metric::Rate));
            let (cpu_ratio, rate_ratio) = (ratio(own, Metric::CpuTime), ratio(own, Metric::Rate));
            println!("  {name:<34} {cpu_us:>11.2} {rate:>11.2} {cpu_ratio:>10.2} {rate_ratio:>10.2}");
        }
        let mut all_goals_met = true;
        for goal in &self.goals {
            let other = self.contenders.iter().position(|(name, _)| *name == goal.other);
            let other = other.expect("a goal names a contender");
            let ratio = ratio(&measurements[other], goal.metric);
            let (metric, limit, is_met) = match goal.metric {
                Metric::CpuTime => ("CPU time", "at most", ratio <= goal.ratio),
                Metric::Rate => ("rate", "at least", ratio >= goal.ratio),
            };
            let result = if is_met { "goal met" } else { "goal MISSED" };
            let (first, other) = (&self.contenders[0].0, &goal.other);
            println!("  {result}: {metric} of {first} / {other} is {ratio:.2}, {limit} {:.2}", goal.ratio);
            all_goals_met &= is_met;
        }
        all_goals_met
    }

    /// Returns the measurements of each contender, one for each round.
    fn measure(&mut self) -> Vec<Vec<Measurement>> {
        let mut measurements = vec![Vec::new(); self.contenders.len()];
        let first_start = Instant::now();
        let rounds = if is_smoke_test() { 1..=1 } else { 0..=self.rounds.unwrap_or(DEFAULT_ROUNDS) };
        for round in rounds {
            if self.rounds.is_none() && round > MIN_ROUNDS && first_start.elapsed() > TIME_LIMIT {
                break;
            }
            for ((_, work), measurements) in self.contenders.iter_mut().zip(&mut measurements) {
                let start = Instant::now();
                let cpu = cpu_time(|| work(self.operations, self.tasks));
                let elapsed = start.elapsed();
                // Round 0 only fills the caches.
                if round > 0 {
                    let operations = self.operations as f64;
                    measurements.push(Measurement {
                        cpu_us_per_operation: cpu.as_secs_f64() * 1e6 / operations,
                        operations_per_second: operations / elapsed.as_secs_f64(),
                    });
                }
            }
        }
        measurements
    }
}

/// Returns the median of `values`.
///
/// # Panics
/// Panics if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns the CPU time that the whole process uses while `work` runs, and that of the child
/// processes that `work` waits for.
pub fn cpu_time(work: impl FnOnce()) -> Duration {
    let start = total_cpu_time();
    work();
    total_cpu_time() - start
}

fn total_cpu_time() -> Duration {
    let own = ClockId::CLOCK_PROCESS_CPUTIME_ID.now().expect("the clock exists");
    let children = getrusage(UsageWho::RUSAGE_CHILDREN).expect("the argument is valid");
    let children = (children.user_time() + children.system_time()).num_microseconds();
    Duration::from(own) + Duration::from_micros(children.unsigned_abs())
}
