//! The commands that read and write values: what they print, and how they exit.

mod buckets;
mod import_export;
mod import_export_stacks;

use std::{
    fs,
    io::Read,
    path::Path,
    process::{Command, Stdio},
};

use serde_json::json;

use crate::support::{TestStore, leasehold, run};

#[test]
fn get_prints_stored_value_unchanged() {
    let store = TestStore::new();
    let version = store.run(["put", "users/42", "ada"]).expect(0).stdout;
    assert_eq!(version.lines().count(), 1);
    let got = store.run(["get", "users/42"]).expect(0);
    assert_eq!((got.stdout.as_str(), got.stderr.as_str()), ("ada", ""), "no newline is added");

    let stat = store.run(["stat", "users/42", "--json"]).expect(0).json();
    assert_eq!(stat["version"], version.trim());
    assert_eq!((&stat["key"], &stat["size"]), (&"users/42".into(), &3.into()));
    assert!(store.run(["stat", "users/42"]).expect(0).stdout.contains("size:     3"));
}

#[test]
fn attributes_are_kept_until_next_put() {
    let store = TestStore::new();
    let put = ["put", "page", "<p>", "--attribute", "content-type=text/html", "--attribute", "note=a = b"];
    store.run(put).expect(0);
    let stat = store.run(["stat", "page"]).expect(0).stdout;
    assert!(stat.ends_with("\nattribute content-type: text/html\nattribute note: a = b\n"), "{stat}");
    let json = store.run(["stat", "page", "--json"]).expect(0).json();
    assert_eq!(json["attributes"], json!({"content-type": "text/html", "note": "a = b"}));
    assert_eq!(store.run(["get", "page"]).expect(0).stdout, "<p>");

    store.run(["put", "page", "<p>"]).expect(0);
    assert!(!store.run(["stat", "page"]).expect(0).stdout.contains("attribute"));
    assert!(store.run(["stat", "page", "--json"]).expect(0).json().get("attributes").is_none());
}

#[test]
fn ls_prints_no_attributes() {
    let store = TestStore::new();
    store.run(["put", "page", "<p>", "--attribute", "content-type=text/html"]).expect(0);
    for arguments in [&["ls", "--json"][..], &["ls", "--long"]] {
        let listed = store.run(arguments).expect(0).stdout;
        assert!(listed.contains("page") && !listed.contains("text/html"), "{listed}");
    }
}

#[test]
fn invalid_attributes_are_refused_before_write() {
    let store = TestStore::new();
    store.run(["put", "k", "old"]).expect(0);
    for (wrong, words) in [
        (&["note"][..], "use --attribute NAME=VALUE"),
        (&["Note=x"], "Note"),
        (&["note=caf\u{e9}"], "ASCII"),
        (&["a=1", "a=2"], "given twice"),
    ] {
        let pairs = wrong.iter().flat_map(|pair| ["--attribute", pair]);
        store.run(["put", "k", "new"].into_iter().chain(pairs)).expect_error(2, words);
    }
    assert_eq!(store.run(["get", "k"]).stdout, "old");
}

#[test]
fn missing_key_exits_with_1() {
    let store = TestStore::new();
    store.run(["put", "something", "x"]).expect(0);
    for command in ["get", "stat"] {
        store.run([command, "nothing"]).expect_error(1, "there is no key \"nothing\"");
    }
    store.run(["del", "nothing"]).expect(0);
}

#[test]
fn internal_record_is_changed_only_with_force() {
    let store = TestStore::new();
    for arguments in [
        &["put", "_locks/l", "x"][..],
        &["cas", "_locks/l", "--absent", "x"],
        &["incr", "_locks/l"],
        &["update", "_locks/l", "--", "cat"],
        &["del", "k", "_locks/l"],
        &["del", "--recursive", "_locks"],
    ] {
        store.run(["put", "k", "v"]).expect(0);
        store.run(arguments).expect_error(2, "use --force");
    }
    assert_eq!(store.run(["ls", "_locks/"]).expect(0).stdout, "");
}

#[test]
#[cfg(target_os = "linux")]
fn write_with_unprinted_result_exits_with_3() {
    let store = TestStore::new();
    for expected in 1..=2 {
        let full = fs::File::options().write(true).open("/dev/full").unwrap();
        let ended = store.command(["incr", "n"]).stdout(full).output().unwrap();
        assert_eq!(ended.status.code(), Some(3));
        assert!(String::from_utf8(ended.stderr).unwrap().contains("the write was applied"));
        assert_eq!(store.run(["get", "n"]).expect(0).stdout, expected.to_string());
    }
}

