//! Shows the state of a running command to operators: logs, health checks, metrics and systemd.

mod endpoints;
mod exporter;
pub(crate) mod lease;
pub(crate) mod log;
mod log_metrics;
mod store_check;
mod systemd;

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    thread,
};

use clap::Args;
use leasehold::Store;
use tokio::{
    net::TcpListener,
    runtime::{Builder, Handle},
    sync::watch,
    task::JoinSet,
};

use self::{
    endpoints::{Condition, Endpoints, Gauges, Phase},
    exporter::Exporter,
    log::LogFormat,
    log_metrics::LogMetrics,
    store_check::StoreCheck,
};
use crate::{exit::CliError, output};

// The option of all commands that can be monitored.
#[derive(Args, Debug)]
pub(crate) struct AdminArgs {
    /// Serve /healthz, /readyz and /metrics on this address, without TLS or credentials
    #[arg(long, value_name = "ADDR")]
    admin_listen: Option<String>,
}

// The options that all servers have.
#[derive(Args, Debug)]
pub(crate) struct MonitoringArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// The format of the log on stderr
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub(crate) log_format: LogFormat,
}

/// Reports the phase of a command. Dropping it closes the address of `--admin-listen`.
pub(crate) struct Admin {
    phase: watch::Sender<Phase>,
    gauges: Arc<OnceLock<Gauges>>,
    condition: Arc<OnceLock<Condition>>,
    tasks: JoinSet<()>,
}

impl Admin {
    /// Starts to report a server. Call this first, because it installs the recorder of the metrics.
    pub(crate) fn of_server(arguments: &MonitoringArgs) -> Result<Self, CliError> {
        let mut admin = Self::new(Phase::Starting);
        admin.tasks.spawn(log::print_omitted_lines());
        if let Some(address) = admin.listen(&arguments.admin)? {
            exporter::register_server_counters();
            tracing::info!(%address, "serving /healthz, /readyz and /metrics");
        }
        Ok(admin)
    }

    /// Starts to report a command that holds a lock or a leadership.
    pub(crate) fn of_holder(arguments: &AdminArgs) -> Result<Self, CliError> {
        let mut admin = Self::new(Phase::Holder);
        admin.set_gauges(lease::record_gauges);
        admin.listen_and_print(arguments).map(|()| admin)
    }

    /// Starts to report the logs of the store that `open` returns, if an address is given.
    pub(crate) async fn of_logs(
        arguments: &AdminArgs,
        open: impl Future<Output = Result<Store, CliError>>,
        is_authorized: log_metrics::Authorization,
    ) -> Result<Option<Self>, CliError> {
        if arguments.admin_listen.is_none() {
            return Ok(None);
        }
        let mut admin = Self::new(Phase::Observer(Arc::new(LogMetrics::new(open.await?, is_authorized))));
        admin.listen_and_print(arguments).map(|()| Some(admin))
    }

    /// Calls `record` for each export, with a recorder that has no older values. Only the first
    /// call has an effect.
    pub(crate) fn set_gauges(&self, record: impl Fn() + Send + Sync + 'static) {
        self.gauges.get_or_init(|| Box::new(record));
    }

    /// Adds a condition for the readiness of a server. Only the first call has an effect.
    #[cfg(feature = "raft")]
    pub(crate) fn set_condition(&self, check: impl Fn() -> Result<(), &'static str> + Send + Sync + 'static) {
        self.condition.get_or_init(|| Box::new(check));
    }

    /// Reports that the server accepts connections. It is ready while `store` can be read, and
    /// while clients accept its certificate.
    pub(crate) fn set_serving(&self, store: Store, url: &str, is_accepted: watch::Receiver<bool>) {
        tracing::info!(url, version = env!("CARGO_PKG_VERSION"), "the server has started");
        self.phase.send_replace(Phase::Serving { store: Arc::new(StoreCheck::new(store)), is_accepted });
        systemd::notify("READY=1");
    }

    /// Reports that the server completes its last requests.
    pub(crate) fn set_stopping(&self) {
        self.phase.send_replace(Phase::Stopping);
        tracing::info!("the server is stopping");
        systemd::notify("STOPPING=1");
    }

    fn new(phase: Phase) -> Self {
        Self {
            phase: watch::Sender::new(phase),
            gauges: Arc::default(),
            condition: Arc::default(),
            tasks: JoinSet::new(),
        }
    }

    fn listen_and_print(&mut self, arguments: &AdminArgs) -> Result<(), CliError> {
        if let Some(address) = self.listen(arguments)? {
            output::print_note(&format!("serving /healthz, /readyz and /metrics on {address}"));
        }
        Ok(())
    }

    /// Serves the endpoints. Returns their address, or `None` if none is given.
    fn listen(&mut self, arguments: &AdminArgs) -> Result<Option<SocketAddr>, CliError> {
        let Some(address) = &arguments.admin_listen else { return Ok(None) };
        // A stalled disk can block all threads of a server, and its metrics must show that.
        let is_server = matches!(*self.phase.borrow(), Phase::Starting);
        let bind = || {
            let runtime = if is_server { start_thread(self.phase.subscribe())? } else { Handle::current() };
            let listener = std::net::TcpListener::bind(address)?;
            listener.set_nonblocking(true)?;
            let _context = runtime.enter();
            Ok::<_, io::Error>((listener.local_addr()?, TcpListener::from_std(listener)?, runtime.clone()))
        };
        let (address, listener, runtime) = bind().map_err(|error| {
            let advice = "give --admin-listen a free address, such as 127.0.0.1:7401";
            CliError::usage(format!("cannot listen on {address}: {error}; {advice}"))
        })?;
        let endpoints = Endpoints {
            phase: self.phase.subscribe(),
            gauges: self.gauges.clone(),
            condition: self.condition.clone(),
            exporter: Exporter::install(),
        };
        self.tasks.spawn_on(endpoints.serve(listener), &runtime);
        Ok(Some(address))
    }
}

impl Drop for Admin {
    fn drop(&mut self) {
        log::flush();
    }
}

/// Starts a runtime on a thread of its own. It ends when the sender of `phase` is dropped.
fn start_thread(mut phase: watch::Receiver<Phase>) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let run = move || runtime.block_on(async { while phase.changed().await.is_ok() {} });
    thread::Builder::new().name("leasehold-admin".to_owned()).spawn(run).map(|_| handle)
}
