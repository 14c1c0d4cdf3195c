//! Finds out which optional parameters of an S3 URL are safe for the server.

use leasehold_conformance::{Amount, CaseReport, Measure, Options, Outcome, Report};

/// An optional parameter, which is `true` only for AWS by default.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    name: &'static str,
    /// The filter that selects the cases which need the parameter.
    filter: &'static str,
}

const DELETE: Probe = Probe { name: "conditional_delete", filter: "delete_if_match" };
const MULTIPART: Probe = Probe { name: "conditional_multipart", filter: "multipart" };

impl Probe {
    /// Returns the probes for the parameters that `url` can have, but does not set.
    pub(super) fn for_url(url: &str) -> Vec<Self> {
        let applies = |probe: &Self| url.starts_with("s3://") && !url.contains(&format!("{}=", probe.name));
        [DELETE, MULTIPART].into_iter().filter(applies).collect()
    }

    pub(super) fn tests_multipart(self) -> bool {
        self.name == MULTIPART.name
    }

    /// Returns the parameter as it is written in a URL.
    pub(super) fn parameter(self) -> String {
        format!("{}=true", self.name)
    }

    /// Returns `url` with the parameter.
    pub(super) fn url(self, url: &str) -> String {
        format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, self.parameter())
    }

    /// Returns `options` with the cases of this probe.
    pub(super) fn options(self, options: Options) -> Options {
        options.filter(self.filter).race_large_values()
    }
}

/// A probe with the report of its cases.
pub(super) struct ProbeReport {
    pub(super) probe: Probe,
    pub(super) report: Report,
    /// The command line with the parameter in its URL.
    pub(super) command: String,
}

impl ProbeReport {
    /// Returns the case with the worst outcome. The parameter is safe only if all have passed.
    pub(super) fn worst_case(&self) -> &CaseReport {
        let rank = |case: &&CaseReport| match case.outcome {
            Outcome::Failed(_) => 0,
            Outcome::Passed => 2,
            _ => 1,
        };
        self.report.cases.iter().min_by_key(rank).expect("each probe has cases")
    }

    /// Returns the numbers of racing writes that were checked.
    pub(super) fn tested(&self) -> Vec<Amount> {
        let amounts = [Measure::RacingCreates, Measure::RacingUpdates, Measure::RacingDeletes]
            .map(|measure| self.report.amount(measure));
        amounts.into_iter().filter(|amount| amount.count > 0).collect()
    }
}
