//! Applies changed access tokens and certificates to a running server.

use std::time::Duration;

use metrics::gauge;
use rustix::process::Signal;
use tokio::sync::watch;

use super::files::{AccessFiles, AccessTexts};
use crate::{exit::CliError, signals::Signals};

/// The time between two reads of the files. Comparing their contents also detects a replaced link,
/// as Kubernetes uses for secrets.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The files of a server, and the texts that it uses.
pub(crate) struct Reloader<'a> {
    files: &'a AccessFiles,
    current: AccessTexts,
    /// The warnings that were printed and still apply.
    warnings: Vec<String>,
    /// Whether callers accept the certificate in `current`.
    is_accepted: watch::Sender<bool>,
}

impl<'a> Reloader<'a> {
    /// Prints the warnings about the certificates in `current`, with which the server starts.
    pub(crate) fn new(files: &'a AccessFiles, current: AccessTexts) -> Self {
        current.record_expiry();
        gauge!("leasehold_reload_failed").set(0);
        let mut reloader =
            Self { files, current, warnings: Vec::new(), is_accepted: watch::Sender::new(false) };
        reloader.report(None);
        reloader
    }

    /// Returns whether callers accept the certificate of the server. That ends with its expiry.
    pub(crate) fn is_accepted(&self) -> watch::Receiver<bool> {
        self.is_accepted.subscribe()
    }

    /// Calls `apply` after the files have changed and on HUP, until another signal stops the
    /// server.
    pub(crate) async fn run_until_stopped(
        &mut self,
        signals: &mut Signals,
        mut apply: impl FnMut(&AccessTexts) -> Result<(), CliError>,
    ) {
        let (mut last_read, mut last_tried) = (Ok(self.current.clone()), Ok(self.current.clone()));
        let mut has_failed = false;
        loop {
            self.report(self.current.role_warning(self.files.usage));
            let is_requested = match tokio::time::timeout(READ_INTERVAL, signals.terminated()).await {
                Ok(Signal::HUP) => true,
                Ok(_) => return,
                Err(_) => false,
            };
            let read = self.files.read_again(&self.current);
            let is_new = is_requested || read != last_tried;
            // A change must be read twice: half of a file can have an access token without its
            // restrictions. A refused change is tried again, because a certificate can become
            // valid.
            if is_requested || read == last_read && (is_new || has_failed) {
                last_tried = read.clone();
                let result = read.clone().and_then(|texts| self.replace(texts, &mut apply));
                has_failed = result.is_err();
                gauge!("leasehold_reload_failed").set(u8::from(has_failed));
                match result {
                    Ok(()) => tracing::info!("reloaded the access tokens and certificates"),
                    Err(error) if is_new => {
                        tracing::error!(error, "keeping the old access tokens and certificates")
                    }
                    Err(_) => {}
                }
            }
            last_read = read;
        }
    }

    fn replace(
        &mut self,
        texts: AccessTexts,
        apply: impl FnOnce(&AccessTexts) -> Result<(), CliError>,
    ) -> Result<(), String> {
        self.files.check_change(&self.current, &texts)?;
        apply(&texts).map_err(|error| error.message)?;
        texts.record_expiry();
        self.current = texts;
        Ok(())
    }

    /// Checks the current certificates, and prints the warnings that are new.
    fn report(&mut self, other_warning: Option<String>) {
        let problem = self.files.check_certificate(&self.current).err();
        self.is_accepted.send_replace(problem.is_none());
        let mut warnings = self.current.certificate_warnings(self.files.usage);
        warnings.extend(problem.map(|problem| format!("the server is not ready: {problem}")));
        warnings.extend(other_warning);
        for warning in warnings.iter().filter(|warning| !self.warnings.contains(warning)) {
            tracing::warn!("{warning}");
        }
        self.warnings = warnings;
    }
}