#[test]
fn values_are_read_from_arguments_files_and_stdin() {
    let store = TestStore::new();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("large");
    let large: Vec<u8> = (0..3_000_000_u32).map(|n| ((n * 31) >> 3) as u8).collect();
    fs::write(&file, &large).unwrap();

    store.run(["put", "file", &format!("@{}", file.display())]).expect(0);
    store.run_with_stdin(["put", "dash", "-"], &large).expect(0);
    // An unset variable of a script must not replace the value with the content of stdin.
    store.run(["put", "pipe", "kept"]).expect(0);
    store.run_with_stdin(["put", "pipe"], b"from a pipe").expect(2);
    for key in ["file", "dash"] {
        let mut child = store.command(["get", key]).stdout(Stdio::piped()).spawn().unwrap();
        let mut got = Vec::new();
        child.stdout.take().unwrap().read_to_end(&mut got).unwrap();
        assert!(child.wait().unwrap().success());
        assert!(got == large, "{key} has another value");
    }
    assert_eq!(store.run(["get", "pipe"]).stdout, "kept");

    store.run(["put", "at", "@@home"]).expect(0);
    assert_eq!(store.run(["get", "at"]).stdout, "@home");
    store.run(["put", "number", "-5"]).expect(0);
    assert_eq!(store.run(["get", "number"]).stdout, "-5");
    store.run(["put", "empty", ""]).expect(0);
    assert_eq!(store.run(["get", "empty"]).expect(0).stdout, "");

    store.run(["put", "k", "@/no/such/file"]).expect_error(2, "/no/such/file");
    store.run(["put", "k", &format!("@{}", directory.path().display())]).expect_error(2, "is a directory");
}

#[test]
fn unmet_precondition_exits_with_1() {
    let store = TestStore::new();
    let first = store.run(["put", "k", "1", "--if-absent", "--json"]).expect(0).json();
    let first = first["version"].as_str().unwrap().to_owned();
    store.run(["put", "k", "2", "--if-absent"]).expect_error(1, "exists");
    let second = store.run(["put", "k", "2", "--if-match", &first]).expect(0).stdout;
    assert_ne!(second.trim(), first);
    store.run(["put", "k", "3", "--if-match", &first]).expect_error(1, "version");
    store.run(["del", "k", "--if-match", &first]).expect_error(1, "version");
    assert_eq!(store.run(["get", "k"]).stdout, "2");
    store.run(["del", "k", "--if-match", second.trim()]).expect(0);
    store.run(["del", "k", "--if-match", second.trim()]).expect_error(1, "k");
    assert_eq!(store.run(["put", "k", "x", "--if-absent", "--if-match", "v"]).code, 2);
}

#[test]
fn cas_compares_values_and_absence() {
    let store = TestStore::new();
    store.run(["cas", "k", "--absent", "one"]).expect(0);
    store.run(["cas", "k", "--absent", "two"]).expect_error(1, "does not have the expected value");
    store.run(["cas", "k", "one", "two"]).expect(0);
    let lost = store.run(["cas", "k", "one", "three", "--json"]).expect(1);
    assert_eq!(lost.json()["swapped"], false);
    assert_eq!(store.run(["cas", "k", "two", "three", "--json"]).expect(0).json()["swapped"], true);
    store.run_with_stdin(["cas", "k", "three", "-"], b"four").expect(0);
    store.run(["cas", "k", "three", "--delete"]).expect_error(1, "does not have the expected value");
    store.run(["cas", "k", "four", "--delete"]).expect(0);
    store.run(["get", "k"]).expect(1);

    for wrong in [&["cas", "k", "one"][..], &["cas", "k", "--absent", "a", "b"], &["cas", "k", "-", "-"]] {
        store.run(wrong).expect_error(2, "");
    }
    assert_eq!(store.run(["cas", "k", "a", "--absent", "--delete"]).code, 2);
}

#[test]
fn incr_adds_positive_and_negative_numbers() {
    let store = TestStore::new();
    assert_eq!(store.run(["incr", "n"]).expect(0).stdout, "1\n");
    assert_eq!(store.run(["incr", "n", "41"]).expect(0).stdout, "42\n");
    assert_eq!(store.run(["incr", "n", "-50", "--json"]).expect(0).json()["value"], -8);
    store.run(["incr", "n", &i64::MIN.to_string()]).expect_error(2, "64");
    store.run(["put", "text", "abc"]).expect(0);
    store.run(["incr", "text"]).expect_error(2, "integer");
    assert_eq!(store.run(["incr", "n", "many"]).code, 2);
}

