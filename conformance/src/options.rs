//! The options of a run.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use leasehold_core::{Random, SystemRandom};

use crate::{Case, Effort, RequestIdSource, Use, cases};

/// The environment variable with the seed to repeat a run.
pub(crate) const SEED_VARIABLE: &str = "LEASEHOLD_SEED";

/// Options of a run.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use leasehold_conformance::{Effort, Options};
///
/// let options = Options::default()
///     .effort(Effort::Light)
///     .timeout(Duration::from_secs(300))
///     .skip("deeply_nested_keys_are_stored", "the server allows at most 100 segments");
/// ```
#[derive(Clone, Debug)]
pub struct Options {
    filter: String,
    purpose: Option<Use>,
    pub(crate) seed: u64,
    pub(crate) timeout: Duration,
    pub(crate) effort: Effort,
    pub(crate) clients: usize,
    pub(crate) jobs: usize,
    pub(crate) duration: Duration,
    pub(crate) time_budget: Option<Duration>,
    pub(crate) allows_refused_keys: bool,
    pub(crate) races_large_values: bool,
    pub(crate) repeats_until_decided: bool,
    pub(crate) request_ids: Option<RequestIdSource>,
    pub(crate) min_age_watch: Option<Duration>,
    /// Only for the cases that span a run. It is set to the monotonic time at which that ends.
    pub(crate) age_watch_end: Option<Arc<OnceLock<Duration>>>,
    /// The names of skipped cases with the reasons.
    skipped: Vec<(String, String)>,
}

impl Default for Options {
    /// Returns options that run all cases, with a timeout of 60 seconds for each case.
    ///
    /// The seed comes from the environment variable `LEASEHOLD_SEED`. If it is not set, the seed is
    /// random. The effort is [`Effort::from_environment()`], which is full by default. If it is
    /// light, the default seed is fixed, so that each run of a CI checks the same.
    fn default() -> Self {
        let from_environment = std::env::var(SEED_VARIABLE).ok().and_then(|text| text.parse().ok());
        let effort = Effort::from_environment();
        let seed = from_environment.unwrap_or_else(|| match effort {
            Effort::Full => SystemRandom.next_u64() >> 11,
            Effort::Light => 1,
        });
        Self {
            filter: String::new(),
            purpose: None,
            seed,
            timeout: Duration::from_secs(60),
            effort,
            clients: 32,
            jobs: 1,
            duration: Duration::ZERO,
            time_budget: None,
            allows_refused_keys: false,
            races_large_values: false,
            repeats_until_decided: false,
            request_ids: None,
            min_age_watch: None,
            age_watch_end: None,
            skipped: Vec::new(),
        }
    }
}

impl Options {
    /// Runs only the cases whose name contains `filter` or whose promise is `filter`, such as
    /// `"C9"`.
    #[must_use]
    pub fn filter(mut self, filter: impl Into<String>) -> Self {
        self.filter = filter.into();
        self
    }

    /// Runs only the cases on which the verdict for `purpose` depends,
    /// [until it is decided](Self::until_decided).
    #[must_use]
    pub fn only_for(mut self, purpose: Use) -> Self {
        self.purpose = Some(purpose);
        self.until_decided()
    }

    /// Repeats cases while a verdict is undecided only because [too little] was tested.
    ///
    /// That happens with a light effort, a time budget or few clients. No repetition starts later
    /// than one [timeout](Self::timeout) after the first.
    ///
    /// [too little]: crate::Verdict::TooLittle
    #[must_use]
    pub fn until_decided(mut self) -> Self {
        self.repeats_until_decided = true;
        self
    }

    /// Renews one key beside all cases and checks its ages, for at least `min_duration`.
    ///
    /// Other keys stay idle for the same time, and then writers race on them. This finds a server
    /// whose times become wrong late, or whose conditions fail on a cold cache.
    #[must_use]
    pub fn watch_ages(mut self, min_duration: Duration) -> Self {
        self.min_age_watch = Some(min_duration);
        self
    }

    /// Sets the function that finds the server's request IDs for the [calls](crate::Call).
    #[must_use]
    pub fn request_ids(mut self, source: RequestIdSource) -> Self {
        self.request_ids = Some(source);
        self
    }

    /// Sets the seed of all random choices. The same seed repeats the choices of an earlier run.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Sets the time limit for one case. The default is 60 seconds.
    ///
    /// A case that takes longer is not decided.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the number of rounds, steps and keys that the cases use.
    #[must_use]
    pub fn effort(mut self, effort: Effort) -> Self {
        self.effort = effort;
        self
    }

    /// Sets the number of writers that race with the same precondition. The default is 32.
    ///
    /// A race has at least two writers.
    #[must_use]
    pub fn clients(mut self, clients: usize) -> Self {
        self.clients = clients.max(2);
        self
    }

    /// Sets the number of cases that run at the same time. The default and the minimum are 1.
    #[must_use]
    pub fn jobs(mut self, jobs: usize) -> Self {
        self.jobs = jobs.max(1);
        self
    }

    /// Repeats the cases that pass with new seeds, until the run has taken `duration`.
    ///
    /// Each case runs at least once. The report has its worst outcome.
    #[must_use]
    pub fn duration(mut self, duration: Duration) -> Self {
        self.duration = duration;
        self
    }

    /// Adapts the cases to a slow store. By default, they run all rounds of their [`Effort`].
    ///
    /// After `budget`, most cases end as soon as they have run the rounds of [`Effort::Light`]. A
    /// race that is too slow, or in which writers time out, continues with four writers.
    #[must_use]
    pub fn time_budget(mut self, budget: Duration) -> Self {
        self.time_budget = Some(budget);
        self
    }

    /// Lets the store refuse unusual keys, such as `a.` or very long ones.
    ///
    /// It must refuse them with [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) and store
    /// nothing. The cases continue with their other keys, and the report
    /// [names the refused ones](crate::CaseReport::refused_keys). By default, a refusal fails the
    /// case.
    #[must_use]
    pub fn allow_refused_keys(mut self) -> Self {
        self.allows_refused_keys = true;
        self
    }

    /// Also runs races of values that are large enough for a multipart upload.
    ///
    /// They write 400 MiB with full effort, so they are skipped by default.
    #[must_use]
    pub fn race_large_values(mut self) -> Self {
        self.races_large_values = true;
        self
    }

    /// Skips the case `name` because the store is known to fail it. Reports contain the reason.
    ///
    /// # Panics
    ///
    /// Panics if no case has this name. Otherwise a misspelt name would have no effect.
    #[must_use]
    pub fn skip(mut self, name: impl Into<String>, reason: impl Into<String>) -> Self {
        let name = name.into();
        assert!(cases().iter().any(|case| case.name == name), "cannot skip {name:?}; no case has this name");
        self.skipped.push((name, reason.into()));
        self
    }

    pub(crate) fn skip_reason(&self, case: &Case) -> Option<&str> {
        self.skipped.iter().find(|(name, _)| name == case.name).map(|(_, reason)| reason.as_str())
    }

    /// Returns `true` if `case` is selected.
    pub fn includes(&self, case: &Case) -> bool {
        (case.name.contains(&self.filter) || case.promise.to_string() == self.filter)
            && self.purpose.is_none_or(|purpose| purpose.depends_on(case))
    }
}
