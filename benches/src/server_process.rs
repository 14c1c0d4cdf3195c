//! Runs the program of a benchmark a second time, as a server.

use std::{
    io::{self, BufRead, BufReader, Read},
    process::{Child, Command, Stdio},
};

/// The environment variable with the settings of the server.
const SETTINGS: &str = "LEASEHOLD_BENCH_SERVER";

/// A server in another process. It is killed when this value is dropped.
pub struct ServerProcess {
    child: Child,
    /// The address or URL that the server has passed to [`serve`](Self::serve).
    pub address: String,
}

impl ServerProcess {
    /// Starts this program as a server, and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn start(settings: &str) -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let mut child =
            command.env(SETTINGS, settings).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut address = String::new();
        BufReader::new(child.stdout.take().expect("stdout is piped")).read_line(&mut address)?;
        Ok(Self { address: address.trim().to_owned(), child })
    }

    /// Returns the argument of [`start`](Self::start), or `None` if this process is not a server.
    #[must_use]
    pub fn settings() -> Option<String> {
        std::env::var(SETTINGS).ok()
    }

    /// Reports that this server is ready, and blocks until the benchmark has ended.
    pub fn serve(address: &str) {
        println!("{address}");
        _ = io::stdin().read(&mut [0]);
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