#[test]
fn ls_prints_byte_order_and_can_be_limited() {
    let store = TestStore::new();
    for key in ["a/b", "a", "B", "a/c", "ä"] {
        store.run(["put", key, "v"]).expect(0);
    }
    assert_eq!(store.run(["ls"]).expect(0).stdout, "B\na\na/b\na/c\nä\n");
    assert_eq!(store.run(["ls", "a/"]).stdout, "a/b\na/c\n");
    assert_eq!(store.run(["ls", "--start-after", "a", "--limit", "1"]).stdout, "a/b\n");
    assert_eq!(store.run(["ls", "nothing"]).expect(0).stdout, "");
    let long = store.run(["ls", "-l", "a/b"]).stdout;
    assert!(long.ends_with(" a/b\n") && long.contains(" 1 "), "{long}");
    let lines = store.run(["ls", "--json"]).stdout;
    assert_eq!(lines.lines().count(), 5);
    for line in lines.lines() {
        let entry: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(entry["size"], 1);
        assert!(entry["version"].is_string() && entry["key"].is_string());
    }
}

#[test]
fn closed_stdout_is_not_an_error() {
    let store = TestStore::new();
    store.run_with_stdin(["put", "large", "-"], &vec![b'x'; 4 << 20]).expect(0);
    let mut child =
        store.command(["get", "large"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdout = child.stdout.take().unwrap();
    stdout.read_exact(&mut [0; 10]).unwrap();
    drop(stdout);
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr.as_slice()), (Some(0), &b""[..]));
}

#[test]
fn missing_store_or_invalid_key_is_refused() {
    for arguments in [&["get", "k"][..], &["ls"], &["lock", "l", "--", "true"]] {
        run(&mut leasehold(arguments)).expect_error(2, "set LEASEHOLD_STORE");
        run(leasehold(arguments).env("LEASEHOLD_STORE", "")).expect_error(2, "set LEASEHOLD_STORE");
    }
    run(&mut leasehold(["get", "k", "--store", "mem:"])).expect_error(1, "there is no");
    run(&mut leasehold(["get", "k", "--store", "nosuch:x"])).expect_error(2, "nosuch");
    let store = TestStore::new();
    store.run(["put", "k", "v"]).expect(0);
    for key in ["", "a\n"] {
        store.run(["get", key]).expect_error(2, "key");
    }
}

#[test]
fn concurrent_cas_has_one_winner_and_incr_loses_nothing() {
    let store = TestStore::new();
    store.run(["put", "seat", "free"]).expect(0);
    let start = |command: &mut Command| command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let racers: Vec<_> = (0..8)
        .map(|n| start(&mut store.command(["cas", "seat", "free", &format!("taken by {n}")])))
        .collect();
    let adders: Vec<_> = (0..16).map(|_| start(&mut store.command(["incr", "visits"]))).collect();
    let codes: Vec<_> = racers.into_iter().map(|mut child| child.wait().unwrap().code().unwrap()).collect();
    assert_eq!(codes.iter().filter(|code| **code == 0).count(), 1, "{codes:?}");
    assert!(codes.iter().all(|code| [0, 1].contains(code)), "{codes:?}");
    let winner = codes.iter().position(|code| *code == 0).unwrap();
    assert_eq!(store.run(["get", "seat"]).stdout, format!("taken by {winner}"));
    for mut adder in adders {
        assert!(adder.wait().unwrap().success());
    }
    assert_eq!(store.run(["get", "visits"]).stdout, "16");
}

#[test]
fn get_json_contains_value_and_metadata() {
    let store = TestStore::new();
    store.run(["put", "k", "é\n", "--attribute", "note=x"]).expect(0);
    let json = store.run(["get", "k", "--json"]).expect(0).json();
    let mut stat = store.run(["stat", "k", "--json"]).expect(0).json();
    stat["value"] = "é\n".into();
    assert_eq!(json, stat);
    store.run_with_stdin(["put", "binary", "-"], &[0, 255]).expect(0);
    let json = store.run(["get", "binary", "--json"]).expect(0).json();
    assert_eq!((&json["value_base64"], json.get("value")), (&"AP8=".into(), None));
}

#[test]
fn get_output_replaces_file_when_complete() {
    use std::os::unix::fs::{PermissionsExt, symlink};
    let store = TestStore::new();
    store.run(["put", "k", "new"]).expect(0);
    let directory = tempfile::tempdir().unwrap();
    let (file, link) = (directory.path().join("file"), directory.path().join("link"));
    let get = |key: &str, path: &Path| store.run(["get", key, "--output", path.to_str().unwrap()]);

    get("k", &file).expect(0);
    assert_eq!(fs::read_to_string(&file).unwrap(), "new");
    fs::write(&file, "old").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    symlink(&file, &link).unwrap();
    get("missing", &link).expect_error(1, "there is no key");
    assert_eq!(fs::read_to_string(&file).unwrap(), "old");
    get("k", &link).expect(0);
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
    assert_eq!(fs::read_to_string(&file).unwrap(), "new");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2, "no temporary file is left");

    assert_eq!(get("k", Path::new("/dev/stdout")).expect(0).stdout, "new");
    get("k", directory.path()).expect_error(4, "cannot be written");
    get("k", &directory.path().join("no/where")).expect_error(4, "cannot be written");
}

