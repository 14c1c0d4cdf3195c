//! Random faults that a seed makes repeatable.

use std::time::Duration;

use fastrand::Rng;
use http::Method;

use crate::error_response::ErrorResponse;
use crate::fault::{Fault, Until};
use crate::request_matcher::RequestMatcher;

/// The probability of each fault for a request. Their sum is at most 1.
///
/// By default, all probabilities are 0.
#[derive(Debug, Clone)]
pub struct Rates {
    /// The requests that can have a random fault. The default is all requests.
    pub when: RequestMatcher,
    /// The probability of [`Fault::LoseReply`].
    pub lose_reply: f64,
    /// The probability of [`Fault::HoldRequest`].
    ///
    /// Half of these requests are delayed until the client is gone, the others by up to
    /// [`max_hold`](Self::max_hold).
    pub hold_request: f64,
    /// The probability of [`Fault::HoldReply`], with the same delays.
    pub hold_reply: f64,
    /// The probability of [`Fault::Reject`].
    pub answer: f64,
    /// The probability of [`Fault::ReplaceReply`].
    pub answer_applied: f64,
    /// The probability of [`Fault::TruncateReply`], with a random length.
    pub truncate_reply: f64,
    /// The probability of [`Fault::CutRequest`], with a random length. The server receives half of
    /// them.
    pub cut_request: f64,
    /// The probability of [`Fault::Reset`].
    pub reset: f64,
    /// The probability of [`Fault::Duplicate`], with a delay of up to [`max_hold`](Self::max_hold).
    pub duplicate: f64,
    /// The longest delay. The default is 50 ms.
    pub max_hold: Duration,
    /// The errors for [`Fault::Reject`]. The defaults have the statuses 409, 429, 500 and 503.
    ///
    /// The proxy returns 409 and 412 only for writes.
    pub answers: Vec<ErrorResponse>,
    /// The errors for [`Fault::ReplaceReply`]. The defaults have the statuses 500 and 503.
    pub answers_applied: Vec<ErrorResponse>,
}

impl Default for Rates {
    fn default() -> Self {
        Self {
            when: RequestMatcher::any(),
            lose_reply: 0.0,
            hold_request: 0.0,
            hold_reply: 0.0,
            answer: 0.0,
            answer_applied: 0.0,
            truncate_reply: 0.0,
            cut_request: 0.0,
            reset: 0.0,
            duplicate: 0.0,
            max_hold: Duration::from_millis(50),
            answers: vec![
                ErrorResponse::conflict(),
                ErrorResponse::too_many_requests(),
                ErrorResponse::internal_error(),
                ErrorResponse::slow_down(),
            ],
            answers_applied: vec![ErrorResponse::internal_error(), ErrorResponse::unavailable()],
        }
    }
}

impl Rates {
    /// Creates rates with the same probability for each fault, and with the sum `total`.
    #[must_use]
    pub fn even(total: f64) -> Self {
        let rate = total / 9.0;
        Self {
            lose_reply: rate,
            hold_request: rate,
            hold_reply: rate,
            answer: rate,
            answer_applied: rate,
            truncate_reply: rate,
            cut_request: rate,
            reset: rate,
            duplicate: rate,
            ..Self::default()
        }
    }

    /// Returns the probabilities in a fixed order. A seed gives the same faults only with the same
    /// order.
    fn probabilities(&self) -> [f64; 9] {
        [
            self.lose_reply,
            self.hold_request,
            self.hold_reply,
            self.answer,
            self.answer_applied,
            self.truncate_reply,
            self.cut_request,
            self.reset,
            self.duplicate,
        ]
    }

    fn validate(&self) {
        let probabilities = self.probabilities();
        assert!(probabilities.iter().all(|rate| *rate >= 0.0), "a rate is negative");
        assert!(probabilities.iter().sum::<f64>() <= 1.0 + 1e-9, "the sum of the rates is more than 1");
    }
}

