//! Recognises text that has no scheme, but was not meant as a path.

use std::path::Path;

use leasehold_core::{Error, Result, store_url::StoreUrl};

/// The names with which a connection string of PostgreSQL identifies a database, in libpq or .NET.
const KEYWORDS: [&str; 10] =
    ["host", "hostaddr", "port", "dbname", "user", "password", "service", "server", "database", "username"];

/// Refuses a connection string, or a URL with other text in front of it.
///
/// As a path, it would become a new store with locks of its own, and errors would show its
/// password. A path that exists in `directory` is accepted. The error never repeats the text.
pub(crate) fn check_path(text: &str, directory: &str) -> Result<()> {
    let problem = if StoreUrl(text).scheme().is_some() {
        return Ok(());
    } else if is_connection_string(text) {
        "the store looks like a connection string; write \"postgres://USER@HOST:PORT/DATABASE\", and put the \
         password into PGPASSWORD"
    } else if text.contains("://") || text.starts_with(['\'', '"', '`', '\u{2018}', '\u{201c}', '\u{feff}']) {
        "the store has quotes or other characters around its URL; remove them"
    } else {
        return Ok(());
    };
    if Path::new(directory).join(text.split('?').next().unwrap_or(text)).exists() {
        return Ok(());
    }
    Err(Error::invalid_input(format!("{problem} (a directory with such a name needs \"fs:\" in front)")))
}

fn is_connection_string(text: &str) -> bool {
    // The name of each setting is the last word before a `=`.
    let names = text
        .split('=')
        .rev()
        .skip(1)
        .filter_map(|before| before.trim_end().rsplit([' ', ';', '\'', '"']).next());
    let keywords: Vec<String> =
        names.map(str::to_lowercase).filter(|name| KEYWORDS.contains(&name.as_str())).collect();
    // A single `host=a` or `user=b` is a usual name of a directory.
    keywords.len() > 1 || keywords.iter().any(|name| name == "dbname" || name == "password")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistaken_path_is_refused_without_its_password() {
        for text in [
            "host=h password=hush dbname=d",
            "dbname=app",
            "host = /run/postgresql user = me",
            "Host=h;Username=me;Password=hush",
            "'postgres://me:hush@h/d'",
            "\"fs:data\"",
            " postgres://me:hush@h/d",
            "URL=postgres://me:hush@h/d",
        ] {
            let error = check_path(text, "").unwrap_err();
            assert!(!format!("{error:?}").contains("hush"), "{error}");
        }
    }

    #[test]
    fn path_or_url_is_accepted() {
        for text in
            ["data", "host=a", "logs/host=a/user=b", "data?single_host=true", "fs:dbname=app", "s3://b"]
        {
            check_path(text, "").unwrap();
        }
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("dbname=app")).unwrap();
        check_path("dbname=app", directory.path().to_str().unwrap()).unwrap();
    }
}
