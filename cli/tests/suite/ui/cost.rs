//! Counts the requests that an open page sends to a bucket.

use std::fs::File;

use futures_util::{StreamExt, stream};

use crate::support::{
    admin::{Admin, OPTIONS},
    run,
    site::Site,
    ui::{HEALTHY, Ui},
    wait_for,
};

/// The requests of one update that are 100 in a minute, with the default interval.
const MAX_REQUESTS: u64 = 100 / 12;

#[test]
fn update_without_changes_sends_few_requests() {
    let site = Site::new();
    let directory = "--store fs:data?durable=false";
    site.run(&format!("init {directory}")).expect(0);
    let (server, address) =
        site.start(&format!("serve s3 {directory} --listen 127.0.0.1:0 --bucket data{OPTIONS}"));
    let bucket = format!("--store s3://data?endpoint=http://{address}");
    site.run(&format!("lock first {bucket} -- true")).expect(0);
    site.run(&format!("log create jobs --partitions 8 {bucket}")).expect(0);
    site.write("message", "job");
    let message = File::open(site.path("message")).unwrap();
    run(site.command(&format!("log append jobs {bucket}")).stdin(message)).expect(0);
    site.run(&format!("log consume jobs --group mailer --count 1 {bucket} -- true")).expect(0);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = &leasehold::open(&format!("fs:{}?durable=false", site.path("data"))).await.unwrap();
        let free = &store.get("data/_locks/first").await.unwrap().unwrap().bytes().await.unwrap();
        let copy = |number| async move {
            drop(
                store.put(leasehold::Key::new(format!("data/_locks/{number}")).unwrap(), free).await.unwrap(),
            )
        };
        stream::iter(1..1_000).for_each_concurrent(8, copy).await;
    });
    let ui = Ui::start(site.command(&format!("ui {bucket}")));
    let requests = || {
        let metrics = Admin::of(&server).wait_for_metrics(&[]);
        let counters = metrics.lines().filter(|line| line.starts_with("leasehold_requests_total{"));
        counters.map(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap()).sum::<u64>()
    };
    // The first update reads all records. On a busy machine, it leaves some to the next ones.
    let count = wait_for("an update is cheap", || {
        let before = requests();
        ui.wait_for(&[HEALTHY, ">up to date<"]);
        // Without requests, the server has repeated its last page. A request is counted at its end.
        Some(requests() - before).filter(|count| (6..=MAX_REQUESTS).contains(count))
    });
    println!("an update has sent {count} requests");
}
