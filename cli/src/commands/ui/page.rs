//! Renders a [`Status`] as a page: the verdict, the findings, and then the sections.

use std::{cmp::Reverse, time::Duration};

use leasehold_operations::health::{Cell, Finding, Health, Row, Section, Square, verdict};

use super::reader::Status;
use crate::{html::Html, output};

/// The largest number of findings at the top of the page.
const MAX_FINDINGS: usize = 12;
/// The largest number of rows in a table. The worst rows come first.
const MAX_ROWS: usize = 100;
/// The largest number of squares for the shards of one node.
const MAX_SQUARES: usize = 256;

const HEAD: &str = r#"<!doctype html><html lang="en"><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:,"><link rel="stylesheet" href="page.css"><script defer src="page.js"></script>
"#;

pub(super) fn render(status: &Status, interval: Duration) -> Html {
    let mut findings: Vec<_> = status.sections.iter().flat_map(|section| &section.findings).collect();
    findings.sort_by_key(|finding| Reverse(finding.health));
    let (verdict, time) = (verdict(&findings), output::rfc3339(status.time));
    let header = [
        Html::element("b", &[], "Leasehold"),
        Html::element("span", &[("class", "name")], status.name.as_str()),
        Html::element("span", &[], [Html::markup("read at "), Html::element("time", &[], time.as_str())]),
    ];
    let (used, unused): (Vec<_>, Vec<_>) = status.sections.iter().partition(|section| !section.is_empty());
    let mut main = Html::from([
        Html::element("header", &[], header),
        summary(&verdict, &findings),
        Html::element("div", &[("class", "sections")], used.into_iter().map(section).collect::<Html>()),
    ]);
    if !unused.is_empty() {
        let titles: Vec<_> = unused.iter().map(|section| section.title.to_lowercase()).collect();
        main.push(Html::element("footer", &[], format!("Not in use: {}", titles.join(", "))));
    }
    Html::from([
        Html::markup(HEAD),
        Html::element("title", &[], format!("{verdict} · {}", status.name)),
        Html::markup(r#"<body><div id="stale" role="alert" hidden></div>"#),
        Html::markup("<noscript>Without JavaScript, this page does not update. Reload it.</noscript>"),
        Html::element("main", &[("data-interval-ms", &interval.as_millis().to_string())], main),
    ])
}

fn summary(verdict: &str, findings: &[&Finding]) -> Html {
    let item = |finding: &&Finding| {
        let texts = [
            Html::element("b", &[], finding.fact.as_str()),
            Html::markup(" "),
            Html::element("span", &[], finding.detail.as_str()),
        ];
        Html::element("li", &[("class", finding.health.name())], texts)
    };
    let items: Html = findings.iter().take(MAX_FINDINGS).map(item).collect();
    let health = findings.first().map_or(Health::Good, |finding| finding.health);
    let content = [
        Html::element("h1", &[], verdict),
        Html::element("ul", &[], items),
        omitted(findings.len(), MAX_FINDINGS),
    ];
    Html::element("div", &[("id", "summary"), ("class", health.name())], content)
}

fn section(section: &Section) -> Html {
    let content = match &section.failure {
        Some(failure) => Html::element("p", &[("class", "failure")], format!("Cannot be read: {failure}")),
        None if section.rows.is_empty() => Html::element("p", &[], "None"),
        None => table(section),
    };
    Html::element("section", &[], [Html::element("h2", &[], section.title), content])
}

fn table(Section { columns, rows, .. }: &Section) -> Html {
    let row = |row: &Row| {
        let cells = columns.iter().enumerate().map(|(index, column)| {
            let cell = row.cells.get(index).map(cell).unwrap_or_default();
            Html::element("td", &[("data-column", column)], cell)
        });
        Html::element("tr", &[("class", row.health.name())], cells.collect::<Html>())
    };
    let mut sorted: Vec<_> = rows.iter().collect();
    sorted.sort_by_key(|row| Reverse(row.health));
    let head: Html = columns.iter().map(|column| Html::element("th", &[], *column)).collect();
    let parts = [
        Html::element("thead", &[], Html::element("tr", &[], head)),
        Html::element("tbody", &[], sorted.into_iter().take(MAX_ROWS).map(row).collect::<Html>()),
    ];
    Html::from([Html::element("table", &[], parts), omitted(rows.len(), MAX_ROWS)])
}

fn cell(cell: &Cell) -> Html {
    match cell {
        Cell::Text(text) => text.as_str().into(),
        Cell::Map(squares) => {
            let square = |it: &Square| Html::element("i", &[("class", it.state), ("title", &it.title)], "");
            let more = (squares.len() > MAX_SQUARES).then(|| "…".into());
            let map: Html = squares.iter().take(MAX_SQUARES).map(square).chain(more).collect();
            Html::element("span", &[("class", "map")], map)
        }
    }
}

fn omitted(count: usize, shown: usize) -> Html {
    match count.saturating_sub(shown) {
        0 => Html::default(),
        more => Html::element("p", &[], format!("and {more} more")),
    }
}
