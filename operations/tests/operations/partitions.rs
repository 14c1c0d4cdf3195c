//! Moves of partitions, and keys that are in the wrong store.

use leasehold_operations::partitions::MovePartitions;

use crate::fixture::*;

#[test]
fn first_move_of_partitions_needs_all_namespaces() {
    let (site, app) = setup("{ partitions = [<data>, <second>] }", &[NAMESPACE]);
    site.at("data").put("other/a", "1");
    app.put("a", "1").move_partitions().is_refused(r#""other/a" is in another one"#);
}

#[test]
fn key_in_the_wrong_partition_fails_a_copy() {
    let (site, app) = setup(PARTITIONS, &[]);
    app.put("a", "1");
    site.at("data").put_unchecked("stray", "1");
    site.at("other").put_unchecked("stray", "1");
    app.save("backup").fails().mentions("hides keys");
    app.migrate("new").fails().mentions("hides keys");
}

#[test]
fn accepted_partition_leaves_the_snapshots_of_lost_keys() {
    // Only one of the stores has the record of the snapshots.
    for lost in ["data", "other"] {
        let (site, app) = setup(PARTITIONS, &[]);
        app.put_twenty("", "").save("backup").succeeds();
        site.copy(lost, "image");
        let whole = app.put_twenty("new/", "").save("backup").report();
        site.rename("image", lost);
        MovePartitions { accept_table: true, ..app.move_partitions() }.succeeds();
        app.save("backup").succeeds();
        app.prune("backup", 1).succeeds();
        assert_eq!(site.at("backup").verify_snapshot(&whole.id).report().snapshot.values, 40);
    }
}
