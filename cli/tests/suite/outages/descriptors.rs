//! Commands with few file descriptors.

use crate::support::workspace::Workspace;

/// Runs the commands that work on many values, with at most `limit` open files.
fn run_jobs(limit: u32, store: &str, further: &str) {
    Workspace::new(&format!(
        r#"
ulimit -n {limit}
echo 'store = {store}' > stack.toml
for folder in $(seq 900); do mkdir -p site/$folder; for name in a b c; do echo $folder > site/$folder/$name; done; done
$LH init; $LH init backup; $LH init new
$LH import site; sed -i s/$/0/ site/*/*; $LH lock outer -- $LH import site --replace
$LH log create jobs --partitions 200; seq 2000 | $LH log append jobs
$LH log consume jobs --group all --count 20 -- true
{further}
$LH maintain; $LH snapshot create backup; $LH check --read --repository backup
$LH --store new snapshot restore backup; $LH --store new export copy; diff -r site copy
$LH migrate new newer --offline; $LH del -r 1; $LH log delete jobs --force
"#
    ));
}

#[test]
#[ignore = "slow"]
fn commands_on_two_directories_need_256_descriptors() {
    run_jobs(256, r#"{ home = "fs:a", copies = ["fs:b"] }"#, "$LH mirror run");
}

#[test]
#[ignore = "slow"]
fn commands_on_16_directories_need_1024_descriptors() {
    let partitions = Vec::from_iter((0..16).map(|number| format!("fs:p{number}")));
    run_jobs(1024, &format!("{{ partitions = {partitions:?} }}"), "");
}