/// A sequence of random faults.
#[derive(Debug)]
pub(crate) struct RandomFaults {
    pub(crate) rates: Rates,
    rng: Rng,
}

impl RandomFaults {
    pub(crate) fn new(seed: u64, rates: Rates) -> Self {
        rates.validate();
        Self { rates, rng: Rng::with_seed(seed) }
    }

    pub(crate) fn next_fault(&mut self, method: &Method) -> Fault {
        let mut point = self.rng.f64();
        for (index, probability) in self.rates.probabilities().into_iter().enumerate() {
            if point < probability {
                return self.fault(index, method);
            }
            point -= probability;
        }
        Fault::Pass
    }

    /// Creates the fault at this index of [`Rates::probabilities`].
    fn fault(&mut self, index: usize, method: &Method) -> Fault {
        match index {
            0 => Fault::LoseReply,
            1 => Fault::HoldRequest(self.until()),
            2 => Fault::HoldReply(self.until()),
            3 => choose(&mut self.rng, &self.rates.answers, method).map_or(Fault::Pass, Fault::Reject),
            4 => choose(&mut self.rng, &self.rates.answers_applied, method)
                .map_or(Fault::Pass, Fault::ReplaceReply),
            5 => Fault::TruncateReply { bytes: self.length() },
            6 => Fault::CutRequest { bytes: self.length(), forward: self.rng.bool() },
            7 => Fault::Reset,
            _ => Fault::Duplicate(Until::After(self.delay())),
        }
    }

    fn until(&mut self) -> Until {
        if self.rng.bool() { Until::ClientGone } else { Until::After(self.delay()) }
    }

    fn delay(&mut self) -> Duration {
        self.rates.max_hold.mul_f64(self.rng.f64())
    }

    /// Returns a random number of bytes of up to 1 MiB. All orders of magnitude are equally likely,
    /// because bodies can be small or large.
    fn length(&mut self) -> u64 {
        let magnitude = self.rng.u32(0..=20);
        self.rng.u64(0..1 << magnitude)
    }
}

fn choose(rng: &mut Rng, errors: &[ErrorResponse], method: &Method) -> Option<ErrorResponse> {
    let possible: Vec<&ErrorResponse> = errors.iter().filter(|error| error.is_possible_for(method)).collect();
    rng.choice(possible).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(seed: u64) -> String {
        let mut random = RandomFaults::new(seed, Rates::even(0.9));
        let faults: Vec<Fault> = (0..200).map(|_| random.next_fault(&Method::PUT)).collect();
        format!("{faults:?}")
    }

    #[test]
    fn random_faults_same_seed_repeats_sequence() {
        assert_eq!(sequence(7), sequence(7));
        assert_ne!(sequence(7), sequence(8));
    }

    #[test]
    fn random_faults_occur_at_their_rates() {
        let mut random = RandomFaults::new(1, Rates::even(0.9));
        let mut counts = std::collections::BTreeMap::new();
        for _ in 0..10_000 {
            let name = format!("{:?}", random.next_fault(&Method::PUT));
            let kind = name.split([' ', '(', '{']).next().unwrap_or_default().to_owned();
            *counts.entry(kind).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 10, "nine faults and `Pass`: {counts:?}");
        assert!(counts.values().all(|count| (850..1_150).contains(count)), "{counts:?}");
    }

    #[test]
    fn random_faults_reads_have_no_conflicts() {
        let mut random = RandomFaults::new(3, Rates { answer: 1.0, ..Rates::default() });
        for _ in 0..1_000 {
            let Fault::Reject(error) = random.next_fault(&Method::GET) else { panic!("the rate is 1") };
            assert!(error.status() != 409 && error.status() != 412);
        }
    }

    #[test]
    #[should_panic(expected = "more than 1")]
    fn random_faults_rates_over_one_panic() {
        RandomFaults::new(0, Rates { reset: 0.7, answer: 0.4, ..Rates::default() });
    }
}
