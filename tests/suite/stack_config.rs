//! Configuration files that describe a store and its layers.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use leasehold::{Capability, ErrorKind, Stack};

const FULL: &str = r#"
store = "mem:"

[[layer]]
fault-injection = { seed = 7, lose-request = 0.1, delay = 0.1, max-delay = "10ms" }

[[layer]]
limit = { max-concurrent = 64, per-second = 100000, burst = 100, max-wait = "10s" }

[[layer]]
timeout = { after = "5s" }

[[layer]]
retry = { max-attempts = 5, initial-backoff = "1ms", max-backoff = "10ms" }

[[layer]]
metrics = { store = "orders" }

[[layer]]
verify = { strict = true }

[[layer]]
encrypt = { keys = [{ id = "new", file = "KEYFILE" }] }

[[layer]]
compress = { codec = "zstd:3", min-size = "512", min-savings-percent = 10 }

[[layer]]
[layer.batch]
mode = "write-behind"
wait = "10ms"
max-entries = 100
max-bytes = "1MiB"
coalesce = true
max-pending-entries = 1000
max-pending-bytes = "8 MiB"
intervals = [{ keys = "balances/**", interval = "0s" }, { keys = "typing/**", interval = "500ms" }]

[[layer]]
cache = { mode = "bounded-staleness", capacity = "1MiB", max-age = "5s", max-value-bytes = "64KiB", time-to-idle = "1s", negative-ttl = "1s" }

[[layer]]
namespace = { name = "tenant/7" }

[[layer]]
trace = { keys = false }
"#;

/// Returns `FULL` with a key file in `directory`.
fn full_config(directory: &std::path::Path) -> String {
    let key = directory.join("key");
    std::fs::write(&key, format!("{}\n", "0f".repeat(32))).unwrap();
    set_mode(&key, 0o600);
    FULL.replace("KEYFILE", key.to_str().unwrap())
}

fn set_mode(path: &std::path::Path, mode: u32) {
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
}

#[tokio::test]
async fn key_file_for_every_user_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let stack = Stack::parse(&full_config(directory.path())).unwrap();
    for (mode, is_private) in [(0o400, true), (0o640, true), (0o644, false), (0o604, false)] {
        set_mode(&directory.path().join("key"), mode);
        match stack.create().await {
            Ok(_) => assert!(is_private, "{mode:o}"),
            Err(error) => {
                assert!(!is_private && error.to_string().contains("chmod 600"), "{mode:o}: {error}")
            }
        }
    }
}

#[tokio::test]
async fn open_toml_path_adds_all_layers() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("stack.toml");
    std::fs::write(&path, full_config(directory.path())).unwrap();
    let store = leasehold::create(path.to_str().unwrap()).await.unwrap();
    store.put("balances/7", "12").await.unwrap();
    store.put("typing/7", "yes").await.unwrap();
    assert_eq!(store.get("typing/7").await.unwrap().unwrap().text().await.unwrap(), "yes");
    store.flush().await.unwrap();
    assert_eq!(store.list("").await.unwrap().len(), 2);
}

#[tokio::test]
async fn open_stack_levels_list_weakened_capabilities() {
    let directory = tempfile::tempdir().unwrap();
    let opened = Stack::parse(&full_config(directory.path())).unwrap().create().await.unwrap();
    let weakened: Vec<_> = opened
        .levels
        .iter()
        .filter(|level| !level.weakened.is_empty())
        .map(|level| (level.name.as_str(), level.weakened.clone()))
        .collect();
    assert_eq!(
        weakened,
        [
            ("verify", vec![Capability::ExactListSizes]),
            ("batch", vec![Capability::Linearizable]),
            ("cache", vec![Capability::Watch]),
        ]
    );
    let names: Vec<_> = opened.levels.iter().map(|level| level.name.as_str()).collect();
    assert_eq!(names[0], "mem:");
    assert_eq!(names[12], "trace");
    assert!(!opened.store.capabilities().supports(Capability::Linearizable));
}

