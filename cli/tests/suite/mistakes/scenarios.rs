//! The commands that delete or overwrite, each with its stores and its documented recovery.

use crate::mistakes::{mistake::Mistake, search::Search, world::World};

pub(super) struct Scenario {
    pub(super) name: &'static str,
    /// The stores that have a history.
    pub(super) members: &'static [&'static str],
    /// The empty stores that the command starts to use.
    pub(super) added: &'static [&'static str],
    pub(super) prepare: fn(&mut World),
    pub(super) commands: &'static [&'static str],
    /// Reads what must be complete if the commands exit with 0.
    pub(super) read_result: fn(&mut Search),
    pub(super) recover: fn(&mut Search),
}

impl Scenario {
    pub(super) fn stores(&self) -> Vec<&'static str> {
        [self.members, self.added].concat()
    }
}

/// The starts of the names of cells in which exit code 0 cannot promise a complete result, and the
/// reasons. Their values must still be recovered.
pub(super) const UNDETECTABLE: &[(&str, &str)] = &[
    ("mirror run, home, RecentCopy", CLONE),
    ("mirror heal, home, RecentCopy", CLONE),
    ("tier recover, cold, OfAnotherApplication", OTHER_STORE),
    ("tier recover in place, hot, Mistyped", DECLARED_LOST),
    ("tier recover in place, hot, Unmounted", DECLARED_LOST),
    ("mirror restore of a region, eu, OfAnotherApplication", OTHER_STORE),
    ("migrate unused, old, OfAnotherApplication", OTHER_STORE),
    ("log trim, retention and delete, home, OfAnotherApplication", OTHER_STORE),
    ("snapshot repair, repository, OfAnotherApplication", OTHER_STORE),
    ("snapshot restore to a new store, repository, OfAnotherApplication", OTHER_STORE),
    ("snapshot restore --replace, source, WrongKey", REPLACES_UNREADABLE),
    ("snapshot create and prune, source, OfAnotherApplication", AS_IT_IS),
    ("snapshot create and prune, source, Empty", AS_IT_IS),
    ("snapshot create and prune, source, Mistyped", AS_IT_IS),
    ("snapshot create and prune, source, OldCopy", AS_IT_IS),
    ("snapshot create and prune, source, RecentCopy", AS_IT_IS),
    ("snapshot create and prune, source, Swapped", AS_IT_IS),
    ("snapshot create and prune, repository, Swapped", AS_IT_IS),
];

const CLONE: &str = "a clone may have replaced its original, so the later values go to the trash";

const OTHER_STORE: &str = "the only store with values is a healthy one of another application";

const DECLARED_LOST: &str = "the operator has declared the hot store lost, and it has values of its own";

const REPLACES_UNREADABLE: &str = "a wrong key looks like damage, which the operator has asked to overwrite";

const AS_IT_IS: &str = "a snapshot saves the store that it is given, under another identity";

/// The cells that do not run, because the command is asked to overwrite the only latest values.
pub(super) const OVERWRITTEN_ON_REQUEST: &[&str] = &[
    "snapshot restore --replace, repository, OldCopy",
    "snapshot restore --replace, repository, RecentCopy",
];

