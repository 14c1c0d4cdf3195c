//! Opening a table as a store.

use std::{collections::HashMap, env, fmt, future::IntoFuture, sync::Arc};

use leasehold_core::{BoxFuture, Capabilities, Capability, Environment, Error, ErrorKind, Limits, Result};

use crate::{
    connector::Connector,
    database::{Database, schema},
    io_thread::IoThread,
    pool::Pool,
    statements::Statements,
    store::{Inner, Postgres},
    table::TableName,
    url::Parameters,
    watch::Listener,
};

/// The largest value that PostgreSQL accepts, with space for the other columns of the row.
const POSTGRES_MAX_VALUE_BYTES: u64 = 999_000_000;
/// The default number of connections. PostgreSQL accepts 100 by default, from all clients.
const MAX_CONNECTIONS: usize = 10;

/// A builder that opens a table of a PostgreSQL database as a store.
///
/// [`Postgres::open`] creates it. `.await` connects.
#[must_use = "the database is opened only by .await"]
#[derive(Clone)]
pub struct PostgresBuilder {
    url: String,
    create: bool,
    limits: Limits,
    variables: HashMap<String, Option<String>>,
    environment: Environment,
}

impl Postgres {
    /// Opens the table at `url` as a store. `.await` on the returned builder connects.
    ///
    /// The [crate documentation](crate#the-url) lists the parameters of the URL. Only
    /// [`create`](PostgresBuilder::create) makes a store. The URL can contain a password. Errors,
    /// logs and the `Debug` output never do.
    ///
    /// # Errors
    /// `.await` returns:
    ///
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the URL is not valid, if the database does
    ///   not exist or cannot contain a store, or if the table belongs to another application. Such
    ///   a table is never changed.
    /// - [`Unavailable`](ErrorKind::Unavailable) if no host can be reached, or none is the primary.
    /// - [`PermissionDenied`](ErrorKind::PermissionDenied) if the server rejects the user, if it
    ///   may hide rows from the user, or if the user may not create the table. See
    ///   [`schema`](PostgresBuilder::schema).
    /// - [`Corrupt`](ErrorKind::Corrupt) if the store has an unknown format.
    pub fn open(url: impl Into<String>) -> PostgresBuilder {
        PostgresBuilder {
            url: url.into(),
            create: false,
            limits: Limits { max_value_bytes: 64 << 20, ..Limits::default() },
            variables: HashMap::new(),
            environment: Environment::default(),
        }
    }
}

impl PostgresBuilder {
    /// Sets whether a missing table is created. The default is `false`.
    ///
    /// With `false`, `.await` returns [`StoreNotFound`](ErrorKind::StoreNotFound) instead.
    pub fn create(mut self, create: bool) -> Self {
        self.create = create;
        self
    }

