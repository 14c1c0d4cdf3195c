//! The text of `tests/costs.txt`, and the comparison of two such tables.

use std::fmt;

const COLUMNS: [&str; 4] = ["requests", "in flight", "bytes", "commits"];

const HEAD: &str = "\
# The costs of everyday workloads. A test fails if a figure moves by more than a quarter.
# This command rewrites the file. A commit that raises a figure says why.
#
#   LEASEHOLD_WRITE_COSTS=1 cargo test --workspace --features aws,full --test costs
#
# requests    requests that reach a store; each page of a list is one
# in flight   the most requests at the same time
# bytes       bytes of values in both directions; on S3, all bytes of HTTP
# commits     commits of the database
#
# \"bucket\" and \"database\" are simulated, take 30 ms for a request, and send no notifications. The
# database reports no ages, and commits a batch of writes at once. Puts and appends are concurrent.
# \"S3\" is the real client on a local server. Its requests in flight depend on the machine, and are
# left out.
#
# requests  in flight        bytes  commits  workload
";

/// The figures of one workload. `None` is a figure that does not apply, or does not repeat.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) requests: u64,
    pub(crate) in_flight: Option<u64>,
    pub(crate) bytes: u64,
    pub(crate) commits: Option<u64>,
}

/// The name of each workload, with one figure for each of the [`COLUMNS`].
pub(crate) struct Table(Vec<(String, [Option<u64>; 4])>);

impl Table {
    pub(crate) fn parse(text: &str) -> Self {
        let row = |line: &str| {
            let mut words = line.split_whitespace();
            let figures = COLUMNS.map(|_| match words.next().unwrap() {
                "-" => None,
                digits => Some(digits.parse().unwrap()),
            });
            (Vec::from_iter(words).join(" "), figures)
        };
        Self(text.lines().filter(|line| !line.starts_with('#')).map(row).collect())
    }

    /// Describes each figure that has moved by more than a quarter, and each row that one table
    /// lacks.
    pub(crate) fn changes(&self, measured: &Self) -> Vec<String> {
        let unmeasured = self.0.iter().filter(|(workload, _)| measured.row(workload).is_none());
        let mut changes = Vec::from_iter(unmeasured.map(|(workload, _)| format!("{workload}: not measured")));
        for (workload, figures) in &measured.0 {
            let Some(recorded) = self.row(workload) else {
                changes.push(format!("{workload}: not in the table"));
                continue;
            };
            for ((column, old), new) in COLUMNS.into_iter().zip(recorded).zip(*figures) {
                if old.zip(new).map_or(old != new, |(old, new)| 4 * old.abs_diff(new) > old) {
                    changes.push(format!("{workload}: {column} from {} to {}", cell(old), cell(new)));
                }
            }
        }
        changes
    }

    fn row(&self, workload: &str) -> Option<[Option<u64>; 4]> {
        self.0.iter().find(|(name, _)| name == workload).map(|(_, figures)| *figures)
    }
}

impl<'a> FromIterator<(&'a str, Cost)> for Table {
    fn from_iter<I: IntoIterator<Item = (&'a str, Cost)>>(rows: I) -> Self {
        let figures = |cost: Cost| [Some(cost.requests), cost.in_flight, Some(cost.bytes), cost.commits];
        Self(rows.into_iter().map(|(workload, cost)| (workload.to_owned(), figures(cost))).collect())
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HEAD)?;
        for (workload, figures) in &self.0 {
            let [requests, in_flight, bytes, commits] = figures.map(cell);
            writeln!(f, "{requests:>10}{in_flight:>11}{bytes:>13}{commits:>9}  {workload}")?;
        }
        Ok(())
    }
}

fn cell(figure: Option<u64>) -> String {
    figure.map_or_else(|| "-".to_owned(), |figure| figure.to_string())
}

#[test]
fn changes_name_figures_that_move_over_a_quarter() {
    let changes = |measured| Table::parse("100 100 100 - a put").changes(&Table::parse(measured));
    assert_eq!(changes("125 75 100 - a put"), [""; 0]);
    assert_eq!(
        changes("126 74 100 0 a put"),
        ["a put: requests from 100 to 126", "a put: in flight from 100 to 74", "a put: commits from - to 0"]
    );
    assert_eq!(changes("100 100 100 - a get"), ["a put: not measured", "a get: not in the table"]);
}