pub(super) const SCENARIOS: &[Scenario] = &[
    TIER,
    Scenario {
        name: "tier run without grace",
        prepare: |world| tiered(world, ", grace = '0s'"),
        commands: &["tier run stack.toml", "tier run stack.toml --sweep-unowned"],
        ..TIER
    },
    Scenario { name: "tier repair", commands: &["tier repair stack.toml"], ..TIER },
    Scenario { name: "tier recover in place", commands: &["tier recover stack.toml"], ..TIER },
    Scenario {
        name: "tier recover",
        members: &["cold"],
        added: &["hot"],
        prepare: |world| {
            tiered(world, "");
            pass(world, "tier run stack.toml");
            world.lose("hot");
            world.create("hot");
        },
        commands: &["tier recover stack.toml", "tier run stack.toml"],
        recover: |search| {
            search.read("stack.toml").world.set_url("hot", "fs:empty?durable=false".to_owned());
            search.run("tier recover stack.toml --force").read("stack.toml");
        },
        ..TIER
    },
    Scenario {
        name: "tier move",
        added: &["new-hot"],
        prepare: |world| {
            tiered(world, "");
            replace_stack(
                world,
                "{ hot = '{new-hot}', cold = '{cold}', min-idle = '0s', min-bytes = '64B' }",
            );
        },
        commands: &["tier move stack.toml --from {hot}"],
        recover: |search| {
            recover_tiered(search.read("before.toml"));
            search.run("tier recover before.toml").read("before.toml");
        },
        ..TIER
    },
    MIRROR,
    Scenario { name: "mirror heal", commands: &["mirror verify stack.toml --heal"], ..MIRROR },
    Scenario {
        name: "mirror set-copies",
        added: &["second"],
        prepare: |world| {
            mirrored(world, "'{copy}'");
            replace_stack(world, "{ home = '{home}', copies = ['{copy}', '{second}'] }");
        },
        commands: &["mirror set-copies stack.toml"],
        recover: |search| recover_mirror(search.read("before.toml")),
        ..MIRROR
    },
    Scenario {
        name: "mirror restore",
        members: &["copy", "second"],
        added: &["home"],
        prepare: |world| {
            mirrored(world, "'{copy}', '{second}'");
            world.lose("home");
            world.create("home");
        },
        commands: &["mirror restore stack.toml"],
        // Buckets count seconds, so the order of two quick writes can be unknown.
        recover: |search| recover_mirror(search.run("mirror restore stack.toml --allow-incomplete")),
        ..MIRROR
    },
    Scenario {
        name: "mirror restore of a region",
        members: &["eu"],
        added: &["us"],
        prepare: |world| {
            world.stack("stack", &regions(""));
            history(world, "stack.toml", Some("mirror run stack.toml"));
            world.lose("us");
            world.create("us");
        },
        commands: &["mirror restore stack.toml --region us"],
        recover: |search| recover_mirror(search.run("mirror restore stack.toml --region us")),
        ..MIRROR
    },
    Scenario {
        name: "geo set-patterns",
        members: &["eu", "us"],
        prepare: |world| {
            world.stack("stack", &regions("write-anywhere = 'a/*',"));
            history(world, "stack.toml", Some("mirror run stack.toml"));
            replace_stack(world, &regions("write-anywhere = 'b/*',"));
        },
        commands: &["geo set-patterns stack.toml --allow-removal"],
        recover: recover_regions,
        ..MIRROR
    },
    MIGRATE,
    Scenario {
        name: "migrate unused",
        members: &["old"],
        added: &["new"],
        prepare: |world| history(world, "old.toml", None),
        read_result: |search| _ = search.read("new.toml"),
        recover: |search| _ = search.read_members(),
        ..MIGRATE
    },
    Scenario {
        name: "partitions move",
        members: &["first", "second"],
        added: &[],
        prepare: partitioned,
        commands: &["partitions move stack.toml --partitions 0-16383 --to 2"],
        read_result: read_stack,
        recover: |search| {
            for id in search.read("stack.toml").read_members().ids("partitions kept stack.toml --json") {
                search.print(&format!("partitions kept stack.toml --get {id}"));
            }
        },
    },
    Scenario {
        name: "routes change",
        added: &["third"],
        prepare: |world| {
            routed(world);
            let store =
                "[{ keys = 'a/*', url = '{third}' }, { keys = 'b/*', url = '{first}' }, { url = '{rest}' }]";
            replace_stack(world, store);
        },
        commands: &["routes change before.toml stack.toml"],
        recover: |search| _ = search.read("before.toml").read("stack.toml").read_members(),
        ..IMPORT
    },
    IMPORT,
    Scenario {
        name: "log trim, retention and delete",
        members: &["home", "cold"],
        added: &[],
        prepare: logged,
        commands: &[
            "--store log.toml log trim other --before 1 --force",
            // The last two of the three blocks reach this size.
            "--store log.toml log retention jobs --max-size 600B --force",
            COMPACT,
            "--store log.toml log delete other --force",
        ],
        read_result: |search| _ = search.print_many(READ_LOG),
        recover: recover_log,
    },
    SNAPSHOT,
    Scenario {
        name: "snapshot repair",
        members: &["repository"],
        added: &["source"],
        prepare: saved_and_lost,
        commands: &["snapshot repair repository.toml", "snapshot prune repository.toml --keep 1"],
        ..SNAPSHOT
    },
    Scenario {
        name: "snapshot restore to a new store",
        members: &["repository"],
        added: &["source"],
        prepare: saved_and_lost,
        commands: &["--store source.toml snapshot restore repository.toml"],
        read_result: |search| _ = search.read("source.toml"),
        ..SNAPSHOT
    },
    Scenario {
        name: "snapshot restore in place",
        commands: &["--store source.toml snapshot restore repository.toml"],
        read_result: |search| _ = search.read("source.toml"),
        recover: |search| restore_each(search.read("source.toml")),
        ..SNAPSHOT
    },
    Scenario {
        name: "snapshot restore --replace",
        commands: &["--store source.toml snapshot restore repository.toml --replace"],
        read_result: |search| _ = search.read("source.toml"),
        recover: |search| restore_each(search.read("source.toml")),
        ..SNAPSHOT
    },
];

