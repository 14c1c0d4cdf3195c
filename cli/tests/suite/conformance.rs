//! The command `conformance`.

use std::fs;

use leasehold_fault_proxy::{Bug, ErrorResponse, Fault, RequestMatcher};
use serde_json::{Value, json};

use crate::support::{Running, TestStore, browser::Browser, bucket::Bucket, leasehold, run, wait_for};

/// Returns the cases of promise C9, which are few.
fn c9_cases() -> Vec<Value> {
    let listed = run(&mut leasehold(["conformance", "--list", "--filter", "C9", "--json"])).expect(0);
    let cases: Vec<Value> = serde_json::from_str(&listed.stdout).expect("a JSON array");
    assert!(!cases.is_empty() && cases.iter().all(|case| case["promise"] == "C9"), "{cases:?}");
    cases
}

#[test]
fn directory_passes_and_test_values_are_deleted() {
    let store = TestStore::new();
    store.run(["put", "mine", "v"]).expect(0);
    let junit = store.path().with_extension("xml");
    let file = junit.to_str().expect("a path in UTF-8");
    let outcome =
        store.run(["conformance", "--effort", "light", "--timeout", "10m", "--junit", file]).expect(0);
    let text = outcome.stdout.as_str();
    assert!(text.contains(c9_cases()[0]["name"].as_str().expect("a name")), "{text}");
    assert!(text.contains(" passed, 0 failed, "), "{text}");
    assert!(text.contains("Safe for locks and leaders: yes. Tested with 1,312 racing creates, "), "{text}");
    assert!(text.contains(" checked ages, ") && text.contains(" seconds of renewals, "), "{text}");
    assert_eq!(text.matches(" seconds of idle time.").count(), 3, "{text}");
    assert!(text.contains("Safe for lists: yes. Tested with "), "{text}");
    assert_eq!(store.run(["ls"]).expect(0).stdout, "mine\n");
    assert_eq!(store.run(["ls", "_conformance/"]).expect(0).stdout, "");
    let report = fs::read_to_string(junit).expect("the report was written");
    assert!(report.starts_with("<?xml") && report.contains("failures=\"0\""), "{report}");
}

#[test]
fn store_that_cannot_be_used_gives_one_error() {
    let bucket = Bucket::start();
    run(&mut bucket.conformance("wrong", &[])).expect_error(4, "status 403");
    let full = ErrorResponse::new(507, "QuotaExceeded", "no space");
    bucket.proxy.always(RequestMatcher::method("PUT"), Fault::Reject(full));
    run(&mut bucket.conformance("secret", &[])).expect_error(4, "status 507");
}

#[test]
fn case_without_evidence_is_not_decided() {
    let bucket = Bucket::start();
    let denied = ErrorResponse::new(403, "AccessDenied", "no");
    bucket.proxy.always(
        RequestMatcher::method("PUT").path_contains("/_conformance/").header("if-none-match"),
        Fault::Reject(denied),
    );
    let arguments = ["--filter", "put_if_absent_existing_key_conflicts", "--json"];
    let report = run(&mut bucket.conformance("secret", &arguments)).expect(4).json();
    assert_eq!(
        [&report["ok"], &report["failed"], &report["undecided"]],
        [&json!(false), &json!(0), &json!(1)]
    );
    assert_eq!(report["verdicts"]["locks"]["verdict"], "undecided");
    assert_eq!(
        report["cases"][0]["calls"][0]["response"],
        "permission-denied (status 403, AccessDenied: no)"
    );
}

