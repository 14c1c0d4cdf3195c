//! The URL of a database, with the defaults that other programs for PostgreSQL use.

use std::{collections::BTreeMap, time::Duration};

use leasehold_core::{
    Error, Result,
    store_url::{StoreUrl, decode},
};

use crate::parameter_table::{Definition, PARAMETERS, Support};

/// The parameters of a database, by name.
pub(crate) struct Parameters(BTreeMap<&'static str, String>);

impl Parameters {
    /// Parses a URL, and adds the defaults from `variable`, which returns environment variables.
    ///
    /// Errors never contain a value, because it could be a part of the password.
    pub(crate) fn parse(url: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let mut parameters = Self::parse_without_defaults(url)?;
        for Definition { name, variable: variable_name, support } in PARAMETERS {
            let from_url = parameters.0.remove(name).map(|value| (*name, value));
            let from_variable = || variable_name.and_then(|name| Some((name, variable(name)?)));
            // An empty value in the URL is kept: `?table=$UNSET` must not open the default table.
            let from_variable = || from_variable().filter(|(_, value)| !value.is_empty());
            let Some((source, value)) = from_url.or_else(from_variable) else { continue };
            match support {
                Support::Refused(advice) => {
                    return Err(Error::invalid_input(format!(
                        "{source} is set, but not supported; {advice}"
                    )));
                }
                Support::Only(values) | Support::Implied(values) if !values.contains(&value.as_str()) => {
                    let values = values.join(", ");
                    return Err(Error::invalid_input(format!(
                        "this value of {source} is not supported; use one of: {values}"
                    )));
                }
                Support::Implied(_) => {}
                Support::Any | Support::Only(_) => drop(parameters.0.insert(name, value)),
            }
        }
        Ok(parameters)
    }

    /// Sets the user to the result of `user`, unless one is set.
    pub(crate) fn set_default_user(&mut self, user: impl FnOnce() -> Option<String>) {
        if !self.0.contains_key("user") {
            self.0.extend(user().map(|user| ("user", user)));
        }
    }

    fn parse_without_defaults(url: &str) -> Result<Self> {
        if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
            return Err(Error::invalid_input(
                "the URL of a database starts with \"postgres://\", as in \"postgres://HOST/DATABASE\"",
            ));
        }
        let url = StoreUrl(url);
        let (hosts, database, query) = (url.hosts(), url.path(), url.split_query().1);
        // A password with a slash or a question mark ends up in one of these.
        if url.credentials().is_none()
            && (database.contains('@') || query.split('=').next().unwrap_or("").contains('@'))
        {
            return Err(Error::invalid_input(
                "the URL has an @ after its first slash; write special characters of the password as %2F, %3F or %40",
            ));
        }
        let mut parameters = Self(BTreeMap::new());
        let credentials = url.credentials().unwrap_or_default();
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        for (name, value) in [("user", user), ("password", password), ("dbname", database)] {
            if !value.is_empty() {
                parameters.insert(name, value)?;
            }
        }
        if !hosts.is_empty() {
            let hosts: Vec<(&str, &str)> = hosts.split(',').map(split_port).collect();
            let join = |parts: Vec<&str>| parts.join(",");
            parameters.insert("host", &join(hosts.iter().map(|(host, _)| *host).collect()))?;
            if hosts.iter().any(|(_, port)| !port.is_empty()) {
                parameters.insert("port", &join(hosts.iter().map(|(_, port)| *port).collect()))?;
            }
        }
        for (name, value) in url.parameters() {
            parameters.insert(name, value)?;
        }
        // As for libpq, `PGPORT` does not apply to a list of hosts in front of the path.
        if hosts.contains(',') {
            parameters.0.entry("port").or_insert_with(|| "5432".to_owned());
        }
        Ok(parameters)
    }

    fn insert(&mut self, name: &str, value: &str) -> Result<()> {
        let Some(Definition { name, .. }) = PARAMETERS.iter().find(|known| known.name == name) else {
            let is_harmless = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
            let name = if is_harmless { name } else { "a name in the URL" };
            let supported = PARAMETERS.iter().filter(|known| !matches!(known.support, Support::Refused(_)));
            let known: Vec<&str> = supported.map(|known| known.name).collect();
            return Err(Error::invalid_input(format!(
                "{name} is not a parameter of a PostgreSQL database; use one of: {}",
                known.join(", ")
            )));
        };
        if self.0.insert(name, decode(name, value)?).is_some() {
            return Err(Error::invalid_input(format!("{name} is set twice; remove one of them")));
        }
        Ok(())
    }

    /// Removes a parameter and returns it.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Removes a parameter that is `true` or `false`. Returns `None` if it is missing.
    pub(crate) fn take_flag(&mut self, name: &str) -> Result<Option<bool>> {
        let flag = self.take(name).map(|text| text.parse()).transpose();
        flag.map_err(|_| Error::invalid_input(format!("{name} must be true or false")))
    }

    /// Removes a number. Returns `None` if it is missing or not positive, which selects the
    /// default.
    pub(crate) fn take_positive(&mut self, name: &str) -> Result<Option<u32>> {
        let number = self.take(name).map(|text| text.trim().parse::<i32>()).transpose();
        let number = number.map_err(|_| Error::invalid_input(format!("{name} must be a whole number")))?;
        Ok(number.filter(|number| *number > 0).map(i32::unsigned_abs))
    }

    /// Removes a number of seconds, as [`take_positive`](Self::take_positive) does.
    pub(crate) fn take_seconds(&mut self, name: &str) -> Result<Option<Duration>> {
        Ok(self.take_positive(name)?.map(|seconds| Duration::from_secs(seconds.into())))
    }

    /// Returns the remaining parameters in the format `name='value'`.
    pub(crate) fn to_connection_string(&self) -> String {
        let quote = |value: &str| value.replace('\\', "\\\\").replace('\'', "\\'");
        let pairs = self.0.iter().map(|(name, value)| format!("{name}='{}'", quote(value)));
        pairs.collect::<Vec<_>>().join(" ")
    }
}

