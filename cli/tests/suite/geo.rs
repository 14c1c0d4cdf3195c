//! The command `geo`, and other commands on keys that every region writes.

mod lagging_regions;

use std::{fs, path::Path, process::Command};

use serde_json::json;
use tempfile::TempDir;

use crate::support::{Outcome, leasehold, run, workspace::workspace};

/// Two regions in directories, with the stack files `eu.toml` and `us.toml`.
struct Regions(TempDir);

impl Regions {
    fn new(settings: &str) -> Self {
        let regions = Self(tempfile::tempdir().unwrap());
        regions.configure(settings);
        regions.run("eu", "init").expect(0);
        regions
    }

    /// Returns regions in which us has written `coffee`, and eu `tea` without having seen that.
    fn with_conflict() -> Self {
        let regions = Self::new(r#"write-anywhere = "carts/**","#);
        regions.write_concurrently();
        regions
    }

    fn write_concurrently(&self) {
        for (region, away, value) in [("us", "eu", "coffee"), ("eu", "us", "tea")] {
            self.rename(away, "away");
            self.run(region, &format!("put carts/ada {value}")).expect(0);
            self.rename("away", away);
        }
        self.run("eu", "mirror verify").expect(4);
        self.run("eu", "mirror run").expect(0);
    }

    fn configure(&self, settings: &str) {
        for region in ["eu", "us"] {
            let text = format!(
                r#"store = {{ region = "{region}", {settings} regions = [
                    {{ name = "eu", url = "fs:eu?durable=false" }},
                    {{ name = "us", url = "fs:us?durable=false", keys = "us/**" }},
                ] }}"#
            );
            fs::write(self.0.path().join(format!("{region}.toml")), text).unwrap();
        }
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.0.path().join(from), self.0.path().join(to)).unwrap();
    }

    fn run(&self, region: &str, arguments: &str) -> Outcome {
        let arguments = format!("--config {region}.toml {arguments}");
        run(leasehold(arguments.split(' ')).current_dir(self.0.path()))
    }

    /// Reads a key after a pass. On a slow machine, a command can end before it has replicated.
    fn merged(&self, region: &str, key: &str) -> String {
        self.run(region, "mirror run").expect(0);
        self.run(region, &format!("get {key}")).expect(0).stdout
    }

    /// Returns the id of the value that `region` has written.
    fn id(&self, region: &str) -> String {
        let values = self.run("us", "geo conflicts --json").expect(0).json_lines();
        values.iter().find(|value| value["region"] == region).unwrap()["id"].as_str().unwrap().to_owned()
    }
}

