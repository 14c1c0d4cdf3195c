//! Causes each outage in the table of `docs/monitoring.md`, and checks the signals of its row.
//!
//! A cell is `red`, the name of an alert, or `no` with the number of a reason below the table.

mod alerts;

use std::{fs, process::Command, time::Duration};

use leasehold::{
    Clock, SystemClock,
    log::{Log, Message},
};
use leasehold_fault_proxy::ReservedPort;

use self::alerts::Alerts;
use crate::support::{
    Running,
    admin::{Admin, DOCUMENT, OPTIONS},
    site::{Group, RELOADED, Site, exchange, expect_after, tls},
    ui::{HEALTHY, Ui},
    wait_for,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

const STORE: &str = "--store fs:data?durable=false";

const RED_PAGE: &str = "id=\"summary\" class=\"problem\"";

#[test]
#[ignore = "slow"]
fn each_outage_is_red_or_has_a_reason() {
    let mut world = World::start();
    world.lose_members();
    world.fill_the_group();
    world.damage_certificates();
    world.stop_processes_of_applications();
    world.stall_a_disk();
    world.mix_two_groups();
    let untested: Vec<_> = world.rows.iter().map(|[outage, ..]| outage).collect();
    assert!(untested.is_empty(), "no test causes {untested:?}");
}

/// A group with TLS, and a status page that shows it and a directory. Signals are those of `a`.
struct World {
    ui: Ui,
    group: Group,
    /// The address of a peer of `a` that is no member.
    other_peer: ReservedPort,
    /// The rows that were not tested yet.
    rows: Vec<[String; 5]>,
    alerts: Option<Alerts>,
    site: Site,
}

/// The outages. Each is repaired before the next one.
impl World {
    fn lose_members(&mut self) {
        self.expect("a voter is down", "“c” does not respond", |world| world.group.members.truncate(2));
        self.start_members();
        self.expect("the majority is lost", "has no leader", |world| world.group.members.truncate(1));
        self.start_members();
        self.expect("only two members vote", "has 2 voters", |world| {
            world.site.run("node remove a.toml c").expect(0);
            world.group.members.truncate(2);
        });
        fs::remove_dir_all(self.site.path("c")).unwrap();
        self.start_members();
    }

    fn fill_the_group(&mut self) {
        let store =
            format!("--store leasehold://{}?ca=ca.crt&cert=app.crt&key=app.key", self.group.addresses[0]);
        self.expect("the cluster is full", "% of its 64.0 KiB", |world| {
            world.site.write("value", &"x".repeat(60_000));
            world.site.run(&format!("put first @value {store}")).expect(0);
            world.site.run(&format!("put second @value {store}")).expect_error(4, "max_state");
        });
        self.site.run(&format!("del first {store}")).expect(0);
    }

    fn damage_certificates(&mut self) {
        self.expect("clients are refused", "", |world| {
            exchange(&world.group.addresses[0], b"GET / HTTP/1.1\r\n\r\n");
        });
        self.expect("a new certificate is wrong", "", |world| {
            expect_after(&world.group.members[..1], "keeping the old", || {
                world.site.run("cert renew a other.example").expect(0);
            });
        });
        self.renew("1y");
        self.expect("a certificate has expired", "expired", |world| {
            // On a busy machine, a certificate can expire before the member has read it.
            assert!((1..7).any(|power| world.renew(&format!("{}s", 1 << power))));
            // The members keep their connections, so only a new one shows the expiry to `b`.
            wait_for("b reports a", || world.site.run("node status b.toml --check").stderr.find("“a”"));
        });
        self.renew("1y");
    }

    fn stop_processes_of_applications(&mut self) {
        let node = Running::start(self.site.command(&format!("cluster join --node one --ttl 3s {STORE}")));
        node.next_line();
        self.ui.wait_for(&[">alive<"]);
        self.expect("a node is dead", "“one” is dead", |world| {
            // The page has not seen the last heartbeat of the node.
            let heartbeat =
                || world.site.run(&format!("stat _cluster/members/heartbeats/one --json {STORE}"));
            let seen = heartbeat().json()["version"].clone();
            wait_for("there is another heartbeat", || (heartbeat().json()["version"] != seen).then_some(()));
            drop(node);
            wait_for("the ttl has passed", || {
                world.site.run(&format!("cluster members --json {STORE}")).stdout.find("\"dead\"")
            });
        });
        self.site.run(&format!("cluster remove one {STORE}")).expect(0);

        let consume = format!("log consume jobs --group mailer --count 1 {STORE} -- true");
        self.append_old_message();
        self.site.run(&consume).expect(0);
        self.expect("a consumer group has no worker", "has no worker", |world| world.append_old_message());
        self.site.run(&consume).expect(0);
    }

    fn stall_a_disk(&mut self) {
        let (outage, mut tracer) = ("a disk has stalled", None);
        let trace = |world: &Self, delay_micros: u32| {
            let script = "exec strace -f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter=$1 -p $0 2>&1";
            let mut strace = Command::new("sh");
            strace.args(["-c", script, &world.group.members[0].id().to_string(), &delay_micros.to_string()]);
            Some(Running::start(strace)).filter(|strace| strace.next_line().contains("attached"))
        };
        if trace(self, 1).is_none() {
            self.rows.retain(|[name, ..]| name != outage);
            return leasehold_testkit::skip("strace", "install it, and allow it to attach to processes");
        }
        self.expect(outage, "", |world| {
            let url = format!("leasehold://{}?ca=ca.crt&cert=app.crt&key=app.key", world.group.addresses[1]);
            let strace = trace(world, 600_000_000).unwrap();
            tracer = Some((strace, Running::start(world.site.command(&format!("put k v --store {url}")))));
        });
        drop(tracer);
    }

    fn mix_two_groups(&mut self) {
        let mut other = None;
        self.expect("a peer is in another cluster", "belongs to another cluster", |world| {
            // The other group has a member with the same name.
            let own = format!("name = 'a'\ndirectory = 'other'\nlisten = '{}'", world.other_peer.address());
            world.site.write("other.toml", &format!("{own}\n{}", tls("a")));
            world.site.run("node init other.toml").expect(0);
            other = Some(world.site.start("node run other.toml"));
        });
        drop(other);
        self.expect("a member was initialised again", "belongs to another cluster", |world| {
            world.group.members.clear();
            fs::remove_dir_all(world.site.path("a")).unwrap();
            world.site.run("node init a.toml").expect(0);
            world.start_members();
        });
    }
}

impl World {
    fn start() -> Self {
        let (site, other_peer) = (Site::new(), ReservedPort::new().unwrap());
        site.create_certificates(".");
        let group = site.start_group_with(OPTIONS, |name| format!("max_state = '64KiB'\n{}", tls(name)));
        let peers = [&group.addresses[1..], &[other_peer.address().to_string()]].concat();
        site.write("a.toml", &site.read("a.toml").replace("peers = []", &format!("peers = {peers:?}")));
        site.run(&format!("init {STORE}")).expect(0);
        let ui = Ui::start(site.command(&format!("ui --node a.toml --admin-listen 127.0.0.1:0 {STORE}")));
        let document = fs::read_to_string(DOCUMENT).unwrap();
        Self { ui, group, other_peer, rows: rows(&document), alerts: Alerts::of(&document), site }
    }

    /// Causes `outage` while the page is closed. `words` is a part of the finding about it.
    #[track_caller]
    fn expect(&mut self, outage: &str, words: &str, cause: impl FnOnce(&mut Self)) {
        println!("outage: {outage}");
        let row = self.rows.iter().position(|[name, ..]| name == outage).expect("the table has the outage");
        let [_, ready, alert, check, page] = self.rows.remove(row);
        let alert = alert.starts_with("Leasehold").then_some(alert);
        let check_group = |world: &Self| world.site.run("node status a.toml --check");
        let fires = |world: &Self, before: &[String; 2]| {
            Some(world.alerts.as_ref()?.fires(alert.as_ref()?, before, &world.scrape()))
        };

        wait_for("the check passes", || (check_group(self).code == 0).then_some(()));
        Admin::of(&self.group.members[0]).wait_for_status("/readyz", 200);
        let metrics = wait_for("the alert is silent", || {
            Some(self.scrape()).filter(|metrics| fires(self, metrics) != Some(true))
        });
        let healthy = body(&self.ui.wait_for(&[HEALTHY]));

        cause(self);

        if ready == "red" {
            Admin::of(&self.group.members[0]).wait_for_status("/readyz", 503);
        }
        wait_for("the alert fires", || (fires(self, &metrics) != Some(false)).then_some(()));
        if check == "red" {
            wait_for("the check names the outage", || {
                let outcome = check_group(self);
                (outcome.code != 0 && outcome.stderr.contains(words)).then_some(())
            });
        }
        if page == "red" {
            let first = wait_for("the page is updated", || {
                Some(body(&self.ui.wait_for(&[]))).filter(|page| *page != healthy)
            });
            assert!(first.contains(RED_PAGE), "{outage}: {first}");
            self.ui.wait_for(&[RED_PAGE, words]);
        }
    }

    /// Returns the metrics of `a` and of the page.
    fn scrape(&self) -> [String; 2] {
        [&self.group.members[0], &self.ui.process].map(|process| Admin::of(process).wait_for_metrics(&[]))
    }

    /// Starts the members that are not running.
    fn start_members(&mut self) {
        for name in &NAMES[self.group.members.len()..] {
            self.group.members.push(self.site.start(&format!("node run {name}.toml{OPTIONS}")).0);
        }
    }

    /// Renews the certificate of `a`. Returns `false` if the member has refused it.
    fn renew(&self, validity: &str) -> bool {
        let member = &self.group.members[0];
        let count = |words: &str| member.stderr().matches(words).count();
        let (accepted, refused) = (count(RELOADED), count("keeping the old"));
        self.site.run(&format!("cert renew a 127.0.0.1 --valid-for {validity}")).expect(0);
        member.signal("HUP");
        wait_for("the member has read the certificate", || {
            (count(RELOADED) > accepted || count("keeping the old") > refused).then_some(())
        });
        count(RELOADED) > accepted
    }

    /// Appends a message that has waited for an hour.
    fn append_old_message(&self) {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let clock = leasehold_testkit::with_wall_time(|| SystemClock.wall() - Duration::from_secs(3_600));
            let store =
                leasehold::open(&format!("fs:{}?durable=false", self.site.path("data"))).await.unwrap();
            let writer = Log::create(&store.with_environment(clock), "jobs").await.unwrap().writer();
            writer.append(Message::new("job")).await.unwrap();
            writer.close().await;
        });
    }
}

/// Returns the rows of the table. Checks that each cell is red or has a reason.
fn rows(document: &str) -> Vec<[String; 5]> {
    let section = document.split_once("\n## Outages\n").unwrap().1.split("\n## ").next().unwrap();
    let has_reason = |cell: &str| {
        let number = cell.strip_prefix("no (").and_then(|rest| rest.strip_suffix(')'));
        number.is_some_and(|number| section.contains(&format!("\n{number}. ")))
    };
    let parse = |line: &str| {
        let row = [1, 2, 3, 4, 5].map(|index| line.split('|').nth(index).unwrap().trim().replace('`', ""));
        let [_, ready, alert, check, page] = &row;
        assert!([ready, check, page].iter().all(|cell| *cell == "red" || has_reason(cell)), "{line}");
        assert!(alert.starts_with("Leasehold") || has_reason(alert), "{line}");
        assert!(!row[1..].iter().all(|cell| has_reason(cell)), "no signal shows this outage: {line}");
        row
    };
    section.lines().filter(|line| line.starts_with('|')).skip(2).map(parse).collect()
}

/// Returns a response without its headers, which have the time of the request.
fn body(response: &str) -> String {
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}