/// Splits a host, which can be an IPv6 address in brackets, and its port.
fn split_port(host: &str) -> (&str, &str) {
    if let Some((address, port)) = host.strip_prefix('[').and_then(|host| host.split_once(']')) {
        return (address, port.trim_start_matches(':'));
    }
    host.split_once(':').unwrap_or((host, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<String> {
        let variable = |name: &str| (name == "PGUSER").then(|| "default".to_owned());
        Parameters::parse(url, variable).map(|parameters| parameters.to_connection_string())
    }

    #[test]
    fn url_becomes_connection_string() {
        for (url, expected) in [
            ("postgres://", "user='default'"),
            ("postgresql://db/app", "dbname='app' host='db' user='default'"),
            ("postgres://me@a:1,[::1],c/app", "dbname='app' host='a,::1,c' port='1,,' user='me'"),
            ("postgres://me:p%40%27@db", r"host='db' password='p@\'' user='me'"),
            ("postgres://?table=", "table='' user='default'"),
            ("postgres:///app?host=/run&user=me", "dbname='app' host='/run' user='me'"),
        ] {
            assert_eq!(parse(url).unwrap(), expected, "{url}");
        }
    }

    #[test]
    fn variable_that_is_not_honoured_is_refused_by_name() {
        for (url, name, value) in [
            ("postgres://a/app", "PGSERVICE", "app"),
            ("postgres://a/app", "PGGSSENCMODE", "require"),
            ("postgres://a/app", "PGSSLCRL", "revoked"),
            ("postgres://a/app", "PGREQUIREAUTH", "scram-sha-256"),
            ("postgres://a/app", "PGTARGETSESSIONATTRS", "standby"),
        ] {
            let error =
                Parameters::parse(url, |asked| (asked == name).then(|| value.to_owned())).err().unwrap();
            assert!(error.message().contains(name), "{error}");
        }
    }

    #[test]
    fn port_variable_applies_as_for_libpq() {
        for (url, expected) in [
            ("postgres://a", "6432"),
            ("postgres://?host=a,b", "6432"),
            ("postgres://a,b", "5432"),
            ("postgres://a,b?port=7", "7"),
        ] {
            let variable = |name: &str| (name == "PGPORT").then(|| "6432".to_owned());
            assert_eq!(Parameters::parse(url, variable).unwrap().take("port").unwrap(), expected, "{url}");
        }
    }

    #[test]
    fn errors_do_not_contain_the_password() {
        for url in [
            "postgres://me:a/secret@db/app",
            "postgres://me:a?secret@db/app",
            "postgres://me:secret@db/app?unknown=secret",
            "postgres://me:secret@db/app?Secret",
            "postgres://me:secret@db/app?password=secret",
            "postgres://me:secret%ff@db/app",
            "mysql://me:secret@db/app",
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(!error.to_lowercase().contains("secret"), "{error}");
        }
    }
}
