//! Formats the state of an election as a sentence or as JSON.

use leasehold::coordination::{LeaseState, election::LeaderView};
use serde_json::{Value, json};

use crate::table::escape_control;

/// Returns one line for the user.
pub(crate) fn leader_sentence(view: &LeaderView) -> String {
    let (name, node) = (escape_control(&view.name), escape_control(view.node.name()));
    let term = view.term;
    match &view.state {
        LeaseState::Held => {
            let text = proclaimed_text(view);
            let text = text.map_or_else(String::new, |text| format!(": {}", escape_control(&text)));
            format!("{name} is led by {node} in term {term}{text}")
        }
        LeaseState::Transferred { to } => {
            let to = escape_control(to);
            format!("{name} has no leader: {node} transferred the leadership to {to} after term {term}")
        }
        _ => format!("{name} has no leader: {node} resigned after term {term}"),
    }
}

pub(crate) fn leader_json(view: &LeaderView) -> Value {
    json!({
        "election": view.name,
        "led": view.is_led(),
        "leader": view.node.name(),
        "incarnation": view.node.incarnation(),
        "term": view.term.get(),
        "proclaimed": proclaimed_text(view),
    })
}

/// Returns what the leader proclaimed. Invalid UTF-8 is replaced.
pub(crate) fn proclaimed_text(view: &LeaderView) -> Option<String> {
    view.proclaimed.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}
