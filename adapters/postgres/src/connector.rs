//! Opens connections to the primary server of a database.

use std::{fmt, io, sync::Arc, time::Duration};

use leasehold_core::{Environment, Error, ErrorKind, Result, WatchRegistry};
use leasehold_net::{ADDRESS_HEAD_START, first_success};
use tokio_postgres::{Config, config::SslMode, error::SqlState};

use crate::{
    alternatives::combine,
    error::{from_postgres, standby},
    hosts::Host,
    io_thread::IoThread,
    password_file::find_password,
    prepared::PreparedStatements,
    session::{Established, Session},
    socket::{Address, SocketOptions},
    table::TableName,
    tls::TlsSettings,
    tls_stream::Handshake,
    url::Parameters,
};

/// The default time limit for connecting to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which the next host is tried. The renewal of a lease cannot wait for a timeout.
const HOST_HEAD_START: Duration = Duration::from_secs(2);
/// The default time for which a call waits without progress. It is longer than a wait for a lock.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns whether the server is a standby, where a read-only default comes from, and whether the
/// default isolation level is `READ COMMITTED`.
const PROBE: &str = "SELECT pg_is_in_recovery(), CASE WHEN current_setting('transaction_read_only') = 'on'
     THEN (SELECT source FROM pg_settings WHERE name = 'default_transaction_read_only') END,
     current_setting('transaction_isolation') = 'read committed'";

/// The address of a database, and how to connect to it.
#[derive(Clone)]
pub(crate) struct Connector {
    hosts: Vec<Host>,
    /// Set if hosts and addresses are tried in a random order.
    is_balanced: bool,
    /// The settings that are the same for all hosts.
    config: Config,
    password_file: Option<String>,
    socket: SocketOptions,
    tls: Arc<TlsSettings>,
    connect_timeout: Duration,
    /// The time for which a call waits without progress.
    pub(crate) timeout: Duration,
    /// Set if connections prepare their statements.
    prepares: bool,
    environment: Environment,
}

impl Connector {
    /// Reads the settings of the connections from the remaining parameters of a URL.
    pub(crate) fn new(mut parameters: Parameters, environment: Environment) -> Result<Self> {
        let hosts = Host::parse_all(&mut parameters)?;
        let is_balanced = parameters.take("load_balance_hosts").as_deref() == Some("random");
        let password_file = parameters.take("passfile");
        let socket = SocketOptions::parse(&mut parameters)?;
        let tls = Arc::new(TlsSettings::parse(&mut parameters, hosts.iter().all(Host::is_local))?);
        let connect_timeout = parameters.take_seconds("connect_timeout")?.unwrap_or(CONNECT_TIMEOUT);
        let timeout = parameters.take_seconds("timeout")?.unwrap_or(TIMEOUT);
        let prepares = parameters.take_flag("prepare")?.unwrap_or(false);
        // The source could contain a part of the password.
        let parsed: Result<Config, _> = parameters.to_connection_string().parse();
        let mut config = parsed.map_err(|error| {
            let reason = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
            Error::invalid_input(format!("the URL of the database is not valid: {reason}"))
        })?;
        if config.get_application_name().is_none() {
            config.application_name("leasehold");
        }
        Ok(Self {
            hosts,
            is_balanced,
            config,
            password_file,
            socket,
            tls,
            connect_timeout,
            timeout,
            prepares,
            environment,
        })
    }

    /// Opens a connection to the first host that is a primary. It runs on `thread`, and passes
    /// notifications to `watches`.
    ///
    /// Reads the files with passwords and certificates each time, so that they can be replaced.
    ///
    /// # Errors
    /// - [`Unavailable`](ErrorKind::Unavailable) if no host can be reached, or none is a primary.
    /// - [`PermissionDenied`](ErrorKind::PermissionDenied) if the server rejects the user.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the database does not exist.
    pub(crate) async fn connect(
        &self,
        thread: &IoThread,
        watches: Option<Arc<WatchRegistry>>,
    ) -> Result<Session> {
        let this = self.clone();
        let connect = async move {
            let attempts =
                this.hosts.iter().map(|host| this.connect_to_host(host, watches.as_ref())).collect();
            first_success(this.in_order(attempts), HOST_HEAD_START).await.map_err(combine)
        };
        thread.run(Box::pin(connect)).await
    }

    /// Returns the URL of a table without the user and the password.
    pub(crate) fn url(&self, table: &TableName) -> String {
        let hosts: Vec<String> = self.hosts.iter().map(Host::to_string).collect();
        let table = match table.as_str() {
            "leasehold" => String::new(),
            name => format!("?table={name}"),
        };
        format!("postgres://{}/{}{table}", hosts.join(","), self.database())
    }

