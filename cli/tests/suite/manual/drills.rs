//! The drills of `docs/consensus.md`, with real processes and while clients write.
//!
//! The calls of all clients in all drills are one history, which must be linearizable.

use std::{fs, time::Duration};

use leasehold::{Bytes, Store, remote::Remote};
use leasehold_conformance::{
    Effort,
    history::{CheckResult, Client, Recorder, check},
};
use leasehold_fault_proxy::ReservedPort;
use tokio::{runtime::Runtime, task::JoinSet};
use walkdir::WalkDir;

use crate::support::{
    Running,
    site::{RELOADED, Site, expect_after, tls, token},
    wait_for,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The documented limit of a directory whose values have 1 MiB, in MiB.
const DISK_LIMIT_MIB: usize = 5 + 100;

#[test]
#[ignore = "slow"]
fn group_survives_all_drills() {
    let mut group = Group::start();
    group.with_clients(Group::move_all_members);
    group.check_history();
    group.replace_authority();
    group.replace_tokens();
    group.check_history();
    group.with_clients(Group::lose_two_members);
    group.recover();
    group.check_history();
    group.with_clients(|group| group.overwrite_one_value());
    group.check_history();
}

/// Three members with certificates and tokens, and the history of their clients.
struct Group {
    members: Vec<Running>,
    /// The first three are used until the members move.
    ports: [ReservedPort; 6],
    client_token: &'static str,
    recorder: Recorder,
    clients: u64,
    runtime: Runtime,
    site: Site,
}

/// The drills.
impl Group {
    fn move_all_members(&mut self) {
        for member in self.members.drain(..) {
            member.signal("TERM");
            member.wait().expect(0);
        }
        self.write_settings(3);
        self.start_members();
        self.write();
    }

    fn replace_authority(&mut self) {
        self.site.create_certificates("next");
        let replace = |site: &Site, file: &str| site.write(file, &site.read(&format!("next/{file}")));
        self.change_files(|site| site.write("ca.crt", &(site.read("ca.crt") + &site.read("next/ca.crt"))));
        self.change_files(|site| {
            for name in ["a", "b", "c", "app"] {
                replace(site, &format!("{name}.crt"));
                replace(site, &format!("{name}.key"));
            }
        });
        self.change_files(|site| replace(site, "ca.crt"));
    }

    fn replace_tokens(&mut self) {
        self.change_files(|site| write_tokens(site, &["old", "new"]));
        self.client_token = "new-client";
        self.change_files(|site| write_tokens(site, &["new", "old"]));
        self.change_files(|site| write_tokens(site, &["new"]));
    }

    /// After a write without `c`, the member `a` has all acknowledged ones. So none may be lost.
    fn lose_two_members(&mut self) {
        self.members.pop();
        self.write();
        self.members.pop();
    }

    fn recover(&mut self) {
        let site = &self.site;
        site.run("node recover a.toml --accept-loss").expect_error(4, "the member is running");
        self.members.clear();
        let preview = site.run("node recover a.toml").expect(2);
        assert!(preview.stdout.contains("may be lost") && preview.stdout.contains("b, c"), "{preview:?}");
        assert!(preview.stdout.contains("`leasehold incr` and the positions in logs are not"), "{preview:?}");
        let planned = site.run("node recover a.toml --skip-ids 7 --json").expect(2).json();
        assert!(planned["name"] == "a" && planned["skipped_ids"] == 7, "{planned}");
        let recovered = site.run("node recover a.toml --accept-loss --json").expect(0).json();
        assert_eq!(recovered["other_members"], serde_json::json!(["b", "c"]));
        let state = format!("up to log entry {} of term {}.", recovered["entry"], recovered["term"]);
        assert!(preview.stdout.contains(&state), "{recovered}: {preview:?}");
        site.run("node recover a.toml --accept-loss").expect_error(2, "needs no recovery");
        self.members.push(site.start("node run a.toml").0);
        for name in ["b", "c"] {
            let command = format!("node run {name}.toml");
            let refused = site.run(&command).expect(4);
            assert!(refused.stderr.contains("was replaced"), "{refused:?}");
            fs::rename(site.path(name), site.path(&format!("{name}.old"))).unwrap();
            self.members.push(site.start(&command).0);
        }
        self.wait_for_voters();
    }

    fn overwrite_one_value(&self) {
        let (store, value) = (self.open(), Bytes::from(vec![7; 1 << 20]));
        let total_mib = Effort::from_environment().rounds(10 * DISK_LIMIT_MIB).max(DISK_LIMIT_MIB + 10);
        for _ in 0..total_mib {
            let put = || self.runtime.block_on(store.put("large", value.clone()).into_future());
            wait_for("the value is written", || put().ok());
            for name in NAMES {
                let files = WalkDir::new(self.site.path(name)).into_iter();
                // The member can delete a file at any time.
                let bytes: u64 = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
                assert!(bytes <= (DISK_LIMIT_MIB as u64) << 20, "{name} uses {bytes} bytes");
            }
        }
    }
}

impl Group {
    fn start() -> Self {
        let mut group = Self {
            members: Vec::new(),
            ports: [(); 6].map(|()| ReservedPort::new().unwrap()),
            client_token: "old-client",
            recorder: Recorder::new(),
            clients: 0,
            runtime: Runtime::new().unwrap(),
            site: Site::new(),
        };
        group.site.create_certificates(".");
        write_tokens(&group.site, &["old"]);
        group.write_settings(0);
        group.site.run("node init a.toml").expect(0);
        group.start_members();
        group
    }

    fn addresses(&self) -> Vec<String> {
        self.ports.iter().map(|port| port.address().to_string()).collect()
    }

    fn write_settings(&self, first_port: usize) {
        let addresses = &self.addresses()[first_port..first_port + 3];
        for (name, listen) in NAMES.iter().zip(addresses) {
            let peers: Vec<_> = addresses.iter().filter(|peer| *peer != listen).collect();
            let own =
                format!("name = {name:?}\ndirectory = {name:?}\nlisten = {listen:?}\npeers = {peers:?}");
            self.site
                .write(&format!("{name}.toml"), &format!("{own}\ntokens = 'tokens.toml'\n{}", tls(name)));
        }
    }

    fn start_members(&mut self) {
        self.members = NAMES.map(|name| self.site.start(&format!("node run {name}.toml")).0).into();
        self.wait_for_voters();
    }

    fn wait_for_voters(&self) {
        wait_for("three members vote", || {
            let status = self.site.run("node status a.toml --json").stdout;
            (status.matches("\"is_voter\":true").count() == 3).then_some(())
        });
    }

    /// Changes credentials while clients write, and waits until all members use them.
    fn change_files(&mut self, change: impl FnOnce(&Site)) {
        self.with_clients(|group| {
            expect_after(&group.members, RELOADED, || change(&group.site));
            group.write();
        });
    }

    /// Connects with the current credentials of a client.
    fn open(&self) -> Store {
        let read = |name| self.site.read(name);
        wait_for("a client connects", || {
            let remote = Remote::connect(self.addresses()).token(self.client_token).ca(read("ca.crt"));
            let remote = remote.client_certificate(read("app.crt"), read("app.key"));
            self.runtime.block_on(remote.into_future()).ok().map(Store::new)
        })
    }

    /// Waits until the group has acknowledged a write.
    fn write(&self) {
        let store = self.open();
        wait_for("a write succeeds", || self.runtime.block_on(store.put("key", "value").into_future()).ok());
    }

    fn new_client(&mut self) -> Client {
        self.clients += 1;
        Client::new(self.clients, self.open(), self.recorder.clone(), self.clients)
    }

    /// Performs a drill while two clients send calls. No error but an outage may reach them.
    fn with_clients(&mut self, drill: impl FnOnce(&mut Self)) {
        let mut clients = JoinSet::new();
        for mut client in [self.new_client(), self.new_client()] {
            let calls = async move {
                for _ in 0..1_000 {
                    client.call().await.unwrap();
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            clients.spawn_on(calls, self.runtime.handle());
        }
        drill(self);
        clients.abort_all();
        while let Some(result) = self.runtime.block_on(clients.join_next()) {
            assert!(!result.is_err_and(|error| error.is_panic()), "a client has failed");
        }
    }

    /// Adds calls that see the effects of the last drill, and checks the whole history.
    fn check_history(&mut self) {
        let mut client = self.new_client();
        for _ in 0..20 {
            self.runtime.block_on(client.call()).unwrap();
        }
        let result = check(&self.recorder.records());
        assert!(result == CheckResult::Linearizable, "{result}");
    }
}

/// Writes a token for members and one for clients for each of `ages`. Members send the first.
fn write_tokens(site: &Site, ages: &[&str]) {
    let tokens =
        |age| token(&format!("{age}-member"), "member") + &token(&format!("{age}-client"), "read-write");
    site.write("tokens.toml", &ages.iter().map(tokens).collect::<String>());
}
