//! Tests of the roles, tokens and certificates of servers and groups.

use std::process::Command;

use leasehold::{ErrorKind, Store, remote::Remote};
use rcgen::{CertificateParams, Issuer, KeyPair};
use tokio::runtime::Runtime;

use crate::support::{
    Running,
    admin::{Admin, OPTIONS},
    site::{RELOADED, Site, TOKEN, expect_after, start, tls, token},
    wait_for,
};

#[test]
fn certificate_decides_the_rights_in_a_group() {
    let site = Site::new();
    site.create_certificates(".");
    site.run("cert renew b").expect(0);
    let group = site.start_group(tls);
    let address = &group.addresses[0];
    for name in ["app", "ops"] {
        site.write(&format!("{name}.toml"), &format!("address = {address:?}\n{}", tls(name)));
        let url = format!("leasehold://{address}?ca=ca.crt&cert={name}.crt&key={name}.key");
        site.run(&format!("put k v --store {url}")).expect(0);
    }
    site.run("node status app.toml").expect_error(4, "clients cannot do this");
    site.run("node remove app.toml c").expect_error(4, "clients cannot do this");
    site.run("node run ops.toml").expect_error(2, "needs `name` and `directory`");
    let settings = format!("name = 'd'\ndirectory = 'd'\nlisten = '127.0.0.1:0'\npeers = [{address:?}]");
    site.write("d.toml", &format!("{settings}\n{}", tls("ops")));
    let refused = site.run("node run d.toml").expect(4).stderr;
    assert!(
        refused.contains("only members can join") && refused.contains("lacks the usage serverAuth"),
        "{refused}"
    );
    site.run("node remove ops.toml c").expect(0);
    assert_eq!(site.run("node status ops.toml --json").json()["members"].as_array().unwrap().len(), 2);
    assert!(!group.members[0].stderr().contains("is an administrator"));
}

#[test]
fn group_changes_its_authority_under_an_open_client() {
    let (site, runtime) = (Site::new(), Runtime::new().unwrap());
    site.create_certificates(".");
    site.create_certificates("next");
    let group = site.start_group(tls);
    let [ca, certificate, key] = ["ca.crt", "app.crt", "app.key"].map(|name| site.path(name));
    let url = format!("leasehold://{}?ca={ca}&cert={certificate}&key={key}", group.addresses.join(","));
    let store = runtime.block_on(async { leasehold::open(&url).await }).unwrap();
    let old = Remote::connect(&group.addresses[..1]).ca(site.read("ca.crt"));
    let old = old.client_certificate(site.read("app.crt"), site.read("app.key"));
    let old = old.retry_time(std::time::Duration::ZERO);
    let old = Store::new(runtime.block_on(old.into_future()).unwrap());
    let increment = |store: &Store| runtime.block_on(async { store.increment("n", 1).await });

    let both = site.read("ca.crt") + "\u{feff}" + &site.read("next/ca.crt");
    expect_after(&group.members, RELOADED, || site.write("ca.crt", &both));
    assert_eq!(increment(&store).unwrap(), 1);
    expect_after(&group.members, RELOADED, || {
        for file in
            ["a", "b", "c", "app"].iter().flat_map(|name| ["crt", "key"].map(|end| format!("{name}.{end}")))
        {
            site.write(&file, &site.read(&format!("next/{file}")));
        }
    });
    assert_eq!(increment(&old).unwrap(), 2);
    expect_after(&group.members, RELOADED, || site.write("ca.crt", &site.read("next/ca.crt")));
    assert_eq!(increment(&store).unwrap(), 3);
    let read = || runtime.block_on(async { old.head("n").await });
    wait_for("the old certificate is refused", || read().err());
    for (address, sum) in group.addresses.iter().zip(4..) {
        let url = format!("leasehold://{address}?ca={ca}&cert={certificate}&key={key}");
        assert_eq!(site.run(&format!("incr n --store {url}")).expect(0).stdout, format!("{sum}\n"));
    }
}

