//! The parameters of a URL, their variables, and the values that a store can honour.

/// A parameter of a URL.
pub(crate) struct Definition {
    pub(crate) name: &'static str,
    /// The variable that libpq reads if the URL does not have the parameter.
    pub(crate) variable: Option<&'static str>,
    pub(crate) support: Support,
}

/// The values of a parameter that Leasehold accepts.
#[derive(Clone, Copy)]
pub(crate) enum Support {
    /// All, or the code that reads the parameter decides.
    Any,
    Only(&'static [&'static str]),
    /// Those that describe what Leasehold does anyway.
    Implied(&'static [&'static str]),
    /// None. The text says what to do instead.
    Refused(&'static str),
}

use Support::{Any, Implied, Only, Refused};

const USE_PROXY: &str = "connect through a proxy that supports it, such as PgBouncer";

/// All parameters. The first five are ours, and the others those of libpq.
///
/// Every variable of libpq that changes the destination or the security of a connection is here, so
/// that none is ignored.
pub(crate) const PARAMETERS: &[Definition] = &[
    url_only("table"),
    url_only("notify"),
    url_only("durable"),
    url_only("max_connections"),
    url_only("prepare"),
    url_only("timeout"),
    libpq("host", "PGHOST", Any),
    libpq("hostaddr", "PGHOSTADDR", Any),
    libpq("port", "PGPORT", Any),
    libpq("dbname", "PGDATABASE", Any),
    libpq("user", "PGUSER", Any),
    libpq("password", "PGPASSWORD", Any),
    libpq("passfile", "PGPASSFILE", Any),
    libpq("sslmode", "PGSSLMODE", Any),
    libpq("requiressl", "PGREQUIRESSL", Only(&["0", "1"])),
    libpq("sslrootcert", "PGSSLROOTCERT", Any),
    libpq("sslcert", "PGSSLCERT", Any),
    libpq("sslkey", "PGSSLKEY", Any),
    libpq("sslcertmode", "PGSSLCERTMODE", Only(&["allow", "disable"])),
    libpq("sslsni", "PGSSLSNI", Only(&["0", "1"])),
    libpq("sslnegotiation", "PGSSLNEGOTIATION", Any),
    libpq(
        "ssl_min_protocol_version",
        "PGSSLMINPROTOCOLVERSION",
        Only(&["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]),
    ),
    libpq("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Only(&["TLSv1.2", "TLSv1.3"])),
    libpq("channel_binding", "PGCHANNELBINDING", Any),
    libpq("application_name", "PGAPPNAME", Any),
    libpq("options", "PGOPTIONS", Any),
    libpq("connect_timeout", "PGCONNECT_TIMEOUT", Any),
    url_only("tcp_user_timeout"),
    url_only("keepalives"),
    url_only("keepalives_idle"),
    url_only("keepalives_interval"),
    url_only("keepalives_count"),
    libpq("load_balance_hosts", "PGLOADBALANCEHOSTS", Only(&["disable", "random"])),
    libpq(
        "target_session_attrs",
        "PGTARGETSESSIONATTRS",
        Implied(&["any", "read-write", "primary", "prefer-standby"]),
    ),
    libpq("gssencmode", "PGGSSENCMODE", Implied(&["disable", "prefer"])),
    libpq(
        "service",
        "PGSERVICE",
        Refused("remove it, and write the host and the database of the store into the URL"),
    ),
    libpq("sslcrl", "PGSSLCRL", Refused(USE_PROXY)),
    libpq("sslcrldir", "PGSSLCRLDIR", Refused(USE_PROXY)),
    libpq(
        "require_auth",
        "PGREQUIREAUTH",
        Refused("replace it with channel_binding=require, which requires SCRAM"),
    ),
    libpq("requirepeer", "PGREQUIREPEER", Refused("replace it with TCP and sslmode=verify-full")),
];

const fn url_only(name: &'static str) -> Definition {
    Definition { name, variable: None, support: Any }
}

const fn libpq(name: &'static str, variable: &'static str, support: Support) -> Definition {
    Definition { name, variable: Some(variable), support }
}
