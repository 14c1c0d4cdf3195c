//! Runs `psql` and Leasehold with the same URL, variables and files, and compares the outcomes.
//!
//! Every host and every default in these cases leads to a socket of the test itself.

use std::{
    env,
    fs::{self, Permissions},
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    thread,
};

use leasehold_core::{Result, Store};
use leasehold_postgres::Postgres;
use tempfile::{TempDir, tempdir};

use Expected::{Fails, Opens, Refused};
use leasehold_testkit::postgres::Server;

const URL_VARIABLE: &str = "LEASEHOLD_TEST_URL";
const KEY_VARIABLE: &str = "LEASEHOLD_TEST_KEY";

/// Replaces each value with a description of the connection that writes it.
const DESCRIBE: &str = "CREATE FUNCTION describe() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      SELECT concat_ws(' ', current_user, current_database(), coalesce(version, 'plain'), client_dn)
        INTO new.value FROM pg_stat_ssl WHERE pid = pg_backend_pid();
      RETURN new;
    END $$;
    CREATE TRIGGER describe BEFORE INSERT ON leasehold FOR EACH ROW EXECUTE FUNCTION describe()";

const ACCESS: &str = "local all all trust
    hostssl all plain 127.0.0.1/32 reject
    hostssl all certified 127.0.0.1/32 cert
    host all all 127.0.0.1/32 scram-sha-256";

/// Creates certificates as the manual of PostgreSQL does. Before OpenSSL 3.2, those that `x509`
/// signs have version 1.
const CERTIFICATES: &str = r#"set -e
    new() { name=$1 subject=$2; shift 2
      openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout $name.key -subj /CN=$subject "$@"; }
    new root authority -x509 -out root.crt
    new impostor authority -x509 -out impostor.crt
    new self localhost -x509 -out self.crt
    new issued localhost | openssl x509 -req -CA root.crt -CAkey root.key -set_serial 1 -out issued.crt
    new client certified | openssl x509 -req -CA root.crt -CAkey root.key -set_serial 2 -out client.crt
    printf secret >password"#;

