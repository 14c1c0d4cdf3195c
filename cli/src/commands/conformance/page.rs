//! The findings as one HTML page, which has no scripts and loads nothing.

use leasehold_conformance::{Call, CaseReport, Outcome, Promise};

use super::{
    findings::{
        Findings, NOT_TESTED, answer, explanation, is_safe, origin, repeat_command, result, timestamp,
    },
    timeline,
};
use crate::html::Html;

const START: &str = concat!(
    "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">",
    "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">",
    "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">",
    "<title>Leasehold conformance report</title><style>",
    include_str!("page.css"),
    "</style>"
);

pub(super) fn document(findings: &Findings) -> String {
    let report = &findings.report;
    let run = format!("leasehold {}, seed {}", env!("CARGO_PKG_VERSION"), report.seed);
    let notes =
        [Some(report.summary()), report.stopped.clone(), findings.limits(), findings.cleanup_problem()];
    let main = Html::from([
        tag("h1", "Conformance report"),
        Html::element("p", &[("class", "subject")], report.subject.as_str()),
        tag("p", format!("Started at {}", timestamp(findings.started))),
        section("Verdicts", verdicts(findings)),
        notes.into_iter().flatten().map(|note| tag("p", note)).collect(),
        section("Promises", promises(findings)),
        section("Evidence", evidence(findings)),
        section("All cases", all_cases(findings)),
        tag("footer", format!("{run}. A test can find faults. It cannot show that there are none.")),
    ]);
    Html::from([Html::markup(START), tag("main", main), Html::markup("</html>\n")]).into_string()
}

fn verdicts(findings: &Findings) -> Html {
    let uses = findings.verdicts().map(|(purpose, verdict)| {
        let reason = Html::from(explanation(verdict.why().as_deref(), &findings.report.tested(purpose)));
        let reason = Html::from([reason, verdict.case().map(link).unwrap_or_default()]);
        row(format!("Safe for {purpose}"), verdict.is_safe(), answer(verdict.is_safe()), reason)
    });
    let parameters = findings.probes.iter().map(|probe| {
        let (question, outcome) =
            (format!("Safe with {}", probe.probe.parameter()), &probe.worst_case().outcome);
        row(question, is_safe(outcome), answer(is_safe(outcome)), explanation(outcome.why(), &probe.tested()))
    });
    Html::element("table", &[("id", "verdicts")], uses.chain(parameters).collect::<Html>())
}

fn promises(findings: &Findings) -> Html {
    let promise_row = |(promise, outcome): (Promise, &Outcome)| {
        row(promise.to_string(), is_safe(outcome), result(outcome), promise.explanation())
    };
    tag("table", findings.report.promises().into_iter().map(promise_row).collect::<Html>())
}

fn evidence(findings: &Findings) -> Html {
    let deciding = findings.deciding_cases();
    let is_open = |case: &CaseReport| deciding.iter().any(|other| other.name == case.name);
    let mut cases: Vec<&CaseReport> = findings.report.failures().collect();
    if cases.is_empty() && findings.failed_probes().next().is_none() {
        return tag("p", "No case has failed.");
    }
    cases.sort_by_key(|case| (!is_open(case), case.history.is_empty(), is_safe(&case.outcome).is_none()));
    let details = |case: &CaseReport, command: &str| {
        let title = Html::from([
            badge(is_safe(&case.outcome), result(&case.outcome)),
            format!(" {} {}", case.promise, case.name).into(),
        ]);
        let caption = match case.history.is_empty() {
            true if case.violation.is_some() => {
                "The calls at fault. Each bar lasts from a request to its response."
            }
            true => "The last calls. Each bar lasts from a request to its response.",
            false => {
                "The smallest part of the history that is not linearizable. Each bar lasts from a request to its response."
            }
        };
        let content = Html::from([
            tag("summary", title),
            Html::element("p", &[("id", case.name)], case.outcome.why().unwrap_or_default()),
            calls(caption, case.evidence()),
            tag("pre", repeat_command(command, case)),
        ]);
        let attributes: &[_] = if is_open(case) || !case.history.is_empty() { &[("open", "")] } else { &[] };
        Html::element("details", attributes, content)
    };
    let probes = findings.failed_probes().map(|probe| details(probe.worst_case(), &probe.command));
    cases.into_iter().map(|case| details(case, &findings.command)).chain(probes).collect()
}

fn calls(caption: &'static str, calls: &[Call]) -> Html {
    if calls.is_empty() {
        return Html::default();
    }
    let (spans, columns) = timeline::spans(calls);
    let percent = |count: usize| 100.0 * count as f64 / columns as f64;
    let rows = calls.iter().zip(spans).map(|(call, span)| {
        let style = format!("margin-left: {:.2}%; width: {:.2}%", percent(span.start), percent(span.len()));
        let class = if call.end.is_some() { "bar" } else { "bar pending" };
        let bar = Html::element("div", &[("class", class), ("style", &style)], "");
        let cells = [
            format!("client {}", call.client).into(),
            bar,
            Html::from([
                call.request.as_str().into(),
                Html::element("div", &[("class", "origin")], origin(call)),
            ]),
            call.response.as_str().into(),
        ];
        tag("tr", cells.map(|cell| tag("td", cell)))
    });
    let content = Html::from([tag("caption", caption), rows.collect()]);
    Html::element("table", &[("class", "timeline")], content)
}

fn all_cases(findings: &Findings) -> Html {
    let cases = &findings.report.cases;
    let rows = cases.iter().map(|case| {
        let note = match &case.outcome {
            Outcome::Skipped(why) => format!(": {why}").into(),
            outcome if outcome.is_failure() => link(case),
            _ => Html::default(),
        };
        row(case.promise.to_string(), is_safe(&case.outcome), result(&case.outcome), [case.name.into(), note])
    });
    tag("details", [tag("summary", format!("{} cases", cases.len())), tag("table", rows.collect::<Html>())])
}

fn row(name: String, is_safe: Option<bool>, word: &str, text: impl Into<Html>) -> Html {
    tag("tr", [tag("th", name), tag("td", badge(is_safe, word)), tag("td", text)])
}

fn badge(is_safe: Option<bool>, word: &str) -> Html {
    let class = match is_safe {
        Some(true) => "badge good",
        Some(false) => "badge problem",
        None if word == NOT_TESTED => "badge skipped",
        None => "badge unknown",
    };
    Html::element("span", &[("class", class)], word)
}

fn link(case: &CaseReport) -> Html {
    [" ".into(), Html::element("a", &[("href", &format!("#{}", case.name))], "Evidence")].into()
}

fn section(title: &'static str, content: Html) -> Html {
    tag("section", [tag("h2", title), content])
}

fn tag(name: &'static str, content: impl Into<Html>) -> Html {
    Html::element(name, &[], content)
}
