//! The command `maintain`.

use std::process::Stdio;

use leasehold::coordination::{Leases, Node};
use serde_json::Value;

use crate::support::{
    Outcome, Running,
    workspace::{NESTED, Workspace},
};

const REGIONS: &str = r#"
for r in eu us; do
    echo "store = { region = '$r', regions = [{ name = 'eu', url = 'fs:eu' }, { name = 'us', url = 'fs:us', keys = 'us/**' }] }" > $r.toml
done
$LH init eu.toml && $LH --store us.toml put us/a 1
"#;

/// Returns the kind of each part, with `!` if it has failed.
fn parts(outcome: &Outcome) -> Vec<String> {
    let name = |part: Value| {
        format!("{}{}", part["part"].as_str().unwrap(), if part["complete"] == true { "" } else { "!" })
    };
    outcome.json_lines().into_iter().map(name).collect()
}

#[test]
fn maintain_nested_stack_runs_each_part() {
    let workspace = Workspace::new(NESTED);
    let before = workspace.files();
    let plan = workspace.run("$LH maintain -n").expect(0).stdout;
    assert!(plan.contains("log jobs: would compact") && plan.contains(": would move 1 value"), "{plan}");
    workspace.assert_unchanged(&before);

    let first = workspace.run("$LH maintain stack.toml --json").expect(0);
    assert_eq!(parts(&first), ["log", "blocks", "partitions", "tier", "mirror"]);
    assert_eq!(first.json_lines()[3]["result"]["moved"], 1);

    workspace.run("rm copy/b; find blocks1/_cluster% -type f -delete").expect(0);
    assert!(workspace.run("$LH maintain -n").expect(0).stdout.contains("blocks jobs: would restore 1 copy"));
    let second = workspace.run("$LH maintain --json").expect(0).json_lines();
    assert_eq!((&second[1]["result"]["restored"], &second[4]["result"]["copied"]), (&1.into(), &1.into()));
    workspace.run("$LH check --read").expect(0);
}

#[test]
fn maintain_failing_part_does_not_stop_the_others() {
    let workspace = Workspace::new(NESTED);
    workspace.run("seq 2 | $LH log append other; $LH put --force _cluster/logs/broken/settings x").expect(0);
    workspace.run("rm copy/b; mv cold1 away").expect(0);
    let outcome = workspace.run("$LH maintain --json").expect(4);
    assert_eq!(parts(&outcome), ["store!", "log!", "log", "blocks", "log", "tier!", "mirror"]);
    assert!(outcome.stderr.ends_with("3 of 7 parts failed\n"), "{outcome:?}");
    assert!(workspace.path("copy/b").exists());
}

#[test]
fn maintain_applies_the_retention_in_all_namespaces() {
    let workspace = Workspace::new(
        r#"
        echo 'store = "fs:data"' > stack.toml
        { cat stack.toml; echo 'layer = [{ namespace = { name = "app" } }]'; } > app.toml
        for store in stack.toml app.toml; do
            $LH init $store; $LH --store $store log create jobs --remove-consumed
            seq 3 | $LH --store $store log append jobs
            $LH --store $store log move-group jobs mailer --to end
        done
        $LH init && $LH log create gone && $LH log delete gone"#,
    );
    let removed = "compacted; the retention removed 3 messages";
    let printed = workspace.run("$LH maintain").expect(0).stdout;
    assert_eq!(printed, format!("log jobs: {removed}\nlog app/jobs: {removed}\n"));
}

#[test]
fn maintain_removes_only_long_dead_workers() {
    let workspace = Workspace::new("echo 'store = \"fs:data\"' > stack.toml; $LH init; $LH log create jobs");
    let group = "_cluster/logs/jobs/0/groups/mailer";
    workspace.run(&format!(
        "{{ cat stack.toml; echo 'layer = [{{ namespace = {{ name = \"{group}\" }} }}]'; }} > group.toml"
    ));
    // Nodes of the cluster have the same records as workers, and stay.
    for (store, node) in [("group.toml", "old"), ("stack.toml", "node"), ("group.toml", "recent")] {
        let mut join =
            workspace.shell(&format!("exec $LH --store {store} cluster join --node {node} --ttl 10m --json"));
        join.stdin(Stdio::piped());
        Running::start(join).next_line();
        // Without the time of the node in it, the age of the file decides.
        workspace
            .run(&format!("$LH --store {store} put _cluster/members/heartbeats/{node} x --force"))
            .expect(0);
        if node == "node" {
            workspace.age("data/_cluster%");
        }
    }
    let plan = workspace.run("$LH maintain -n").expect(0).stdout;
    assert!(plan.ends_with(&format!("workers {group}: would remove 1 dead worker\n")), "{plan}");
    assert_eq!(workspace.run("$LH maintain --json").expect(0).json_lines()[1]["result"]["removed"], 1);
    let nodes = workspace.run("$LH ls --all | grep /members/nodes/").expect(0).stdout;
    assert_eq!(nodes, format!("{group}/_cluster/members/nodes/recent\n_cluster/members/nodes/node\n"));
}

#[tokio::test]
async fn maintain_runs_in_one_region_at_a_time() {
    let workspace = Workspace::new(REGIONS);
    workspace.run("rm eu/us%/a").expect(0);
    let first = leasehold::open(workspace.path("eu").to_str().unwrap()).await.unwrap();
    let leases =
        Leases::connect(first.namespace("_leasehold/maintenance").unwrap(), Node::new("host-2").unwrap());
    let lease = leases.await.unwrap().acquire("leasehold-maintain").await.unwrap();
    for region in ["eu", "us"] {
        workspace.run(&format!("$LH maintain {region}.toml")).expect_error(75, "host-2 maintains the store");
    }
    assert_eq!(workspace.run("$LH maintain us.toml --quiet").expect(75).stderr, "");
    assert!(!workspace.path("eu/us%/a").exists());

    lease.release().await.unwrap();
    assert_eq!(parts(&workspace.run("$LH maintain us.toml --json").expect(0)), ["mirror"]);
    assert!(workspace.path("eu/us%/a").exists());
    workspace.run("$LH check eu.toml --read").expect(0);
}

#[test]
fn maintain_and_check_refuse_a_member_or_a_missing_store() {
    let workspace = Workspace::new(REGIONS);
    for command in ["maintain", "check"] {
        workspace.run(&format!("$LH {command} fs:us")).expect_error(2, "only a part of a combined store");
        workspace.run(&format!("$LH {command} fs:none")).expect_error(2, "none");
    }
    assert!(workspace.run("$LH init new -q; $LH maintain new").expect(0).stdout.contains("nothing to do"));
}