#[test]
fn group_limits_tokens_and_changes_that_of_the_members() {
    let site = Site::new();
    let others = [token("ops", "admin"), token("read", "read-only"), token("app", "read-write")].concat();
    let write_tokens = |members: &[&str]| {
        let members: String = members.iter().map(|secret| token(secret, "member")).collect();
        site.write("tokens.toml", &format!("{members}{others}namespace = 'app'"));
    };
    write_tokens(&["old"]);
    let group = site.start_group(|_| "tokens = 'tokens.toml'".to_owned());
    for members in [&["old", "new"][..], &["new", "old"], &["new"]] {
        expect_after(&group.members, RELOADED, || write_tokens(members));
        for address in &group.addresses {
            site.run_with_token("app", &format!("put k v --store leasehold://{address}/app")).expect(0);
        }
    }
    let store = format!("--store leasehold://{}", group.addresses[1]);
    site.run_with_token("\u{feff}read\r", &format!("get app/k {store}")).expect(0);
    site.run_with_token("read", &format!("put app/k v {store}")).expect_error(4, "only reads");
    site.run_with_token("app", &format!("get k {store}")).expect_error(4, "only keys below");
    site.run_with_token("old", &format!("get k {store}")).expect_error(4, "does not accept");
    site.write("ops.toml", &format!("address = {:?}", group.addresses[1]));
    site.run_with_token("app", "node status ops.toml").expect_error(4, "clients cannot do this");
    site.run_with_token("ops", "node status ops.toml").expect(0);
    assert!(!group.members[0].stderr().contains("is an administrator"));
}

#[test]
fn member_without_credentials_does_not_start() {
    let site = Site::new();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect_error(2, "LEASEHOLD_ACCESS_TOKEN");
    site.run_with_token("hush", "node init a.toml").expect(0);
    site.run("node run a.toml").expect_error(2, "LEASEHOLD_ACCESS_TOKEN");
}

#[test]
fn certificate_without_a_role_is_a_client_of_a_new_group() {
    let site = Site::new();
    site.create_certificates(".");
    let (key, authority) = (KeyPair::generate().unwrap(), KeyPair::from_pem(&site.read("ca.key")).unwrap());
    let authority = Issuer::from_ca_cert_pem(&site.read("ca.crt"), authority).unwrap();
    let plain =
        CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    site.write("plain.crt", &plain.pem());
    site.write("plain.key", &key.serialize_pem());
    let group = site.start_group(tls);
    for address in &group.addresses {
        site.write("plain.toml", &format!("address = {address:?}\n{}", tls("plain")));
        site.run("node remove plain.toml c").expect_error(4, "clients cannot do this");
        site.run(&format!("put k v --store leasehold://{address}?ca=ca.crt&cert=plain.crt&key=plain.key"))
            .expect(0);
    }

    site.write("d.toml", &format!("name = 'd'\ndirectory = 'd'\nlisten = '127.0.0.1:0'\n{}", tls("plain")));
    site.run("node init d.toml").expect_error(2, "has no role");
    let administers = |mut command: Command, token: &str| {
        command.arg("--json");
        let (_member, address) = start(command);
        site.write("plain.toml", &format!("address = {address:?}\n{}", tls("plain")));
        site.run_with_token(token, "node status plain.toml").expect(0);
    };
    // An access token gives the role.
    site.run_with_token("hush", "node init d.toml").expect(0);
    let mut with_token = site.command("node run d.toml");
    with_token.env(TOKEN, "hush");
    administers(with_token, "hush");
    site.run("node run d.toml").expect_error(2, "has no role");
    // The directories of 0.1.4 lack this file, and their members can have such certificates.
    std::fs::remove_file(site.path("d/state/access")).unwrap();
    administers(site.command("node run d.toml"), "");
}

#[test]
fn member_without_roles_warns_and_survives_hup() {
    let site = Site::with_token();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect(0);
    let members = [site.start("node run a.toml").0];
    expect_after(&members, RELOADED, || members[0].signal("HUP"));
    assert_eq!(members[0].stderr().matches("every client is an administrator").count(), 1);
}

#[test]
fn periodic_job_runs_although_its_group_restarts_often() {
    let site = Site::with_token();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect(0);
    // Each attempt has a new process of the member, in which all ages start at zero.
    let attempt = || {
        let (_member, address) = site.start("node run a.toml");
        let job = format!("lock --store leasehold://{address} --once-per 8s daily -- echo ran");
        (site.run(&job).expect(0).stdout == "ran\n").then_some(())
    };
    assert!(attempt().is_some());
    wait_for("the job runs again", attempt);
}