const TIER: Scenario = Scenario {
    name: "tier run",
    members: &["hot", "cold"],
    added: &[],
    prepare: |world| tiered(world, ""),
    commands: &["tier run stack.toml"],
    read_result: read_stack,
    recover: recover_tiered,
};

const MIRROR: Scenario = Scenario {
    name: "mirror run",
    members: &["home", "copy"],
    added: &[],
    prepare: |world| mirrored(world, "'{copy}'"),
    commands: &["mirror run stack.toml"],
    read_result: read_stack,
    recover: recover_mirror,
};

const MIGRATE: Scenario = Scenario {
    name: "migrate",
    members: &["old", "new"],
    added: &[],
    prepare: |world| {
        world.write("old.toml", &["a/kept", "a/changed", "a/deleted", "b/before"]);
        world.stack("stack", "{ old = 'old.toml', new = 'new.toml' }");
        history(world, "stack.toml", Some("migrate old.toml new.toml"));
    },
    commands: &["migrate old.toml new.toml --offline --verify"],
    read_result: read_stack,
    recover: |search| _ = search.read("stack.toml").read_members(),
};

const IMPORT: Scenario = Scenario {
    name: "import",
    members: &["first", "rest"],
    added: &[],
    prepare: routed,
    commands: &["--store stack.toml import files"],
    read_result: read_stack,
    recover: |search| _ = search.read("stack.toml").read_members(),
};

const SNAPSHOT: Scenario = Scenario {
    name: "snapshot create and prune",
    members: &["source", "repository"],
    added: &[],
    prepare: saved,
    commands: &[CREATE, "snapshot prune repository.toml --keep 1"],
    read_result: |search| {
        let newest = search.ids("snapshot list repository.toml --json").pop().unwrap_or_default();
        restore(search, &newest);
    },
    recover: |search| {
        restore_each(search);
        // Otherwise the repository must be enough, because the source can be lost at any time.
        if search.world.victim == "repository" {
            search.read("source.toml");
        }
    },
};

const COMPACT: &str = "--store log.toml log compact jobs";

const READ_LOG: &str = "--store log.toml log read jobs";

const CREATE: &str = "--store source.toml snapshot create repository.toml";

/// Writes, changes and deletes keys, with two passes in between.
fn history(world: &mut World, stack: &str, line: Option<&str>) {
    world.write(stack, &["a/kept", "a/changed", "a/deleted", "b/kept", "b/changed", "c/changed"]);
    line.inspect(|line| pass(world, line));
    world.back_up_for(Mistake::OldCopy);
    world.write(stack, &["a/changed", "b/changed", "b/added", "c/added"]);
    world.delete(stack, "a/deleted");
    line.inspect(|line| pass(world, line));
    world.back_up_for(Mistake::RecentCopy);
    world.write(stack, &["a/last", "b/changed", "c/changed"]);
}

fn pass(world: &mut World, line: &str) {
    assert_eq!(world.run_tested(line), 0, "{}", world.transcript);
}

/// Writes a new `stack.toml`, and keeps the previous one as `before.toml`.
fn replace_stack(world: &mut World, store: &str) {
    world.rename_stack("stack", "before");
    world.stack("stack", store);
}

fn tiered(world: &mut World, settings: &str) {
    let store =
        format!("{{ hot = '{{hot}}', cold = '{{cold}}', min-idle = '0s', min-bytes = '64B'{settings} }}");
    world.stack("stack", &store);
    history(world, "stack.toml", Some("tier run stack.toml"));
}