#[test]
fn broken_promise_is_reported_and_can_be_skipped() {
    let bucket = Bucket::start();
    let refusal = Fault::Reject(ErrorResponse::new(501, "NotImplemented", "no"));
    bucket.proxy.always(
        RequestMatcher::method("PUT").path_contains("/_conformance/").header("if-none-match"),
        refusal,
    );
    let case = "concurrent_put_if_absent_has_one_winner";
    let arguments = ["--filter", case, "--seed", "7", "--clients", "3"];
    let text = run(&mut bucket.conformance("secret", &arguments)).expect(1).stdout;
    for expected in [
        "Safe for locks and leaders: no. A conditional write: expected success or a conflict",
        "if absent → unsupported (status 501, NotImplemented: no)",
        &format!("--clients 3 --filter {case} --seed 7"),
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    for (purpose, code, verdict) in [("locks", 1, "unsafe"), ("lists", 4, "undecided")] {
        let arguments = [&arguments[..], &["--require", purpose, "--json"]].concat();
        let report = run(&mut bucket.conformance("secret", &arguments)).expect(code).json();
        assert_eq!(report["verdicts"][purpose]["verdict"], verdict);
        assert_eq!((&report["seed"], &report["cases"][0]["outcome"]), (&7.into(), &"failed".into()));
    }

    // A run in which no case passed does not succeed.
    let skip = format!("{case}=known fault");
    let outcome = run(&mut bucket.conformance("secret", &["--filter", case, "--skip", &skip])).expect(1);
    assert!(outcome.stdout.contains("known fault"), "{}", outcome.stdout);
}

#[test]
fn evidence_names_time_key_and_request_id() {
    let bucket = Bucket::start();
    bucket.proxy.plant(Bug::ReadsStaleValue, 1);
    let arguments = ["--filter", "put_different_size_replaces_the_value", "--require", "locks"];
    let text = run(&mut bucket.conformance("secret", &arguments)).expect(1).stdout;
    let origins =
        text.lines().filter(|line| line.contains("Z  key \"_conformance/") && line.contains("  request id "));
    // These are the two puts, and the get that returned the first value.
    assert_eq!(origins.count(), 3, "{text}");

    let report =
        run(&mut bucket.conformance("secret", &[&arguments[..], &["--json"]].concat())).expect(1).json();
    let call = &report["cases"][0]["calls"][2];
    assert!(
        call["time"].is_string() && call["key"].is_string() && call["request_ids"][0].is_string(),
        "{call}"
    );
    assert_eq!(report["verdicts"]["values"]["tested"], json!({"checked_writes": 0}));
}

#[test]
fn responses_of_a_bucket_without_tls_are_dropped() {
    let bucket = Bucket::start();
    let report = run(&mut bucket.conformance("secret", &["--filter", "C5", "--json"])).expect(0).json();
    assert_eq!(report["promises"][0]["result"], "holds", "{report}");
    // The adapter reads a key back with HEAD only after a lost response.
    assert!(bucket.proxy.count_of(&RequestMatcher::method("HEAD").path_contains("/_conformance/")) > 0);
}

#[test]
fn interrupted_run_deletes_its_values() {
    let store = TestStore::new();
    let arguments = ["conformance", "--filter", "many_keys", "--duration", "1h", "--timeout", "10m"];
    let running = Running::start(store.command(arguments));
    // A case has ended, so the command receives signals.
    running.next_line();
    wait_for("the store has values", || {
        (!store.run(["ls", "_conformance/"]).stdout.is_empty()).then_some(())
    });
    running.signal("TERM");
    let outcome = running.wait().expect(143);
    assert!(outcome.stderr.contains("the run was interrupted"), "{outcome:?}");
    assert_eq!(store.run(["ls", "_conformance/"]).expect(0).stdout, "");
}

#[test]
fn page_shows_verdicts_and_keeps_text_of_the_server_as_text() {
    let Some(mut browser) = Browser::start() else { return };
    let bucket = Bucket::start();
    let markup =
        ErrorResponse::new(400, "Bad", "&lt;img src=x&gt;&lt;script&gt;document.title=1&lt;/script&gt;");
    bucket.proxy.always(
        RequestMatcher::method("PUT").path_contains("/_conformance/").header("if-none-match"),
        Fault::Reject(markup),
    );
    let page = bucket.store.path().with_extension("html");
    let file = page.to_str().expect("a path in UTF-8");
    let arguments = ["--filter", "concurrent_put_if_absent_has_one_winner", "--clients", "3", "--html", file];
    run(&mut bucket.conformance("secret", &arguments)).expect(1);

    browser.call("Page.navigate", json!({"url": format!("file://{file}")}));
    browser.wait_for_text("status 400, Bad: <img src=x><script>document.title=1</script>");
    assert_eq!(browser.evaluate("document.querySelectorAll('img, script, link').length"), 0);
    let locks =
        "[...document.querySelector('#verdicts').rows[2].cells].slice(0, 2).map(cell => cell.textContent)";
    assert_eq!(browser.evaluate(locks), json!(["Safe for locks and leaders", "no"]));
    assert_eq!(
        browser.evaluate("[...document.querySelectorAll('.bar')].filter(bar => bar.offsetWidth).length"),
        3
    );
}

#[test]
fn delayed_writes_are_deleted_after_the_run() {
    let store = TestStore::new();
    let stack = store.path().with_extension("toml");
    let text = format!("store = \"{}\"\n[[layer]]\nbatch = {{ mode = \"write-behind\" }}\n", store.url());
    fs::write(&stack, text).expect("the stack is written");
    let config = stack.to_str().expect("a path in UTF-8");
    // The cases of C8 leave values behind.
    let outcome =
        run(&mut leasehold(["conformance", config, "--effort", "light", "--filter", "C8"])).expect(0);
    assert!(outcome.stdout.contains(" passed, 0 failed, "), "{}", outcome.stdout);
    assert_eq!(store.run(["ls", "_conformance/"]).expect(0).stdout, "");
}

#[test]
fn invalid_options_are_refused_before_any_write() {
    let store = TestStore::missing();
    for (arguments, words) in [
        (&["--filter", "no such text"][..], "--list"),
        (&["--skip", "no_such_case=because"], "no case \"no_such_case\""),
        (&["--skip", "no_reason"], "needs a reason"),
        (&["--timeout", "soon"], "--timeout"),
        (&["--require", "everything"], "locks"),
        (&["--clients", "1"], "--clients"),
        (&["--list", "mem:"], "cannot be used with"),
    ] {
        let outcome = store.run([&["conformance"], arguments].concat()).expect(2);
        assert!(outcome.stderr.contains(words), "{}", outcome.stderr);
    }
    assert!(!store.path().exists());
    run(&mut leasehold(["conformance"])).expect_error(2, "no store is given");
}

#[test]
fn list_and_run_select_the_same_cases() {
    let outcome = run(&mut leasehold(["conformance", "mem:", "--filter", "C9"])).expect(0);
    let summary = format!("{} passed, 0 failed, 1 skipped", c9_cases().len() - 1);
    assert!(outcome.stdout.contains(&summary), "{}", outcome.stdout);
}
