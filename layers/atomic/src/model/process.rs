//! [`Process`]: the tree of the requests that the layer sends after each sequence of responses.

use std::sync::Arc;

use leasehold_core::{Bytes, Version};
use parking_lot::Mutex;

use super::{
    contents::{ContentNumber, Contents},
    replay::replay,
};

/// The one atomic batch of a process.
#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) ops: Vec<Op>,
    /// The commit record that the process chooses.
    pub(super) record: u16,
    /// The number of times that the process waits and continues. At the next wait it crashes.
    pub(super) retries: usize,
    /// Whether the last one of several parallel requests arrives first.
    pub(super) is_reversed: bool,
    /// Whether the call is dropped at its last wait. The tasks of the process then continue.
    pub(super) is_dropped: bool,
}

/// An operation on the key with this number.
#[derive(Clone, Copy, Debug)]
pub(super) enum Op {
    Get(usize),
    Put(usize, &'static str),
    /// A put if the key is missing.
    Create(usize, &'static str),
    Delete(usize),
    /// Removes a tombstone below the layer, with a conditional delete. It is the only operation of
    /// its script.
    Purge(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Request {
    Get(usize),
    Write(Write),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Write {
    pub(super) key: usize,
    pub(super) expected: ContentNumber,
    pub(super) content: ContentNumber,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Got(ContentNumber),
    Written,
    Conflict,
    Lost,
}

/// What a caller sees of a key.
pub(super) type Seen = Option<(Version, Bytes)>;

/// The result that the layer has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Report {
    /// Contains the results of the gets.
    Applied(Vec<Seen>),
    Rejected,
    Unknown,
}

/// The state of a process after some responses.
#[derive(Debug)]
pub(super) struct Node {
    /// The next request, or `None` if the process has ended.
    pub(super) request: Option<Request>,
    pub(super) report: Option<Report>,
    responses: Vec<Response>,
    children: Vec<(Response, usize)>,
}

/// The nodes of a process that were reached so far. The first one is the start.
pub(super) struct Process {
    pub(super) script: Script,
    pub(super) nodes: Vec<Node>,
    number: usize,
    /// The nodes without a request. They differ only in their report.
    ends: Vec<usize>,
    contents: Arc<Mutex<Contents>>,
}

impl Script {
    pub(super) fn new<const N: usize>(record: u16, ops: [Op; N]) -> Self {
        Self { ops: ops.to_vec(), record, retries: 0, is_reversed: false, is_dropped: false }
    }

    pub(super) fn has_puts(&self) -> bool {
        self.ops.iter().any(|op| matches!(op, Op::Put(..) | Op::Create(..)))
    }

    pub(super) fn retries(self, retries: usize) -> Self {
        Self { retries, ..self }
    }

    pub(super) fn dropped(self) -> Self {
        Self { is_dropped: true, ..self }
    }

    pub(super) fn reversed(self) -> Self {
        Self { is_reversed: true, ..self }
    }
}

impl Process {
    pub(super) fn new(number: usize, script: Script, contents: Arc<Mutex<Contents>>) -> Self {
        let mut process = Self { script, nodes: Vec::new(), number, ends: Vec::new(), contents };
        process.add_node(Vec::new());
        process
    }

    /// Returns the node that follows `node` if its request has this response.
    pub(super) fn advance(&mut self, node: usize, response: Response) -> usize {
        if let Some((_, child)) = self.nodes[node].children.iter().find(|(known, _)| *known == response) {
            return *child;
        }
        let child = self.add_node([&self.nodes[node].responses[..], &[response]].concat());
        self.nodes[node].children.push((response, child));
        child
    }

    fn add_node(&mut self, responses: Vec<Response>) -> usize {
        let (request, report) = replay(self.number, &self.script, &responses, &self.contents);
        if request.is_none() {
            match self.ends.iter().find(|end| self.nodes[**end].report == report) {
                Some(end) => return *end,
                None => self.ends.push(self.nodes.len()),
            }
        }
        self.nodes.push(Node { request, report, responses, children: Vec::new() });
        self.nodes.len() - 1
    }
}