    fn database(&self) -> &str {
        self.config
            .get_dbname()
            .filter(|name| !name.is_empty())
            .or(self.config.get_user())
            .unwrap_or_default()
    }

    fn in_order<T>(&self, mut attempts: Vec<T>) -> Vec<T> {
        if self.is_balanced {
            attempts.sort_by_cached_key(|_| self.environment.random.next_u64());
        }
        attempts
    }

    async fn connect_to_host(&self, host: &Host, watches: Option<&Arc<WatchRegistry>>) -> Result<Session> {
        let lookup = async { host.addresses().await.map_err(|error| unreachable(host, error)) };
        let addresses = self.with_timeout(host, lookup).await?;
        let attempt =
            |address| self.with_timeout(host, Box::pin(self.connect_to_address(host, address, watches)));
        let attempts = self.in_order(addresses.iter().map(attempt).collect());
        first_success(attempts, ADDRESS_HEAD_START).await.map_err(combine)
    }

    async fn with_timeout<T>(&self, host: &Host, attempt: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::time::timeout(self.connect_timeout, attempt).await.unwrap_or_else(|_| {
            let message = format!(
                "no connection to {host} within {:?}; check the host and the port",
                self.connect_timeout
            );
            Err(Error::new(ErrorKind::Unavailable, message))
        })
    }

    async fn connect_to_address(
        &self,
        host: &Host,
        address: &Address,
        watches: Option<&Arc<WatchRegistry>>,
    ) -> Result<Session> {
        // As in libpq, a Unix socket never uses TLS.
        let mode = if host.is_unix_socket() { SslMode::Disable } else { self.tls.mode };
        let established = match self.log_in(host, address, mode).await? {
            Ok(established) => established,
            // As in libpq, `prefer` also reaches a server that offers TLS, but not to this client.
            Err(first) if mode == SslMode::Prefer && may_depend_on_tls(&first) => {
                let second = self.log_in(host, address, SslMode::Disable).await?;
                second.map_err(|second| combine(vec![from_postgres(first), from_postgres(second)]))?
            }
            Err(error) => return Err(from_postgres(error)),
        };
        let mut session = Session::start(established, self.timeout, watches.cloned());
        self.probe(&mut session).await?;
        session.prepared = self.prepares.then(PreparedStatements::default);
        Ok(session)
    }

    /// Connects and authenticates. The outer error means that the server was not reached.
    async fn log_in(
        &self,
        host: &Host,
        address: &Address,
        mode: SslMode,
    ) -> Result<Result<Established, tokio_postgres::Error>> {
        let socket = self.socket.connect(address).await.map_err(|error| unreachable(host, error))?;
        let progress = socket.progress.clone();
        let mut config = self.config.clone();
        if config.get_password().is_none_or(<[u8]>::is_empty)
            && let Some(password) = find_password(
                self.password_file.as_deref(),
                host,
                self.database(),
                config.get_user().unwrap_or_default(),
            )
        {
            config.password(password);
        }
        let handshake = Handshake { settings: self.tls.clone(), host: host.name.clone() };
        let connected = config.ssl_mode(mode).connect_raw(socket, handshake.clone()).await;
        Ok(connected.map(|(client, connection)| {
            let (token, options, address) = (client.cancel_token(), self.socket.clone(), address.clone());
            let cancel = Box::pin(async move {
                if let Ok(socket) = options.connect(&address).await {
                    let _ = token.cancel_query_raw(socket, handshake).await;
                }
            });
            Established { client, connection, progress, cancel }
        }))
    }

    /// Checks that the server is the primary, and reads the defaults of the session.
    async fn probe(&self, session: &mut Session) -> Result<()> {
        let rows = session.query_typed(PROBE, &[]).await.map_err(from_postgres)?;
        let row = rows.first().filter(|row| !row.get::<_, bool>(0)).ok_or_else(standby)?;
        session.is_read_committed = row.get(2);
        session.is_read_only = match row.get::<_, Option<&str>>(1) {
            None => false,
            Some("user" | "database user" | "client") if self.hosts.len() == 1 => true,
            // Operators use this setting to retire a primary, whose values then become old.
            Some(_) => {
                let message = "the server accepts no writes, because default_transaction_read_only is on; connect to \
                               the primary, and name only that host if the role is read-only";
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
        };
        Ok(())
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}

/// Returns whether the handshake may have failed, or a line of `pg_hba.conf` has refused the
/// client.
fn may_depend_on_tls(error: &tokio_postgres::Error) -> bool {
    error.code().is_none_or(|code| *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
}

fn unreachable(host: &Host, error: io::Error) -> Error {
    let message = format!("cannot connect to {host} ({error}); check the host and the port");
    Error::new(ErrorKind::Unavailable, message).with_source(error)
}