#[test]
fn geo_conflicts_prints_a_value_through_the_layers() {
    let regions = Regions::new(r#"write-anywhere = "app/**","#);
    for region in ["eu", "us"] {
        let file = regions.0.path().join(format!("{region}.toml"));
        let layers = "\nlayer = [{ namespace = { name = 'app' } }, { verify = {} }]";
        fs::write(&file, fs::read_to_string(&file).unwrap() + layers).unwrap();
    }
    regions.write_concurrently();
    let print = format!("geo conflicts --key app/carts/ada --print {}", regions.id("us"));
    assert_eq!(regions.run("eu", &print).expect(0).stdout, "coffee");
}

#[test]
fn geo_conflicts_lists_prints_and_keeps_a_value() {
    let regions = Regions::with_conflict();
    let listed = regions.run("us", "geo conflicts").expect(0).stdout;
    let states: Vec<_> = listed.lines().map(|line| line.split_whitespace().nth(1).unwrap()).collect();
    assert_eq!(states, ["current", "loser"]);
    assert_eq!(regions.run("us", "geo conflicts --key carts/a").expect(0).stdout, "");

    let of_key = |action: &str| regions.run("us", &format!("geo conflicts --key carts/ada {action}"));
    let (tea, coffee) = (regions.id("eu"), regions.id("us"));
    assert_eq!(of_key(&format!("--print {tea}")).expect(0).stdout, "tea");
    of_key("--keep 0123").expect_error(1, "list its conflict again");
    of_key(&format!("--keep {tea} --dry-run")).expect(0);
    of_key(&format!("--keep {coffee}")).expect(0);
    of_key(&format!("--keep {tea}")).expect_error(1, "list its conflict again");
    assert_eq!(regions.merged("eu", "carts/ada"), "coffee");
    assert_eq!(regions.run("eu", "geo conflicts").expect(0).stdout, "");
}

#[test]
fn snapshot_warns_of_conflicts_and_restores_with_replace() {
    let regions = Regions::with_conflict();
    let current = regions.run("eu", "get carts/ada").expect(0).stdout;
    regions.run("eu", "init backups").expect(0);
    let created = regions.run("eu", "snapshot create backups").expect(0);
    assert!(created.stderr.contains("1 key has a conflict"), "{}", created.stderr);

    regions.run("eu", "geo conflicts --keep-current").expect(0);
    assert_eq!(regions.run("eu", "geo conflicts").expect(0).stdout, "");
    regions.run("eu", "del carts/ada").expect(0);
    let refused = regions.run("eu", "snapshot restore backups");
    assert!(refused.code != 0 && refused.stderr.contains("with --replace"), "{}", refused.stderr);
    regions.run("eu", "snapshot restore backups --replace").expect(0);
    assert_eq!(regions.merged("us", "carts/ada"), current);
}

#[test]
fn import_with_replace_writes_new_multi_primary_keys() {
    let regions = Regions::new(r#"write-anywhere = "carts/**","#);
    fs::create_dir(regions.0.path().join("files")).unwrap();
    for name in 0..1_000 {
        fs::write(regions.0.path().join(format!("files/{name}")), "tea").unwrap();
    }
    regions.run("us", "import files --prefix carts/ --replace").expect(0);
    assert_eq!(regions.run("us", "get carts/7").expect(0).stdout, "tea");
}

#[test]
fn geo_set_patterns_adds_and_removes_a_pattern() {
    let regions = Regions::new("");
    regions.run("us", "put carts/ada tea").expect(0);
    regions.run("us", "geo conflicts").expect_error(2, "no multi-primary keys");
    regions.configure(r#"write-anywhere = "carts/**", read-missing-from = ["asia"],"#);
    regions.run("us", "get carts/ada").expect_error(2, "\"asia\" is not one of the regions");
    regions.configure(r#"write-anywhere = ["carts/**"], read-missing-from = ["eu", "us"],"#);
    regions.run("us", "geo set-patterns --dry-run").expect(0);
    regions.run("us", "get carts/ada").expect_error(2, "write-anywhere");
    assert!(regions.run("us", "geo set-patterns").expect(0).stdout.starts_with("make 1 key writable"));
    assert_eq!(regions.run("us", "get carts/ada").expect(0).stdout, "tea");
    regions.run("us", "put carts/ada coffee").expect(0);
    assert!(regions.run("us", "put carts/bob tea --if-absent").stderr.contains("write-anywhere pattern"));
    assert!(regions.run("us", "lock carts/ada -- true").stderr.contains("linearizable"));

    regions.configure("");
    regions.run("eu", "get carts/ada").expect_error(2, "write-anywhere");
    let refused = regions.run("eu", "geo set-patterns").expect(2);
    assert!(refused.stderr.contains("--allow-removal"), "{}", refused.stderr);
    regions.run("eu", "geo set-patterns --allow-removal").expect(0);
    assert_eq!(regions.run("us", "get carts/ada").expect(0).stdout, "coffee");
    regions.run("us", "put carts/bob tea --if-absent").expect(0);
}

#[test]
fn sample_of_regions_continues() {
    let regions = Regions(tempfile::tempdir().unwrap());
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/samples/ef1817b/regions.tar.gz");
    let options = ["-x", "-z", "-p", "--xattrs", "--no-same-owner", "-f"];
    run(Command::new("tar").args(options).arg(archive).current_dir(regions.0.path())).expect(0);

    regions.run("eu", "get carts/unsent").expect(1);
    regions.run("eu", "mirror run").expect(0);
    for region in ["eu", "us"] {
        for (key, value) in [("ada", "coffee"), ("adopted", "cake"), ("unsent", "water")] {
            assert_eq!(regions.run(region, &format!("get carts/{key}")).expect(0).stdout, value);
        }
        regions.run(region, "get carts/deleted").expect(1);
    }
    assert!(regions.run("us", "stat carts/adopted").expect(0).stdout.contains("text/plain"));
    regions.run("us", &format!("geo conflicts --key carts/ada --keep {}", regions.id("eu"))).expect(0);
    assert_eq!(regions.merged("eu", "carts/ada"), "tea");
}

#[test]
fn tombstone_without_attributes_is_no_later_write() {
    let workspace = workspace(
        r#"mkdir live; stack live/app.toml "{ home = 'data', copies = ['replica'] }"
        export LEASEHOLD_STORE=live/app.toml; $LH init; $LH put a 1; $LH put b 1; $LH maintain; $LH del b; $LH maintain
        cp -r live saved; rm -r live; mv saved live"#,
    );
    workspace.run("$LH adopt live/app.toml --force; $LH maintain live/app.toml").expect(0);
}

#[test]
fn new_regions_hide_no_existing_key() {
    let workspace = workspace(
        r#"stack stack.toml "{ region = 'eu', regions = [{ name = 'us', url = 'us', keys = 'a' }, { name = 'eu', url = 'eu' }] }"
        $LH init eu; $LH --store eu put a 1; $LH --store eu put b 2"#,
    );
    workspace.run("$LH init").expect_error(2, "would hide keys");
    assert_eq!(workspace.run("$LH --store eu del a; $LH get b").stdout, "2");
}

#[test]
fn set_patterns_with_json_counts_the_keys() {
    let regions = Regions::new("");
    regions.run("eu", "put carts/ada tea").expect(0);
    regions.configure(r#"write-anywhere = "carts/**","#);
    let set = |flag: &str| regions.run("eu", &format!("geo set-patterns --json{flag}")).expect(0).json();
    assert_eq!(set(" --dry-run"), json!({"added": 1, "removed": 0, "dry_run": true, "sync": null}));
    assert_eq!(set("")["sync"]["complete"], true);
    regions.configure("");
    let removed = set(" --allow-removal");
    assert_eq!(json!([removed["added"], removed["removed"], removed["dry_run"]]), json!([0, 1, false]));
}