    /// Sets the size of the largest accepted value in bytes. The default is 64 MiB.
    ///
    /// A put of a larger value fails with [`InvalidInput`](ErrorKind::InvalidInput). PostgreSQL
    /// accepts values of up to 999 MB. A value is in memory while it is read or written.
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.limits.max_value_bytes = bytes.min(POSTGRES_MAX_VALUE_BYTES);
        self
    }

    /// Replaces an environment variable, such as `PGPASSWORD`, only for this store.
    ///
    /// `None` hides the variable.
    pub fn variable(mut self, name: impl Into<String>, value: Option<String>) -> Self {
        self.variables.insert(name.into(), value);
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Returns the SQL that creates the tables.
    ///
    /// [`create`](Self::create) runs it. If the user of the URL may not create tables, another user
    /// can run this text, for example with `psql`. Running it again changes no value.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the URL is not valid.
    pub fn schema(&self) -> Result<String> {
        let Settings { table, notify, .. } = Settings::parse(self)?;
        Ok(schema(&table, true, notify))
    }

    async fn open(self, settings: Settings) -> Result<Postgres> {
        let Settings { table, connector, .. } = &settings;
        let statements = Statements::new(table, settings.durable);
        let environment = self.environment.clone();
        let thread = IoThread::start().await?;
        let pool =
            Pool::new(connector.clone(), thread.clone(), environment, &statements, settings.max_connections);
        let database = Database::inspect(&pool, table).await?;
        if !database.has_table && !self.create {
            return Err(Error::new(
                ErrorKind::StoreNotFound,
                "the table does not exist; check the URL, or create a store",
            ));
        }
        let listener = settings.notify.then(|| Listener::new(connector.clone(), thread, table.clone()));
        if let Some(listener) = &listener {
            listener.check(&pool, &self.environment.random_id()).await?;
        }
        let database = database.complete(&pool, table, settings.notify, &self.environment).await?;
        let url = connector.url(table);
        if settings.notify && !database.notifies {
            tracing::warn!(
                store = url,
                "another transaction has locked the table, so notifications are not enabled and this process \
                 polls; the next process that opens the store tries again"
            );
        }
        let listener = listener.filter(|_| database.notifies);
        let mut capabilities = Capabilities::none(self.limits)
            .with_serial_adding()
            .with(Capability::Linearizable)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::UniqueVersions)
            .with(Capability::AtomicBatch)
            .with(Capability::Attributes)
            .with(Capability::ExactListSizes)
            .with(Capability::AllKeys)
            .with_database_ids(database.cluster_id, database.table_id);
        let waits = settings.durable || !database.commits_lazily;
        if waits && database.syncs {
            capabilities = capabilities.with(Capability::Durable);
        }
        if listener.is_some() {
            capabilities = capabilities.with(Capability::Watch);
        }
        if database.has_standbys && !(waits && database.waits_for_standbys) {
            tracing::warn!(
                store = url,
                "the standbys are asynchronous, so a failover can lose acknowledged writes; \
                 set synchronous_standby_names"
            );
        }
        let (limits, environment) = (self.limits, self.environment);
        let inner = Inner { url, capabilities, limits, environment, statements, pool, listener };
        Ok(Postgres(Arc::new(inner)))
    }
}

impl IntoFuture for PostgresBuilder {
    type Output = Result<Postgres>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let settings = Settings::parse(&self).map_err(|error| error.with_operation("open"))?;
            let url = settings.connector.url(&settings.table);
            self.open(settings).await.map_err(|error| error.with_operation("open").with_store(&url))
        })
    }
}

impl fmt::Debug for PostgresBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The URL can contain a password.
        f.write_str("PostgresBuilder")
    }
}

/// What a URL says.
struct Settings {
    table: TableName,
    notify: bool,
    durable: bool,
    max_connections: usize,
    connector: Connector,
}

impl Settings {
    fn parse(builder: &PostgresBuilder) -> Result<Self> {
        let variable = |name: &str| match builder.variables.get(name) {
            Some(replaced) => replaced.clone(),
            None => env::var_os(name).map(|value| value.to_string_lossy().into_owned()),
        };
        let mut parameters = Parameters::parse(&builder.url, variable)?;
        // The user of a container often has no account.
        parameters.set_default_user(|| {
            whoami::username().ok().or_else(|| variable("USER").filter(|it| !it.is_empty()))
        });
        let table = TableName::new(parameters.take("table").as_deref().unwrap_or("leasehold"))?;
        let notify = parameters.take_flag("notify")?.unwrap_or(false);
        let durable = parameters.take_flag("durable")?.unwrap_or(true);
        let max_connections = match parameters.take("max_connections") {
            None => MAX_CONNECTIONS,
            Some(text) => text
                .parse()
                .ok()
                .filter(|count| (1..=1000).contains(count))
                .ok_or_else(|| Error::invalid_input("max_connections must be a number from 1 to 1000"))?,
        };
        Ok(Self {
            table,
            notify,
            durable,
            max_connections,
            connector: Connector::new(parameters, builder.environment.clone())?,
        })
    }
}
