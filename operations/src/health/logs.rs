//! The findings about the groups of a log.

use leasehold_log::{GroupStatus, LogStatus};

use super::section::{Health, Section};

/// Returns a section without logs.
pub fn section() -> Section {
    Section::new("Logs", &["Log", "State", "Messages", "Group", "Lag"])
}

/// Adds the log `name`, with a row for each of its groups. A lag is no finding.
pub(crate) fn add(section: &mut Section, name: &str, status: &LogStatus) {
    add_with(section, name, status, |_, _| (Health::Good, "behind"));
}

/// Adds the log `name`. `report_lag` returns the health and the state of a group with a lag.
pub fn add_with(
    section: &mut Section,
    name: &str,
    status: &LogStatus,
    report_lag: impl Fn(&mut Section, &GroupStatus) -> (Health, &'static str),
) {
    let messages = status.messages().to_string();
    if status.groups.is_empty() {
        section.row(Health::Good, [name, "no group", &messages, "", ""]);
    }
    for group in &status.groups {
        let (health, state) = match (group.missed, group.lag) {
            _ if group.ahead > 0 => {
                let fact = format!("“{name}” has lost messages that group “{}” has committed", group.name);
                (section.problem(fact, "see leasehold log repair --help"), "stopped")
            }
            (0, 0) => (Health::Good, "up to date"),
            (0, _) => report_lag(section, group),
            (missed, _) => {
                let fact = format!("Group “{}” has missed {missed} messages of “{name}”", group.name);
                (section.problem(fact, "they were removed; see leasehold log consume --help"), "stopped")
            }
        };
        section.row(health, [name, state, &messages, &group.name, &group.lag.to_string()]);
    }
}