#[test]
fn parse_invalid_file_fails_with_line_and_reason() {
    for (text, line, reason) in [
        ("", 1, "missing field `store`"),
        ("store = 7", 1, "expected a string"),
        ("store = fs:data", 1, "the URL needs quotes"),
        ("store = \"mem:\"\n[layer]\nretry = {}", 2, "two brackets: [[layer]]"),
        ("store = \"mem:\"\n[layer]\nretry = {}\n[layer]\nverify = {}", 4, "two brackets: [[layer]]"),
        ("store = \"mem:\"\n[layer.retry]", 2, "two brackets: [[layer]]"),
        ("store = \"mem:\"\n[[layer]]\nretry = {}\nverify = {}", 2, "needs its own [[layer]]"),
        ("store = \"\"", 1, "is the URL of a store"),
        ("\nstore = \"other.toml\"", 2, "is the URL of a store"),
        ("store = []", 1, "at least two stores"),
        ("store = [{ url = \"mem:\" }]", 1, "at least two stores"),
        ("store = [\"mem:\", \"mem:\"]", 1, "expected struct"),
        ("store = [\n{ url = \"mem:\" },\n{ url = \"mem:\" }]", 2, "the store needs keys"),
        (
            "store = [\n{ keys = \"a\", url = \"mem:\" },\n{ keys = \"b\", url = \"mem:\" }]",
            3,
            "has all other keys",
        ),
        ("store = [\n{ keys = \"a*\", url = \"mem:\" },\n{ url = \"mem:\" }]", 2, "is not a key pattern"),
        ("store = [\n{ keys = 7, url = \"mem:\" },\n{ url = \"mem:\" }]", 2, "or a list of patterns"),
        ("store = [\n{ key = \"a\", url = \"mem:\" },\n{ url = \"mem:\" }]", 2, "unknown field `key`"),
        ("store = [\n{ keys = \"a\", url = \"x\" },\n{ url = \"x\" }]", 3, "has this store already"),
        ("store = [\n{ keys = \"a\", url = \"no.toml\" },\n{ url = \"x\" }]", 2, "no.toml cannot be read"),
        ("store = { hot = \"mem:\" }", 1, "missing field `cold`"),
        ("store = { hot = \"mem:\", cold = \"mem:\", idle = \"1d\" }", 1, "unknown field `idle`"),
        ("store = { hot = \"mem:\", cold = \"no.toml\" }", 1, "no.toml cannot be read"),
        ("store = { old = \"mem:\" }", 1, "missing field `new`"),
        ("store = { old = \"mem:\", new = \"mem:\", cold = \"mem:\" }", 1, "unknown field `cold`"),
        ("store = { old = \"mem:\", new = \"no.toml\" }", 1, "no.toml cannot be read"),
        ("store = { partitions = [] }", 1, "at least one URL"),
        ("store = { partitions = [\"mem:\"], segment = 1 }", 1, "unknown field `segment`"),
        ("store = { home = \"mem:\" }", 1, "missing field `copies`"),
        ("store = { home = \"mem:\", copies = [] }", 1, "at least one URL"),
        ("store = { home = \"mem:\", copies = [\"mem:\"], copy = 1 }", 1, "unknown field `copy`"),
        ("store = { region = \"a\", regions = [{ name = \"a\", url = \"mem:\" }] }", 1, "at least two"),
        ("store = \"mem:\"\nlayers = 1", 2, "unknown field `layers`"),
        (
            "store = \"mem:\"\n\n[[layer]]\nretri = {}",
            4,
            "\"retri\" is not a known layer; use one of: atomic,",
        ),
        ("store = \"mem:\"\n[[layer]]\nretry = { attempts = 3 }", 3, "unknown field `attempts`"),
        ("store = \"mem:\"\n[[layer]]\ntimeout = { after = \"5\" }", 3, "is not a duration"),
        ("store = \"mem:\"\n[[layer]]\ntimeout = {}", 3, "missing field `after`"),
        (
            "store = \"mem:\"\n[[layer]]\ncache = { mode = \"lru\", capacity = \"1MiB\" }",
            3,
            "unknown variant `lru`",
        ),
        (
            "store = \"mem:\"\n[[layer]]\ncache = { mode = \"revalidate\", capacity = \"many\" }",
            3,
            "is not a size",
        ),
        (
            "store = \"mem:\"\n[[layer]]\ncache = { mode = \"revalidate\", capacity = \"1MiB\" }\n[[layer]]\nretry = {}",
            4,
            "put retry below cache",
        ),
        ("store = \"mem:\"\n[[layer]]\nretry = {}\n[[layer]]\nretry = {}", 4, "in line 2 already"),
        (
            "store = \"mem:\"\n[[layer]]\ncompress = { codec = \"lz4\" }\n[[layer]]\nencrypt = { keys = [] }",
            4,
            "put compress above encrypt",
        ),
        (
            "store = \"mem:\"\n[[layer]]\nencrypt = { keys = [] }\n[[layer]]\ncache = { mode = \"revalidate\", capacity = \"1MiB\", disk = \"/c\" }",
            4,
            "put encrypt above cache",
        ),
        (
            "store = 'mem:'\n[[layer]]\ncache = { mode = 'bounded-staleness', capacity = '1MiB', disk = '/c' }\n[[layer]]\natomic = {}",
            4,
            "transactions need linearizable reads",
        ),
        (
            "store = 'mem:'\n[[layer]]\nbatch = { mode = 'write-behind' }\n[[layer]]\natomic = {}",
            4,
            "stored writes",
        ),
        (
            "store = 'mem:'\n[[layer]]\nread-only = {}\n[[layer]]\natomic = {}",
            4,
            "put read-only above atomic",
        ),
        ("store = 'mem:'\n[[layer]]\natomic = {}\n[[layer]]\natomic = {}", 4, "in line 2 already"),
        ("store = \"mem:\"\n[[layer", 2, ""),
    ] {
        let error = Stack::parse(text).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        let message = error.to_string();
        assert!(
            message.starts_with(&format!("line {line}: ")) && message.contains(reason),
            "{text:?} gives {message}"
        );
    }
}

