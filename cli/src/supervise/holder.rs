//! Runs the command of `lock`, `semaphore` or `elect`, and then releases what it has held.

use std::time::Duration;

use leasehold::ErrorKind;
use leasehold_operations::Handle;
use tokio::time;

use super::{
    HeldResource, POLL_INTERVAL, SuperviseArgs,
    command::{RunningCommand, exit_code},
    supervisor::{Ended, Margins, Reason, Resource, interrupts, supervise},
};
use crate::{
    admin,
    exit::{CliError, EXIT_LOST},
    operation::context,
    output,
    signals::Signals,
};

/// The time limit for a release. After that, the resource is left to expire.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the command while `resource` is held. Releases the resource in any case.
///
/// Returns the exit code of the command.
///
/// # Errors
/// [`EXIT_LOST`] if the resource was lost before the command ended.
pub(crate) async fn run(
    resource: HeldResource,
    options: &SuperviseArgs,
    mut signals: Signals,
) -> Result<u8, CliError> {
    let name = resource.name();
    let mut variables = resource.variables();
    // A job that reads from a cache under the lock would lose updates.
    variables.extend((context().handle() == Handle::Latest).then(|| ("LEASEHOLD_LATEST", "true".to_owned())));
    let start = || RunningCommand::start(&options.command, variables, options.contain, None);
    let Ended { status, reason, is_interrupted, has_ended } =
        match supervise(&resource, Margins::new(options.ttl), None, start, &mut signals).await {
            Ok(ended) => ended,
            Err(error) => {
                release(resource).await;
                return Err(error);
            }
        };
    let is_interrupted = is_interrupted || reason != Reason::CommandEnded;
    let lost = reason == Reason::ResourceExpires || !resource.is_valid();
    if !has_ended {
        let message = format!("some processes of the command cannot be ended; {name} is left to expire");
        return Err(CliError::new(EXIT_LOST, message));
    }
    if resource.is_periodic() && !lost && status.is_some_and(|status| status.success()) {
        // A service manager signals all processes at once, so the command can end first.
        let late_signal = time::timeout(POLL_INTERVAL, signals.next()).await;
        if !is_interrupted && !late_signal.is_ok_and(interrupts) {
            store_success(&resource).await;
        }
    }
    let loss = resource.loss();
    let lost = !release(resource).await || lost;
    match status {
        None => Err(CliError::new(EXIT_LOST, "the command ended without an exit status")),
        Some(status) if !lost => Ok(exit_code(status)),
        Some(status) if status.code().is_some() => {
            let message = format!(
                "{loss} before the command ended with exit code {}; check what the command did \
                 before you run it again",
                exit_code(status)
            );
            Err(CliError::new(EXIT_LOST, message))
        }
        Some(_) => {
            let message = format!("{loss}, so the command was terminated; run it again");
            Err(CliError::new(EXIT_LOST, message))
        }
    }
}

async fn store_success(resource: &HeldResource) {
    let timeout = resource.remaining().min(RELEASE_TIMEOUT);
    let problem = match time::timeout(timeout, resource.command_succeeded()).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the store does not respond".to_owned(),
    };
    output::print_error(&format!("the run was not recorded, so another machine may repeat it: {problem}"));
}

/// Releases the resource. Returns `false` if another process holds it already.
async fn release(resource: HeldResource) -> bool {
    admin::lease::set_remaining(Duration::ZERO);
    // The next holder removes an expired resource.
    if !resource.is_valid() {
        return true;
    }
    let name = resource.name();
    // Retrying makes sense until the resource expires: others would have to wait for that
    // otherwise.
    let timeout = resource.remaining().min(RELEASE_TIMEOUT);
    let problem = match time::timeout(timeout, resource.release()).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) if error.kind() == ErrorKind::Fenced => return false,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the store does not respond".to_owned(),
    };
    output::print_error(&format!("{name} could not be released and is left to expire: {problem}"));
    true
}
