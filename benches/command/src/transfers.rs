//! Compares transfers to and from MinIO with rclone, and a restore with restic.

use std::{cell::Cell, fs, path::Path, process::Command};

use leasehold_bench_comparison::{Comparison, Metric};

use crate::{
    programs::{Server, create_store, expect_success, leasehold, rclone, write_files},
    proxy::{DELAY, Proxy},
    s3_client::BUCKET,
};

/// The rate of each connection to a distant bucket, in bytes per second.
const FAR_RATE: u64 = 25_000_000;

/// Returns whether all goals are met.
pub(crate) fn compare_with_rclone(directory: &Path) -> bool {
    let minio = Server::minio(&directory.join("transfers"));
    let far = Proxy::start_with(&minio.address, DELAY, Some(FAR_RATE));
    write_files(&directory.join("large"), 1, 320 << 20);
    write_files(&directory.join("small"), 1_000, 4 << 10);
    let mut all_goals_met = true;
    for (distance, address, goals) in
        [("near", &minio.address, [1.0; 6]), ("far", &far.address, [0.8, 0.6, 0.7, 1.0, 0.7, 1.0])]
    {
        let url = format!("s3://{BUCKET}/leasehold?endpoint=http://{address}");
        let works = [
            ("put 320 MiB", "put large @large/0", "copyto --ignore-times large/0 REMOTE/large"),
            ("get 320 MiB", "get large -o OUT", "copyto REMOTE/large OUT"),
            ("import 1,000 files", "import small --prefix NEW/", "copy --transfers=32 small REMOTE/NEW"),
            (
                "the same import again",
                "import small --prefix OLD/",
                "copy --transfers=32 --checksum small REMOTE/OLD",
            ),
            ("export 1,000 files", "export OUT --prefix OLD/", "copy --transfers=32 REMOTE/OLD OUT"),
            (
                "the same export again",
                "export out/a --prefix OLD/",
                "copy --transfers=32 --checksum REMOTE/OLD out/b",
            ),
        ];
        for ((name, own, peer), goal) in works.into_iter().zip(goals) {
            let rounds = Cell::new(0);
            let run = |mut command: Command, line: &str| {
                let round = format!("{distance}-{}", rounds.replace(rounds.get() + 1));
                let line = line.replace("REMOTE", &format!(":s3:{BUCKET}/rclone")).replace("OLD", "old");
                let line = line.replace("NEW", &round).replace("OUT", &format!("out/{round}"));
                expect_success(command.args(line.split(' ')).current_dir(directory));
            };
            fs::create_dir(directory.join("out")).unwrap();
            all_goals_met &= Comparison::new(format!("{distance}: {name}"), 1, 1)
                .contender("leasehold", |_, _| run(leasehold(&url), own))
                .contender("rclone", |_, _| run(rclone(address), peer))
                .goal("rclone", Metric::Rate, 1.0 / goal)
                .run();
            fs::remove_dir_all(directory.join("out")).unwrap();
        }
    }
    all_goals_met
}

/// Returns whether the goal is met.
pub(crate) fn compare_with_restic(directory: &Path) -> bool {
    write_files(&directory.join("values/small"), 10_000, 4 << 10);
    write_files(&directory.join("values/large"), 20, 8 << 20);
    let [source, repository] = ["source", "snapshots"].map(|name| create_store(&directory.join(name)));
    let restic = |arguments: &[&str]| {
        let mut command = Command::new("restic");
        command.env("RESTIC_PASSWORD", "benchmark").args(["--no-cache", "--repo", "restic"]);
        expect_success(command.args(arguments).current_dir(directory));
    };
    expect_success(leasehold(&source).arg("import").arg(directory.join("values")));
    expect_success(leasehold(&source).args(["snapshot", "create", &repository]));
    restic(&["init"]);
    restic(&["backup", "values"]);
    expect_success(&mut Command::new("sync"));
    let rounds = Cell::new(0);
    let target = || format!("{}/restored-{}", directory.display(), rounds.replace(rounds.get() + 1));
    Comparison::new("restore 10,020 values", 1, 1)
        .contender("leasehold", |_, _| {
            expect_success(leasehold(&format!("fs:{}", target())).args(["snapshot", "restore", &repository]));
        })
        .contender("restic and sync", |_, _| {
            restic(&["restore", "latest", "--target", &target()]);
            expect_success(&mut Command::new("sync"));
        })
        .goal("restic and sync", Metric::Rate, 1.0 / 0.8)
        .run()
}