#[tokio::test]
async fn open_invalid_settings_fails_with_line_and_reason() {
    for (layer, reason) in [
        ("cache = { mode = \"bounded-staleness\", capacity = \"1MiB\" }", "requires max-age"),
        ("cache = { mode = \"revalidate\", capacity = \"1MiB\", max-age = \"1s\" }", "max-age requires"),
        ("compress = { codec = \"brotli\" }", "brotli"),
        ("compress = { codec = \"zstd:99\" }", "99"),
        ("encrypt = { keys = [] }", "needs a key"),
        ("encrypt = { keys = [{ id = \"a\" }] }", "give file or env"),
        ("encrypt = { keys = [{ id = \"a\", file = \"/nowhere/key\" }] }", "/nowhere/key"),
        ("encrypt = { keys = [{ id = \"a\", env = \"NO_SUCH_KEY_OF_OURS\" }] }", "NO_SUCH_KEY_OF_OURS"),
        ("encrypt = { keys = [{ id = \"a\", env = \"PATH\" }] }", "64 hexadecimal digits"),
        ("fault-injection = { lose-request = 0.9, lose-reply = 0.9 }", "at most 1"),
        ("fault-injection = { max-delay = \"1s\" }", "requires delay"),
        ("limit = {}", "needs max-concurrent or per-second"),
        ("limit = { max-concurrent = 0 }", "at least 1"),
        ("limit = { max-concurrent = 1, burst = 3 }", "burst requires per-second"),
        ("retry = { max-attempts = 0 }", "at least 1"),
        ("retry = { initial-backoff = \"1m\" }", "not be shorter"),
        ("timeout = { after = \"0s\" }", "longer than 0"),
        ("compress = { codec = \"lz4\", min-size = \"10\" }", "counters"),
        ("compress = { codec = \"lz4\", min-savings-percent = 100 }", "0 to 99"),
        ("cache = { mode = \"revalidate\", capacity = \"0\" }", "capacity must be"),
        (
            "cache = { mode = \"revalidate\", capacity = \"1MiB\", negative-ttl = \"1s\" }",
            "negative-ttl requires",
        ),
        ("cache = { mode = \"revalidate\", capacity = \"1MiB\", disk-size = \"1GiB\" }", "requires disk"),
        (
            "cache = { mode = \"revalidate\", capacity = \"1MiB\", disk = \"/tmp\", disk-size = \"1MiB\" }",
            "at least \"64MiB\"",
        ),
        ("cache = { mode = \"revalidate\", capacity = \"1MiB\", disk = \"s3://b\" }", "path of a directory"),
        (
            "batch = { mode = \"group-commit\", max-pending-entries = 1, max-pending-bytes = \"1\" }",
            "require mode",
        ),
        ("namespace = { name = \"/\" }", "is not a name"),
        (
            "batch = { mode = \"group-commit\", intervals = [{ keys = \"a*\", interval = \"0s\" }] }",
            "is not a key pattern",
        ),
        ("batch = { mode = \"write-behind\", max-pending-bytes = \"1MiB\" }", "set together"),
    ] {
        let text = format!("store = \"mem:\"\n\n[[layer]]\n{layer}");
        let message = Stack::parse(&text).unwrap().create().await.unwrap_err().to_string();
        assert!(message.starts_with("line 3: ") && message.contains(reason), "{layer} gives {message}");
    }
}