#[test]
fn group_replaces_a_dead_holder_without_waiting() {
    let site = Site::with_token();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect(0);
    let (_member, address) = site.start("node run a.toml");
    let lock = format!("lock --store leasehold://{address}");
    for printed in ["ran\n", ""] {
        assert_eq!(site.run(&format!("{lock} --once-per 1h daily -- echo ran")).expect(0).stdout, printed);
    }
    let mut holder = site.command(&format!("{lock} --ttl 3s job -- sh -c"));
    holder.arg("echo held; exec sleep 600");
    let holder = Running::start(holder);
    holder.next_line();
    crate::support::send_signal(holder.supervisor(), "KILL");
    wait_for("the lock is replaced", || {
        (site.run(&format!("{lock} -n job -- true")).code == 0).then_some(())
    });
}

#[test]
fn server_keeps_tokens_until_a_valid_file_removes_them() {
    let (site, runtime) = (Site::new(), Runtime::new().unwrap());
    site.run("init fs:data").expect(0);
    site.write("tokens.toml", &token("old", "read-write"));
    let (server, address) =
        site.start("serve store --store fs:data --listen 127.0.0.1:0 --tokens tokens.toml");
    let servers = [server];
    let old = Store::new(runtime.block_on(Remote::connect([&address]).token("old").into_future()).unwrap());
    let read = || runtime.block_on(async { old.head("k").await });
    let contradiction = token("new", "read-only") + &token("new", "read-write");
    for (text, words) in
        [("[[token", "is invalid"), ("token = []", "on or off"), (&contradiction, "tokens 1 and 2")]
    {
        expect_after(&servers, words, || {
            site.write("tokens.toml", text);
            servers[0].signal("HUP");
        });
        read().unwrap();
    }
    expect_after(&servers, RELOADED, || site.write("tokens.toml", &token("new", "read-write")));
    site.run_with_token("new", &format!("put k v --store leasehold://{address}")).expect(0);
    let error = wait_for("the open connection is refused", || read().err());
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
}

#[test]
fn server_warns_of_expiry_and_keeps_its_key_pair() {
    let site = Site::new();
    for arguments in
        ["init fs:data", "cert init", "cert member a 127.0.0.1 --valid-for 20m", "cert client app"]
    {
        site.run(arguments).expect(0);
    }
    let (server, address) = site.start(
        "serve store --store fs:data --listen 127.0.0.1:0 --cert a.crt --key a.key --client-ca ca.crt",
    );
    let servers = [server];
    wait_for("the server warns", || servers[0].stderr().contains("a.crt expires at").then_some(()));
    expect_after(&servers, "belongs to another certificate", || site.write("a.key", &site.read("app.key")));
    site.run(&format!("put k v --store leasehold://{address}?ca=ca.crt&cert=app.crt&key=app.key")).expect(0);
}

#[test]
fn servers_keep_their_certificate_if_the_new_one_is_wrong() {
    let site = Site::new();
    site.create_certificates(".");
    site.create_certificates("next");
    site.run("cert member far far.example").expect(0);
    let install = |name: &str| {
        for end in ["crt", "key"] {
            site.write(&format!("own.{end}"), &site.read(&format!("{name}.{end}")));
        }
    };
    install("a");
    site.write("a.toml", &format!("name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'\n{}", tls("own")));
    site.run("node init a.toml").expect(0);
    let serve = "--store mem: --listen 127.0.0.1:0 --cert own.crt --key own.key --client-ca ca.crt";
    let commands =
        ["node run a.toml".to_owned(), format!("serve store {serve}"), format!("serve s3 {serve}")];
    let (servers, addresses): (Vec<_>, Vec<_>) = commands.iter().map(|command| site.start(command)).unzip();
    for (name, words) in [("next/a", "is not trusted by"), ("far", "host"), ("app", "lacks the usage")] {
        expect_after(&servers, words, || install(name));
    }
    assert!(servers.iter().all(|server| !server.stderr().contains(RELOADED)));
    for address in &addresses[..2] {
        site.run(&format!("put k v --store leasehold://{address}?ca=ca.crt&cert=app.crt&key=app.key"))
            .expect(0);
    }
}

