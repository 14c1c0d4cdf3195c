//! Credentials for Google and Azure that change while a command runs.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::support::{Running, leasehold, run, wait_for};

/// An empty bucket that accepts one key. It also issues tokens, as Microsoft Entra does.
struct Service {
    url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    key: &'static str,
    has_accepted_key: bool,
    /// If set, a token is due for renewal immediately, and no other one is issued.
    stops_issuing: bool,
    token_requests: usize,
}

impl Service {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let weak = Arc::downgrade(&state);
        thread::spawn(move || {
            for (connection, state) in
                listener.incoming().flatten().map_while(|it| Some((it, weak.upgrade()?)))
            {
                // The command may have been killed.
                let _ = respond(&connection, &state);
            }
        });
        Self { url, state }
    }

    /// Runs `watch`, and replaces its key with `write_key`. Then the service refuses the old one.
    fn check_replacement(&self, mut watch: Command, write_key: impl Fn(&str)) {
        let use_key = |key| {
            write_key(key);
            *self.state.lock().unwrap() = State { key, ..State::default() };
        };
        use_key("first");
        watch.args(["watch", "k"]);
        let mut watch = Running::start(watch);
        for next_key in ["second", "third"] {
            wait_for("a request with the key is accepted", || {
                assert!(!watch.has_ended(), "{}", watch.stderr());
                self.state.lock().unwrap().has_accepted_key.then_some(())
            });
            use_key(next_key);
        }
        self.state.lock().unwrap().key = "unknown";
        assert!(watch.wait().expect(4).stderr.contains("does not accept these credentials"));
    }
}

fn respond(mut connection: &TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    let mut reader = BufReader::new(connection);
    let head: Vec<_> =
        (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |start: &str| head.iter().find_map(|line| line.strip_prefix(start));
    let mut form = String::new();
    reader
        .take(header("content-length: ").map_or(0, |length| length.parse().unwrap()))
        .read_to_string(&mut form)?;
    let assertion = form.split('&').find_map(|pair| pair.strip_prefix("client_assertion="));
    let mut state = state.lock().unwrap();
    state.token_requests += usize::from(assertion.is_some());
    let (status, body) = match (assertion, header("authorization: Bearer ")) {
        (Some(_), _) if state.stops_issuing && state.token_requests > 1 => (400, String::new()),
        (Some(key), _) => {
            let seconds = if state.stops_issuing { 290 } else { 3600 };
            (200, json!({"access_token": key, "expires_in": seconds}).to_string())
        }
        (None, Some(token)) if key_of(token) == state.key => {
            state.has_accepted_key = true;
            (404, String::new())
        }
        (None, _) => (401, String::new()),
    };
    write!(
        connection,
        "HTTP/1.1 {status} \r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    )
}

/// Returns the name of the key of a token. The token of a service account names it in its header.
fn key_of(token: &str) -> String {
    let Some((header, _)) = token.split_once('.') else { return token.to_owned() };
    let header: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(header).unwrap()).unwrap();
    header["kid"].as_str().unwrap().to_owned()
}

fn replace(path: &Path, content: &str) {
    fs::write(path.with_extension("new"), content).unwrap();
    fs::rename(path.with_extension("new"), path).unwrap();
}

#[test]
fn key_file_of_google_is_read_again_after_refusal() {
    let Ok(output) = Command::new("openssl").args(["genrsa", "2048"]).output() else {
        return leasehold_testkit::skip("openssl", "install it");
    };
    let private_key = String::from_utf8(output.stdout).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key.json");
    for variable in ["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT"] {
        for mark in ["", "\u{feff}"] {
            let service = Service::start();
            let mut command = leasehold(["--store", &format!("gs://bucket?endpoint={}", service.url)]);
            command.env_clear().env(variable, &path);
            service.check_replacement(command, |name| {
                let key = json!({"type": "service_account", "client_email": "app@example.com",
                    "private_key_id": name, "private_key": private_key});
                replace(&path, &format!("{mark}{key:#}\n").replace('\n', "\r\n"));
            });
        }
    }
}

#[test]
fn unusable_key_file_of_google_is_explained() {
    let service = Service::start();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("key.json");
    let get = || {
        let mut command =
            leasehold(["--store", &format!("gs://bucket?endpoint={}", service.url), "get", "k"]);
        run(command.env_clear().env("GOOGLE_APPLICATION_CREDENTIALS", &path))
    };
    get().expect_error(2, "does not exist");
    replace(&path, r#"{"type": "external_account"}"#);
    get().expect_error(2, "are not supported");
    replace(&path, "\u{feff}{\"type\": \"authorized_user\"}");
    get().expect_error(2, "byte order mark");
}

/// Returns a command with a workload identity, whose token is in `file`.
fn azure(service: &Service, file: &Path) -> Command {
    let mut command = leasehold(["--store", &format!("az://photos?account=acme&endpoint={}", service.url)]);
    command.env_clear().env("AZURE_CLIENT_ID", "app").env("AZURE_TENANT_ID", "acme");
    command.env("AZURE_AUTHORITY_HOST", &service.url).env("AZURE_FEDERATED_TOKEN_FILE", file);
    command
}

#[test]
fn token_file_of_azure_is_read_again_after_refusal() {
    let (service, directory) = (Service::start(), tempfile::tempdir().unwrap());
    let path = directory.path().join("token");
    service.check_replacement(azure(&service, &path), |name| replace(&path, name));
}

#[test]
fn failed_renewal_of_a_valid_token_fails_no_request() {
    let (service, directory) = (Service::start(), tempfile::tempdir().unwrap());
    let path = directory.path().join("token");
    replace(&path, "first");
    *service.state.lock().unwrap() = State { key: "first", stops_issuing: true, ..State::default() };
    let mut command = azure(&service, &path);
    command.args(["watch", "k"]);
    let mut watch = Running::start(command);
    wait_for("a failed renewal is repeated", || {
        assert!(!watch.has_ended(), "{}", watch.stderr());
        (service.state.lock().unwrap().token_requests > 2).then_some(())
    });
}