#[test]
fn del_removes_several_keys_and_folders() {
    let store = TestStore::new();
    let keys = ["a", "a/1", "a/b/2", "a-1", "b", "c"];
    let put_all = || keys.iter().for_each(|key| drop(store.run(["put", key, "v"]).expect(0)));
    let left = || store.run(["ls"]).expect(0).stdout.replace('\n', " ");
    put_all();
    assert_eq!(store.run(["del", "--dry-run", "-r", "a", "b", "x"]).expect(0).stdout, "a\na/1\na/b/2\nb\n");
    assert_eq!(left(), "a a-1 a/1 a/b/2 b c ");
    store.run(["del", "b", "c", "x"]).expect(0);
    assert_eq!(left(), "a a-1 a/1 a/b/2 ");
    let deleted = store.run(["del", "-r", "a/", "--json"]).expect(0).json_lines();
    assert_eq!(deleted, [json!({"key": "a/1", "deleted": true}), json!({"key": "a/b/2", "deleted": true})]);
    assert_eq!(left(), "a a-1 ");
    put_all();
    store.run(["del", "--recursive", "a", "x"]).expect(0);
    assert_eq!(left(), "a-1 b c ");
    // An unset variable must not delete everything.
    for wrong in [&["del", "-r", ""][..], &["del", "-r", "/"], &["del", "a", "b", "--if-match", "v"]] {
        store.run(wrong).expect_error(2, "");
    }
    assert_eq!(left(), "a-1 b c ");
}

#[test]
fn del_recursive_deletes_more_keys_than_a_batch() {
    let store = TestStore::new();
    // The names of the files are the names of the keys.
    fs::create_dir(store.path().join("many%")).unwrap();
    for number in 0..2_500 {
        fs::write(store.path().join(format!("many%/{number}")), "").unwrap();
    }
    assert_eq!(store.run(["del", "-rn", "many"]).expect(0).stdout.lines().count(), 2_500);
    store.run(["del", "-r", "many"]).expect(0);
    assert_eq!(store.run(["ls"]).expect(0).stdout, "");
}

#[test]
fn ls_with_a_delimiter_prints_one_level() {
    let (store, bucket) = (TestStore::new(), crate::support::bucket::Bucket::start());
    let on_bucket = |arguments: &[&str]| bucket.command(arguments);
    let on_directory = |arguments: &[&str]| store.command(arguments);
    for command in [&on_bucket as &dyn Fn(&[&str]) -> _, &on_directory] {
        let run =
            |arguments: &[&str]| String::from_utf8(command(arguments).output().unwrap().stdout).unwrap();
        for key in ["a/b/1", "a/b/2", "a/c", "d"] {
            run(&["put", key, "v"]);
        }
        run(&["lock", "job", "--", "true"]);
        assert_eq!(run(&["ls", "--delimiter", "/"]), "a/\nd\n");
        assert_eq!(run(&["ls", "--delimiter", "/", "a/"]), "a/b/\na/c\n");
        assert!(run(&["ls", "--delimiter", "/", "--all"]).contains("_locks/\na/"));
        assert_eq!(run(&["ls", "--delimiter", "/", "--json", "--limit", "1"]), "{\"prefix\":\"a/\"}\n");
    }
    assert!(
        bucket.proxy.count_of(&leasehold_fault_proxy::RequestMatcher::any().query_contains("delimiter")) >= 4
    );
}

#[test]
fn ls_hides_internal_keys() {
    let store = TestStore::new();
    store.run(["put", "k", "v"]).expect(0);
    store.run(["lock", "l", "--", "true"]).expect(0);
    assert_eq!(store.run(["ls"]).expect(0).stdout, "k\n");
    assert_eq!(store.run(["ls", "--limit", "1", "--json"]).expect(0).json()["key"], "k");
    assert!(store.run(["ls", "--all"]).expect(0).stdout.contains("_locks/l\n"));
    assert!(store.run(["ls", "_locks/"]).expect(0).stdout.contains("_locks/l\n"));
}

#[test]
fn get_output_of_a_hyphen_is_stdout() {
    let store = TestStore::new();
    store.run(["put", "k", "v"]).expect(0);
    for stdout in ["-", "/dev/stdout"] {
        assert_eq!(store.run(["get", "k", "--output", stdout]).expect(0).stdout, "v");
    }
}