fn mirrored(world: &mut World, copies: &str) {
    world.stack("stack", &format!("{{ home = '{{home}}', copies = [{copies}] }}"));
    history(world, "stack.toml", Some("mirror run stack.toml"));
}

/// Returns a store in which us is the home of `b/*`.
fn regions(settings: &str) -> String {
    let regions = "[{ name = 'eu', url = '{eu}' }, { name = 'us', url = '{us}', keys = 'b/*' }]";
    format!("{{ region = 'eu', {settings} regions = {regions} }}")
}

fn routed(world: &mut World) {
    world.stack("stack", "[{ keys = 'a/*', url = '{first}' }, { url = '{rest}' }]");
    history(world, "stack.toml", None);
}

fn partitioned(world: &mut World) {
    world.stack("stack", "{ partitions = ['{first}', '{second}'] }");
    world.run("init stack.toml").expect(0);
    // A move waits for the lease of the table, and no setting shortens its minute.
    let table = world.run("--store {first} get _leasehold/partitions").expect(0).stdout;
    let table = table.replace("60000", "300");
    world.run(&format!("--store {{first}} put --force _leasehold/partitions {table}")).expect(0);
    history(world, "stack.toml", Some("partitions move stack.toml"));
}

fn saved(world: &mut World) {
    history(world, "source.toml", Some(CREATE));
    pass(world, CREATE);
}

fn saved_and_lost(world: &mut World) {
    saved(world);
    world.lose("source");
    world.create("source");
}

/// Creates the log `jobs` with two blocks and a slot. Its first block and the log `other` may go.
fn logged(world: &mut World) {
    world.stack("log", "'{home}'");
    world.stack("blocks", "'{cold}'");
    for log in ["jobs", "other"] {
        world.run(&format!("--store log.toml log create {log} --block-store blocks.toml")).expect(0);
    }
    world.append("log.toml", "other", false);
    pass(world, "--store log.toml log compact other");
    for (stays, mistake) in [(false, Mistake::OldCopy), (true, Mistake::RecentCopy)] {
        world.append("log.toml", "jobs", stays);
        pass(world, COMPACT);
        world.back_up_for(mistake);
    }
    world.append("log.toml", "jobs", true);
}

fn recover_log(search: &mut Search) {
    search.print_many(READ_LOG).run("--store log.toml log repair jobs --replace blocks.toml blocks.toml");
    search.print_many(READ_LOG).print_many(&format!("{READ_LOG} --from 2"));
    // A block is readable without the store of its log.
    let list = "--store blocks.toml ls _cluster/blocks/";
    if search.missing().is_err() {
        for key in search.world.run(list).stdout.lines() {
            search.print_many(&format!("--store blocks.toml get {key}"));
        }
    }
}

fn read_stack(search: &mut Search) {
    search.read("stack.toml");
}

fn recover_tiered(search: &mut Search) {
    search.read("stack.toml").read_members();
    for command in ["repair", "recover", "recover --prefer-cold"] {
        search.run(&format!("tier {command} stack.toml")).read("stack.toml");
    }
}

fn recover_mirror(search: &mut Search) {
    for id in search.read("stack.toml").read_members().ids("mirror kept stack.toml --json") {
        search.run(&format!("mirror recover stack.toml --id {id}")).read("stack.toml");
    }
}

fn recover_regions(search: &mut Search) {
    recover_mirror(search.read("before.toml"));
    // The last write may not have reached the other region. Its record contains it unchanged.
    search.print_many("--store eu.toml get a/last");
    if search.missing().is_err() {
        let region = search.world.victim;
        search.world.lose(region);
        search.world.create(region);
        search.run(&format!("mirror restore before.toml --region {region}")).read("before.toml");
    }
}

fn restore_each(search: &mut Search) {
    for id in
        search.run("snapshot repair repository.toml").ids("snapshot list repository.toml --json").iter().rev()
    {
        restore(search, id);
    }
}

fn restore(search: &mut Search, id: &str) {
    let store = format!("fs:restored-{id}?durable=false");
    search.run(&format!("--store {store} snapshot restore repository.toml {id}")).read(&store);
}