enum Expected {
    /// Both programs connect with this user, database and encryption.
    Opens(&'static str),
    /// Both fail, and the error of Leasehold contains this text.
    Fails(&'static str),
    /// `psql` connects, and the error of Leasehold contains this name.
    Refused(&'static str),
}

/// A URL, settings, and the outcome. A setting is `VARIABLE=VALUE`, or `~/FILE=CONTENT`. The
/// content `<NAME` is that of a file of [`CERTIFICATES`].
type Case = (&'static str, &'static [&'static str], Expected);

const LOCALHOST: &str = "postgres://localhost:{port}";
const ROOT: &str = "~/.postgresql/root.crt=<root.crt";
const IMPOSTOR: &str = "~/.postgresql/root.crt=<impostor.crt";
const DEFAULT: Expected = Opens("app postgres TLSv1.3");

#[rustfmt::skip]
const WITH_AUTHORITY: &[Case] = &[
    // The destination.
    ("postgres://", &[], DEFAULT),
    ("postgresql://plain@127.0.0.1:{port}/other?sslmode=disable", &[], Opens("plain other plain")),
    ("postgres://", &["PGDATABASE=other"], Opens("app other TLSv1.3")),
    ("postgres:///postgres", &["PGDATABASE=other"], DEFAULT),
    ("postgres:///missing", &[], Fails("does not exist")),
    ("postgres://?host={sockets}", &["PGSSLMODE=require"], Opens("app postgres plain")),
    ("postgres://?host=localhost&hostaddr=127.0.0.1&sslmode=verify-full", &[ROOT], DEFAULT),
    ("postgres://?hostaddr=127.0.0.1&sslmode=require", &["PGHOST="], DEFAULT),
    ("postgres://127.0.0.1:{silent},127.0.0.1:{port}?connect_timeout=10", &[], DEFAULT),
    ("postgres://", &["PGOPTIONS=-c role=plain"], Opens("plain postgres TLSv1.3")),
    ("postgres://", &["PGSERVICE=s", "~/.pg_service.conf=[s]\ndbname=other\n"], Refused("PGSERVICE")),
    (LOCALHOST, &["PGHOSTADDR=127.0.0.1"], DEFAULT),
    ("postgres://?client_encoding=UTF8", &[], Refused("client_encoding")),
    // Passwords.
    ("postgres://", &["PGPASSWORD=wrong"], Fails("password")),
    ("postgres://", &["PGPASSWORD="], Fails("requires a password")),
    ("postgres://", &["PGPASSWORD=", "~/.pgpass=127.0.0.1:{port}:postgres:app:secret\r\n"], DEFAULT),
    ("postgres://127.0.0.1:{silent},127.0.0.1:{port}?connect_timeout=10",
        &["PGPASSWORD=", "~/.pgpass=*:{silent}:*:*:wrong\n*:{port}:*:*:secret\n"], DEFAULT),
    ("postgres://?channel_binding=require", &[], DEFAULT),
    ("postgres://?channel_binding=require&sslmode=disable", &[], Fails("channel binding")),
    // Encryption.
    ("postgres://plain@", &[], Opens("plain postgres plain")),
    ("postgres://plain@", &["PGREQUIRESSL=1"], Fails("pg_hba.conf")),
    ("postgres://", &["PGSSLMODE=require"], DEFAULT),
    ("postgres://", &["PGSSLMODE=require", "PGSSLMAXPROTOCOLVERSION=TLSv1.2"], Opens("app postgres TLSv1.2")),
    ("postgres://", &["PGGSSENCMODE=disable", "PGTARGETSESSIONATTRS=primary"], DEFAULT),
    ("postgres://", &["PGTARGETSESSIONATTRS=standby"], Fails("PGTARGETSESSIONATTRS")),
    ("postgres://", &["PGSSLCRL={home}/none"], Refused("PGSSLCRL")),
    // Certificates.
    ("postgres://", &["PGSSLMODE=require", ROOT], DEFAULT),
    ("postgres://", &["PGSSLMODE=require", IMPOSTOR], Fails("certificate")),
    ("postgres://", &["PGSSLMODE=verify-ca", ROOT], DEFAULT),
    ("postgres://", &["PGSSLMODE=verify-full", ROOT], Fails("certificate")),
    (LOCALHOST, &["PGSSLMODE=verify-full", ROOT], DEFAULT),
    (LOCALHOST, &["PGSSLMODE=verify-full", IMPOSTOR], Fails("certificate")),
    (LOCALHOST, &["PGSSLMODE=verify-full"], Fails("certificate")),
    ("postgres://certified@", &["PGSSLMODE=require"], Fails("certificate")),
    ("postgres://certified@",
        &["~/.postgresql/postgresql.crt=<client.crt", "~/.postgresql/postgresql.key=<client.key"],
        Opens("certified postgres TLSv1.3 /CN=certified")),
    ("postgres://certified@?sslcert={home}/c&sslkey={home}/k&sslmode=require",
        &["~/c=<client.crt", "~/k=<root.key"], Fails("sslkey")),
];

#[rustfmt::skip]
const SELF_SIGNED: &[Case] = &[
    (LOCALHOST, &["PGSSLMODE=verify-full", "PGSSLROOTCERT={home}/r", "~/r=<self.crt"], DEFAULT),
    ("postgres://?sslmode=verify-ca&sslrootcert={home}/r", &["~/r=<self.crt"], DEFAULT),
    ("postgres://?sslmode=verify-full&sslrootcert={home}/r", &["~/r=<self.crt"], Fails("certificate")),
    ("postgres://?sslmode=verify-ca&sslrootcert={home}/r", &["~/r=<root.crt"], Fails("certificate")),
];

#[tokio::test]
async fn settings_have_the_outcome_of_psql() {
    compare("issued", WITH_AUTHORITY).await;
}

#[tokio::test]
async fn self_signed_certificate_has_the_outcome_of_psql() {
    compare("self", SELF_SIGNED).await;
}

/// The entry point of child processes.
#[tokio::test]
#[ignore = "other tests start it"]
async fn child_entry() {
    let (url, key) = (env::var(URL_VARIABLE).unwrap(), env::var(KEY_VARIABLE).unwrap());
    let outcome: Result<String> = async {
        let store = Store::new(Postgres::open(url).await?);
        store.put(key.as_str(), "").await?;
        store.get(key.as_str()).await?.unwrap().text().await
    }
    .await;
    eprint!("{}", outcome.unwrap_or_else(|error| format!("error: {error}")));
}

async fn compare(certificate: &str, cases: &[Case]) {
    let Some(fixture) = Fixture::start(certificate).await else { return };
    let fixture = &fixture;
    // Some cases wait for a timeout, so several run at once.
    thread::scope(|scope| {
        for first in 0..4 {
            let cases = cases.iter().enumerate().skip(first).step_by(4);
            scope.spawn(move || cases.for_each(|(number, case)| fixture.check(number, case)));
        }
    });
}

struct Fixture {
    server: Server,
    silent: TcpListener,
    certificates: TempDir,
}

impl Fixture {
    async fn start(certificate: &str) -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            leasehold_testkit::skip("openssl", "install it");
            return None;
        }
        let certificates = tempdir().unwrap();
        run(Command::new("sh").args(["-c", CERTIFICATES]).current_dir(&certificates));
        let read = |name: &str| fs::read_to_string(certificates.path().join(name)).unwrap();
        let password = certificates.path().join("password");
        let (certificate, key) = (read(&format!("{certificate}.crt")), read(&format!("{certificate}.key")));
        let mut server = Server::start_with_tls(password.to_str().unwrap(), &certificate, &key)?;
        server.wait_until_ready().await;
        server.execute("CREATE DATABASE other").await;
        server
            .execute("CREATE USER plain SUPERUSER PASSWORD 'secret'; CREATE USER certified SUPERUSER")
            .await;
        let schema = Postgres::open(server.url("leasehold")).schema().unwrap();
        for database in ["postgres", "other"] {
            run(server.client("psql").args(["-X", "-c", &schema, "-c", DESCRIBE, database]));
        }
        fs::write(server.directory.join("data/pg_hba.conf"), ACCESS).unwrap();
        let authority = server.directory.join("data/root.crt");
        fs::write(&authority, read("root.crt")).unwrap();
        fs::set_permissions(authority, Permissions::from_mode(0o644)).unwrap();
        server.execute("ALTER SYSTEM SET ssl_ca_file = 'root.crt'").await;
        let connection = server.connect().await.unwrap();
        server.restart();
        while connection.batch_execute("").await.is_ok() {}
        server.wait_until_ready().await;
        Some(Self { server, silent: TcpListener::bind("127.0.0.1:0").unwrap(), certificates })
    }

    fn check(&self, number: usize, (url, settings, expected): &Case) {
        let home = tempdir().unwrap();
        let variables = self.prepare(home.path(), settings);
        let url = self.fill(url, home.path());
        let insert =
            format!("INSERT INTO leasehold (key, value) VALUES ('psql/{number}', '') RETURNING value");
        let psql = self
            .server
            .client("psql")
            .envs(variables.clone())
            .args(["-XAqtwc", &insert, &url])
            .output()
            .unwrap();
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--exact", "psql::child_entry", "--ignored", "--nocapture"]).env_clear().envs(variables);
        let ours = run(child.env(URL_VARIABLE, &url).env(KEY_VARIABLE, number.to_string()));
        let fails_with = |text: &str| ours.starts_with("error: ") && ours.contains(text);
        let is_expected = match expected {
            Opens(connection) => ours == *connection && psql.stdout.trim_ascii() == connection.as_bytes(),
            Fails(text) => fails_with(text) && !psql.status.success(),
            Refused(name) => fails_with(name) && psql.status.success(),
        };
        assert!(is_expected, "{url} with {settings:?}\nLeasehold: {ours}\npsql: {psql:?}");
    }

    /// Writes the files of a case, and returns its variables.
    fn prepare(&self, home: &Path, settings: &[&str]) -> Vec<(String, String)> {
        let defaults = [
            "HOME={home}",
            "PGHOST=127.0.0.1",
            "PGPORT={port}",
            "PGUSER=app",
            "PGDATABASE=postgres",
            "PGPASSWORD=secret",
        ];
        fs::create_dir(home.join(".postgresql")).unwrap();
        let mut variables = Vec::new();
        for setting in [&defaults[..], settings].concat() {
            let (name, value) = setting.split_once('=').unwrap();
            let value = match value.strip_prefix('<') {
                Some(file) => fs::read_to_string(self.certificates.path().join(file)).unwrap(),
                None => self.fill(value, home),
            };
            if let Some(file) = name.strip_prefix("~/") {
                fs::write(home.join(file), value).unwrap();
                fs::set_permissions(home.join(file), Permissions::from_mode(0o600)).unwrap();
            } else {
                variables.push((name.to_owned(), value));
            }
        }
        variables
    }

    fn fill(&self, text: &str, home: &Path) -> String {
        text.replace("{port}", &self.server.port.to_string())
            .replace("{silent}", &self.silent.local_addr().unwrap().port().to_string())
            .replace("{sockets}", self.server.directory.to_str().unwrap())
            .replace("{home}", home.to_str().unwrap())
    }
}

/// Runs a command that must succeed, and returns its standard error.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}
