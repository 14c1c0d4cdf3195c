//! [`Admin`]: reads the health checks and metrics of a running command.

use crate::support::{Running, site::exchange, wait_for};

pub(crate) const OPTIONS: &str = " --admin-listen 127.0.0.1:0 --log-format json";

pub(crate) const DOCUMENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/monitoring.md");

/// The address of `--admin-listen`.
pub(crate) struct Admin(String);

impl Admin {
    pub(crate) fn of(command: &Running) -> Self {
        wait_for("the address is printed", || {
            let text = command.stderr();
            let line =
                text.split_inclusive('\n').find(|line| line.contains("/healthz") && line.ends_with('\n'))?;
            let port = line.split_once("127.0.0.1:")?.1.trim_end_matches(['"', '}', '\n']);
            Some(Self(format!("127.0.0.1:{port}")))
        })
    }

    /// Returns the body of a response with this status. The command can be too busy for any.
    #[track_caller]
    pub(crate) fn wait_for(&self, path: &str, status: u16, matches: impl Fn(&str) -> bool) -> String {
        wait_for(&format!("{path} has the status {status} and the expected text"), || {
            let response = exchange(&self.0, format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n").as_bytes());
            let (head, body) = response.split_once("\r\n\r\n")?;
            (head.starts_with(&format!("HTTP/1.1 {status}")) && matches(body)).then(|| body.to_owned())
        })
    }

    #[track_caller]
    pub(crate) fn wait_for_status(&self, path: &str, status: u16) {
        self.wait_for(path, status, |_| true);
    }

    /// Waits until the metrics have lines with these starts, and returns all metrics.
    #[track_caller]
    pub(crate) fn wait_for_metrics(&self, starts: &[&str]) -> String {
        let has = |text: &str, start: &str| text.lines().any(|line| line.starts_with(start));
        self.wait_for("/metrics", 200, |text| starts.iter().all(|start| has(text, start)))
    }
}
