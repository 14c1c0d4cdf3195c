//! The file of an SQLite store after the command has ended.

use std::fs;

use crate::site::Site;

/// A backup that copies only the database file would lose the writes in its `-wal` file.
#[test]
fn database_file_alone_has_all_writes() {
    let site = Site::new();
    let run = |database: &str, arguments: &str| site.run(&format!("--store sqlite:{database} {arguments}"));
    run("app.db", "init").expect(0);
    let writes = [
        ("put a 1", "a"),
        ("lock job -- true", "_locks/job"),
        ("elect chief -- true", "_cluster/elections/chief/leader"),
    ];
    // In about a quarter of their runs, `lock` and `elect` end while another thread has a handle.
    for (number, (write, key)) in writes.into_iter().cycle().take(60).enumerate() {
        run("app.db", write).expect(0);
        let copy = format!("{number}.db");
        fs::copy(site.path("app.db"), site.path(&copy)).unwrap();
        let get = format!("get {key}");
        assert_eq!(run(&copy, &get).stdout, run("app.db", &get).expect(0).stdout, "{write}");
    }
}