#[test]
fn servers_with_an_unusable_certificate_are_not_ready() {
    let site = Site::new();
    for arguments in ["cert init", "cert member a 127.0.0.1 --valid-for 1s", "cert member far far.example"] {
        site.run(arguments).expect(0);
    }
    site.write("far.toml", &format!("name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'\n{}", tls("far")));
    site.run("node init far.toml").expect(0);
    let serve = "--store mem: --listen 127.0.0.1:0 --cert a.crt --key a.key --client-ca ca.crt";
    let servers = [
        ("node run far.toml".to_owned(), "is not valid for 127.0.0.1"),
        (format!("serve store {serve}"), "expired at"),
        (format!("serve s3 {serve}"), "expired at"),
    ];
    let servers = servers.map(|(command, words)| (site.start(&format!("{command}{OPTIONS}")).0, words));
    for (server, words) in &servers {
        Admin::of(server).wait_for_status("/readyz", 503);
        wait_for(words, || server.stderr().find(words));
    }
    for arguments in ["cert renew a", "cert renew far 127.0.0.1"] {
        site.run(arguments).expect(0);
    }
    servers.iter().for_each(|(server, _)| Admin::of(server).wait_for_status("/readyz", 200));
}

#[test]
fn server_whose_client_cas_have_all_expired_is_not_ready() {
    let site = Site::new();
    for arguments in ["cert init --directory old --valid-for 1s", "cert init", "cert member a 127.0.0.1"] {
        site.run(arguments).expect(0);
    }
    let serve =
        "serve store --store mem: --listen 127.0.0.1:0 --cert a.crt --key a.key --client-ca old/ca.crt";
    let (server, _) = site.start(&format!("{serve}{OPTIONS}"));
    wait_for("the cause is logged", || server.stderr().find("every CA in old/ca.crt has expired"));
    Admin::of(&server).wait_for_status("/readyz", 503);
    site.write("old/ca.crt", &(site.read("old/ca.crt") + &site.read("ca.crt")));
    Admin::of(&server).wait_for_status("/readyz", 200);
}

#[test]
fn voter_whose_token_is_refused_fails_the_check() {
    let site = Site::new();
    let [old, new] = ["old", "new"].map(|secret| token(secret, "member"));
    // A member sends the first access token of its file.
    site.write("a.tokens", &format!("{new}{old}"));
    site.write("b.tokens", &format!("{new}{old}"));
    site.write("c.tokens", &format!("{old}{new}"));
    let group = site.start_group(|name| format!("tokens = '{name}.tokens'"));
    let check = || site.run("node status a.toml --check");
    wait_for("the check passes", || (check().code == 0).then_some(()));
    // `c` accepts the calls of the others, but they refuse the access token that it sends.
    expect_after(&group.members[..2], RELOADED, || {
        site.write("a.tokens", &new);
        site.write("b.tokens", &new);
    });
    wait_for("the check names the member", || {
        let outcome = check();
        (outcome.code == 1 && outcome.stderr.contains("“c” does not reach the leader")).then_some(())
    });
}

#[test]
fn followers_that_refuse_each_other_fail_the_check() {
    let site = Site::new();
    let [a, b, c] = ["of-a", "of-b", "of-c"].map(|secret| token(secret, "member"));
    site.write("a.tokens", &format!("{a}{b}{c}"));
    site.write("b.tokens", &format!("{b}{a}{c}"));
    site.write("c.tokens", &format!("{c}{a}{b}"));
    let group = site.start_group(|name| format!("tokens = '{name}.tokens'"));
    let check_exits_with = |code| (site.run("node status a.toml --check").code == code).then_some(());
    wait_for("the check passes", || check_exits_with(0));
    // Both still exchange messages with `a`, which leads.
    expect_after(&group.members[1..], RELOADED, || {
        site.write("b.tokens", &format!("{b}{a}"));
        site.write("c.tokens", &format!("{c}{a}"));
    });
    wait_for("the check fails", || check_exits_with(1));
}