#[tokio::test]
async fn cache_with_an_unusable_directory_reads_from_the_store() {
    let damaged = tempfile::tempdir().unwrap();
    std::fs::write(damaged.path().join("format"), "").unwrap();
    for disk in [damaged.path(), "/no/such/path".as_ref()] {
        let cache = format!("cache = {{ mode = 'revalidate', capacity = '1MiB', disk = {disk:?} }}");
        let stack = Stack::parse(&format!("store = 'mem:'\n[[layer]]\n{cache}")).unwrap();
        let store = stack.create().await.unwrap().store;
        store.put("key", "value").await.unwrap();
        assert_eq!(store.get("key").await.unwrap().unwrap().bytes().await.unwrap(), "value");
    }
}

#[tokio::test]
async fn error_about_misplaced_key_does_not_contain_it() {
    let key = "0123456789abcdef".repeat(4);
    for layer in [
        format!("encrypt = {key:?}"),
        format!("encrypt = {{ keys = [{key:?}] }}"),
        format!("encrypt = {{ keys = [{{ id = \"a\", env = {key:?} }}] }}"),
        format!("encrypt = {{ keys = [{{ id = {key:?}, env = \"PATH\" }}] }}"),
    ] {
        let text = format!("store = \"mem:\"\n[[layer]]\n{layer}");
        let error = match Stack::parse(&text) {
            Ok(stack) => stack.create().await.unwrap_err(),
            Err(error) => error,
        };
        assert!(!format!("{error} {error:?}").contains(&key[..32]), "{error}");
    }
}

#[tokio::test]
async fn open_invalid_stack_creates_no_store() {
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("data");
    let text =
        format!("store = {:?}\n[[layer]]\ncompress = {{ codec = \"brotli\" }}", store.to_str().unwrap());
    Stack::parse(&text).unwrap().create().await.unwrap_err();
    assert!(!store.exists());
}

#[tokio::test]
async fn cache_with_disk_stores_values_in_directory() {
    let directory = tempfile::tempdir().unwrap();
    let cache = directory.path().join("cache");
    let text = format!(
        "store = \"mem:\"\n[[layer]]\ncache = {{ mode = \"revalidate\", capacity = \"1MiB\", disk = {:?}, disk-size = \"100GiB\" }}",
        cache.to_str().unwrap()
    );
    let store = Stack::parse(&text).unwrap().create().await.unwrap().store;
    // The memory has no space for a value of this size.
    store.put("k", vec![7; 1 << 20]).await.unwrap();
    let parts = leasehold::create(cache.to_str().unwrap()).await.unwrap();
    while parts.list("").await.unwrap().is_empty() {
        assert_eq!(store.get("k").await.unwrap().unwrap().bytes().await.unwrap().len(), 1 << 20);
    }
}

