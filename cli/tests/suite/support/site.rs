//! [`Site`]: runs servers and groups with the files of an operator.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use leasehold_fault_proxy::ReservedPort;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Outcome, Running, leasehold, run, wait_for};

pub(crate) const RELOADED: &str = "reloaded the access tokens and certificates";

pub(crate) const TOKEN: &str = "LEASEHOLD_ACCESS_TOKEN";

/// A directory with the files of an operator.
pub(crate) struct Site(TempDir, bool);

impl Site {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap(), false)
    }

    /// Returns a site whose commands all have one access token.
    pub(crate) fn with_token() -> Self {
        Self(tempfile::tempdir().unwrap(), true)
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = leasehold(arguments.split(' '));
        command.current_dir(&self.0).env_remove("NOTIFY_SOCKET");
        if !self.1 {
            command.env_remove(TOKEN);
        }
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"AWS_"))
        {
            command.env_remove(name);
        }
        command.env("AWS_CONFIG_FILE", "missing").env("AWS_SHARED_CREDENTIALS_FILE", "missing");
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_REGION", "us-east-1");
        command.env("AWS_ACCESS_KEY_ID", "access").env("AWS_SECRET_ACCESS_KEY", "hush");
        command
    }

    pub(crate) fn run(&self, arguments: &str) -> Outcome {
        run(&mut self.command(arguments))
    }

    pub(crate) fn run_with_token(&self, token: &str, arguments: &str) -> Outcome {
        run(self.command(arguments).env(TOKEN, token))
    }

    /// Starts a server, and returns it with its address.
    pub(crate) fn start(&self, arguments: &str) -> (Running, String) {
        start(self.command(&format!("{arguments} --json")))
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Replaces a file, in the form in which an editor on Windows saves it.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let text = format!("\u{feff}{}\r\n", text.lines().collect::<Vec<_>>().join("\r\n"));
        fs::write(self.path("new"), text).unwrap();
        fs::rename(self.path("new"), self.path(name)).unwrap();
    }

    /// Creates an authority in `directory`, with certificates for a group.
    pub(crate) fn create_certificates(&self, directory: &str) {
        let members = ["member a 127.0.0.1", "member b 127.0.0.1", "member c 127.0.0.1"];
        for arguments in [&["init"][..], &members, &["client app", "admin ops"]].concat() {
            self.run(&format!("cert {arguments} --directory {directory}")).expect(0);
        }
    }

    /// Starts three members whose files end with `settings`, and waits until all vote.
    pub(crate) fn start_group(&self, settings: impl Fn(&str) -> String) -> Group {
        self.start_group_with("", settings)
    }

    /// The same with further options for `node run`, which start with a space.
    pub(crate) fn start_group_with(&self, options: &str, settings: impl Fn(&str) -> String) -> Group {
        let ports = [(); 3].map(|()| ReservedPort::new().unwrap());
        let addresses = ports.each_ref().map(|port| port.address().to_string());
        let members = ["a", "b", "c"].into_iter().zip(&addresses).map(|(name, listen)| {
            let peers = if name == "a" { &[] } else { &addresses[..1] };
            let own =
                format!("name = {name:?}\ndirectory = {name:?}\nlisten = {listen:?}\npeers = {peers:?}");
            self.write(&format!("{name}.toml"), &format!("{own}\n{}", settings(name)));
            if name == "a" {
                self.run("node init a.toml").expect(0);
            }
            self.start(&format!("node run {name}.toml{options}")).0
        });
        let members = members.collect();
        wait_for("three members vote", || {
            let status = self.run("node status a.toml --json").stdout;
            (status.matches("\"is_voter\":true").count() == 3).then_some(())
        });
        Group { members, addresses, _ports: ports }
    }
}

pub(crate) struct Group {
    pub(crate) members: Vec<Running>,
    pub(crate) addresses: [String; 3],
    _ports: [ReservedPort; 3],
}

/// Starts a server that has the option `--json`, and returns it with its address.
pub(crate) fn start(command: Command) -> (Running, String) {
    let server = Running::start(command);
    let printed: Value = serde_json::from_str(&server.next_line()).unwrap();
    (server, printed["address"].as_str().unwrap().to_owned())
}

/// Sends an HTTP request, and returns what arrives until the connection ends.
pub(crate) fn exchange(address: &str, request: &[u8]) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), Vec::new());
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    // A server can respond and close the connection before it has read everything.
    _ = stream.write_all(request);
    _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

pub(crate) fn tls(name: &str) -> String {
    format!("[tls]\ncertificate = '{name}.crt'\nkey = '{name}.key'\nca = 'ca.crt'")
}

pub(crate) fn token(secret: &str, access: &str) -> String {
    format!("[[token]]\nsecret = {secret:?}\naccess = {access:?}\n")
}

/// Calls `change`, and waits until each server has printed `words` once more.
#[track_caller]
pub(crate) fn expect_after(servers: &[Running], words: &str, change: impl FnOnce()) {
    let count = |server: &Running| server.stderr().matches(words).count();
    let before: Vec<_> = servers.iter().map(count).collect();
    change();
    for (server, before) in servers.iter().zip(before) {
        wait_for(words, || (count(server) > before).then_some(()));
    }
}
