//! Selects the fault for each request.

use std::collections::VecDeque;

use http::header::CONTENT_LENGTH;
use http::request::Parts;

use crate::fault::{Fault, MAX_BODY_BYTES};
use crate::random_faults::RandomFaults;
use crate::request_matcher::RequestMatcher;

#[derive(Debug, Default)]
pub(crate) struct FaultPlan {
    scripts: Vec<(RequestMatcher, VecDeque<Fault>)>,
    permanent: Vec<(RequestMatcher, Fault)>,
    random: Option<RandomFaults>,
}

impl FaultPlan {
    pub(crate) fn add_script(&mut self, matcher: RequestMatcher, faults: impl IntoIterator<Item = Fault>) {
        self.scripts.push((matcher, faults.into_iter().collect()));
    }

    pub(crate) fn add_permanent(&mut self, matcher: RequestMatcher, fault: Fault) {
        self.permanent.push((matcher, fault));
    }

    pub(crate) fn set_random(&mut self, random: RandomFaults) {
        self.random = Some(random);
    }

    pub(crate) fn scripted_left(&self) -> usize {
        self.scripts.iter().map(|(_, faults)| faults.len()).sum()
    }

    pub(crate) fn next_fault(&mut self, head: &Parts) -> Fault {
        for (matcher, faults) in &mut self.scripts {
            if matcher.matches(head)
                && let Some(fault) = faults.pop_front()
            {
                return fault;
            }
        }
        if let Some((_, fault)) = self.permanent.iter().find(|(matcher, _)| matcher.matches(head)) {
            return fault.clone();
        }
        match &mut self.random {
            Some(random) if random.rates.when.matches(head) => match random.next_fault(&head.method) {
                // The proxy always rejects such a request, so retries of the client could never
                // succeed.
                Fault::HoldRequest(_) | Fault::Duplicate(_) if is_too_large_to_buffer(head) => Fault::Pass,
                fault => fault,
            },
            _ => Fault::Pass,
        }
    }
}

fn is_too_large_to_buffer(head: &Parts) -> bool {
    let length = head.headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    length.is_some_and(|length: usize| length > MAX_BODY_BYTES)
}