#[test]
fn load_missing_file_fails_with_path() {
    let message = Stack::load("/nowhere/stack.toml").unwrap_err().to_string();
    assert!(message.contains("/nowhere/stack.toml") && message.contains("check the path"), "{message}");
}

#[tokio::test]
async fn store_list_combines_stores_and_stack_files() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    std::fs::write(path("old.toml"), format!("store = {:?}\n[[layer]]\nverify = {{}}", path("old"))).unwrap();
    let text = format!(
        "store = [\n{{ keys = [\"old/**\", \"*/old\"], url = {:?} }},\n{{ url = \"mem:\" }}]\n[[layer]]\nretry = {{}}",
        path("old.toml")
    );
    let opened = Stack::parse(&text).unwrap().create().await.unwrap();
    for key in ["old/1", "a/old", "new"] {
        opened.store.put(key, "v").await.unwrap();
    }
    let old = leasehold::create(&path("old.toml")).await.unwrap();
    let keys: Vec<_> =
        old.list("").all().await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect();
    let (origin, keys): (Vec<_>, Vec<_>) =
        keys.iter().partition(|key| key.starts_with("_leasehold/encoded/origin"));
    assert_eq!(keys, ["_leasehold/composite", "_leasehold/partial", "a/old", "old/1"]);
    assert_eq!(origin.len(), 3);

    let [route, retry] = &*opened.levels else { panic!("{:?}", opened.levels) };
    assert_eq!((route.name.as_str(), retry.name.as_str()), ("route", "retry"));
    let members: Vec<_> =
        route.members.iter().map(|member| (member.role.as_str(), member.levels.len())).collect();
    assert_eq!(members, [("old/**, */old", 2), ("other keys", 1)]);
    assert!(!opened.store.capabilities().supports(Capability::ExactListSizes));
}

#[tokio::test]
async fn relative_paths_start_at_the_directory_of_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let at = |path: &str| directory.path().join(path);
    std::fs::create_dir(at("inner")).unwrap();
    let inner = FULL.replace("mem:", "fs:data").replace("KEYFILE", "key");
    full_config(&at("inner"));
    std::fs::write(at("inner/stack.toml"), inner).unwrap();
    let outer = "store = [{ keys = \"a\", url = \"inner/stack.toml\" }, { url = \"other\" }]";
    std::fs::write(at("outer.toml"), outer).unwrap();
    leasehold::create(at("outer.toml").to_str().unwrap()).await.unwrap();
    assert!(at("inner/data").is_dir() && at("other").is_dir());
}

#[test]
fn stack_file_that_contains_itself_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("stack.toml");
    let path = path.to_str().unwrap();
    std::fs::write(path, format!("store = [{{ keys = \"a\", url = {path:?} }}, {{ url = \"mem:\" }}]"))
        .unwrap();
    let message = Stack::load(path).unwrap_err().to_string();
    assert!(message.contains("contain each other"), "{message}");
}

#[tokio::test]
async fn hot_and_cold_store_are_combined() {
    let text = "store = { hot = \"mem:\", cold = \"mem:\", min-idle = \"0s\", min-bytes = \"3\" }";
    let opened = Stack::parse(text).unwrap().create().await.unwrap();
    opened.store.put("small", "12").await.unwrap();
    opened.store.put("large", "123").await.unwrap();
    assert_eq!(opened.tiered[0].run().await.unwrap().moved, 1);
    assert_eq!(opened.store.get("large").await.unwrap().unwrap().text().await.unwrap(), "123");
    let roles: Vec<_> = opened.levels[0].members.iter().map(|member| member.role.as_str()).collect();
    assert_eq!((opened.levels[0].name.as_str(), &*roles), ("tiered", &["hot", "cold"][..]));
}

#[tokio::test]
async fn old_and_new_store_are_combined() {
    let directory = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| directory.path().join(name));
    let text = format!("store = {{ old = {old:?}, new = {new:?} }}");
    let error = Stack::parse(&text).unwrap().create().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StoreNotFound);
    leasehold::create(old.to_str().unwrap()).await.unwrap().put("a", "1").await.unwrap();
    let opened = Stack::parse(&text).unwrap().create().await.unwrap();
    opened.store.put("b", "2").await.unwrap();
    assert_eq!(opened.store.list("").await.unwrap().len(), 2);
    let roles: Vec<_> = opened.levels[0].members.iter().map(|member| member.role.as_str()).collect();
    assert_eq!((opened.levels[0].name.as_str(), &*roles), ("migration", &["old", "new"][..]));
}

#[tokio::test]
async fn primary_and_copies_are_combined() {
    let text =
        "store = { home = \"mem:\", copies = [\"mem:\"], failover-reads = true, read-timeout = \"1s\" }";
    let opened = Stack::parse(text).unwrap().create().await.unwrap();
    opened.store.put("k", "v").await.unwrap();
    opened.mirrors[0].run().await.unwrap();
    assert_eq!(opened.mirrors[0].verify_contents().await.unwrap().compared, 1);
    let roles: Vec<_> = opened.levels[0].members.iter().map(|member| member.role.as_str()).collect();
    assert_eq!((opened.levels[0].name.as_str(), &*roles), ("mirror", &["home", "copy 1"][..]));
    assert!(opened.levels[0].weakened.contains(&Capability::Linearizable));
}

#[tokio::test]
async fn wait_for_copies_is_a_boolean_or_a_number() {
    let parse = |value| {
        let stores = "home = 'mem:', copies = ['mem:', 'mem:']";
        Stack::parse(&format!("store = {{ {stores}, wait-for-copies = {value} }}"))
    };
    for (value, waits) in [("false", false), ("0", false), ("1", true), ("2", true), ("true", true)] {
        let stack = parse(value).unwrap();
        assert_eq!(stack.waits_for_replicas(), waits);
        stack.create().await.unwrap().store.put("k", "v").await.unwrap();
    }
    assert!(parse("3").unwrap().create().await.unwrap_err().to_string().contains("3 of 2 replicas"));
    assert!(parse("-1").unwrap_err().to_string().contains("a number of replicas"));
}

#[tokio::test]
async fn regions_are_combined() {
    let text = r#"store = { region = "eu", regions = [
        { name = "us", url = "mem:", keys = "us/**" },
        { name = "eu", url = "mem:" },
    ] }"#;
    let opened = Stack::parse(text).unwrap().create().await.unwrap();
    opened.store.put("us/a", "v").await.unwrap();
    assert_eq!(opened.store.get("us/a").await.unwrap().unwrap().text().await.unwrap(), "v");
    let roles: Vec<_> = opened.levels[0].members.iter().map(|member| member.role.as_str()).collect();
    assert_eq!((opened.levels[0].name.as_str(), &*roles), ("geo", &["eu", "us"][..]));
}

#[tokio::test]
async fn partitions_are_combined() {
    let text = "store = { partitions = [\"mem:\", \"mem:\"], segments = 1 }";
    let opened = Stack::parse(text).unwrap().create().await.unwrap();
    opened.store.put("a/1", "v").await.unwrap();
    assert_eq!(opened.partitioned[0].partitions().await.unwrap().len(), 2);
    let roles: Vec<_> = opened.levels[0].members.iter().map(|member| member.role.as_str()).collect();
    assert_eq!((opened.levels[0].name.as_str(), &*roles), ("partitions", &["store 1", "store 2"][..]));
}

#[test]
fn disk_cache_over_an_encrypted_stack_file_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let member = directory.path().join("encrypted.toml");
    let encrypt = "[[layer]]\nencrypt = { keys = [] }\n";
    std::fs::write(&member, format!("store = \"mem:\"\n{encrypt}")).unwrap();
    let cache = "[[layer]]\ncache = { mode = \"revalidate\", capacity = \"1MiB\", disk = \"/c\" }\n";
    let parse = |layers: &str| {
        Stack::parse(&format!("store = {{ home = {member:?}, copies = [\"mem:\"] }}\n{layers}"))
    };
    let error = parse(cache).unwrap_err();
    assert!(error.message().contains("decrypted values of another stack file"), "{error}");
    parse(&format!("{cache}{encrypt}")).unwrap();
}
