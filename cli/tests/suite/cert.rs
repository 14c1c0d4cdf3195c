//! Tests of the command `cert`.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use crate::support::{Outcome, TestStore, leasehold, run};

fn cert(directory: &Path, arguments: &str) -> Outcome {
    run(leasehold(["cert"]).args(arguments.split(' ')).current_dir(directory))
}

#[test]
fn keys_are_private_and_never_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let read = |name: &str| fs::read(directory.join(name)).unwrap();
    for (arguments, key) in
        [("init", "ca.key"), ("member a.b localhost ::1", "a.b.key"), ("client c", "c.key")]
    {
        cert(directory, arguments).expect(0);
        assert_eq!(fs::metadata(directory.join(key)).unwrap().permissions().mode() & 0o777, 0o600);
        let before = read(key);
        cert(directory, arguments).expect_error(2, "exists already");
        assert_eq!(read(key), before);
    }
    let (key, certificate) = (read("c.key"), read("c.crt"));
    cert(directory, "renew c").expect(0);
    assert_eq!(read("c.key"), key);
    assert_ne!(read("c.crt"), certificate);
}

#[test]
fn mistakes_are_named_and_write_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    cert(directory, "client c").expect_error(2, "leasehold cert init");
    cert(directory, "init").expect(0);
    cert(directory, "member a localhost:7400").expect_error(2, "without a port");
    cert(directory, "client a/b").expect_error(2, "not a valid name");
    cert(directory, "renew ca").expect_error(2, "name of the CA");
    assert_eq!(fs::read_dir(directory).unwrap().count(), 2);
    cert(directory, "init --directory other").expect(0);
    fs::copy(directory.join("other/ca.crt"), directory.join("ca.crt")).unwrap();
    cert(directory, "client c").expect_error(2, "--directory of the new one");
}

#[test]
fn renew_with_hosts_replaces_those_of_a_member() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for arguments in ["init", "member a old.example", "client c"] {
        cert(directory, arguments).expect(0);
    }
    cert(directory, "member a new.example").expect_error(2, "`leasehold cert renew a new.example`");
    cert(directory, "renew c new.example").expect_error(2, "without hosts");
    for arguments in ["renew a new.example", "renew a"] {
        cert(directory, arguments).expect(0);
        let (_, pem) = x509_parser::pem::parse_x509_pem(&fs::read(directory.join("a.crt")).unwrap()).unwrap();
        let text = String::from_utf8_lossy(&pem.contents);
        assert!(text.contains("new.example") && !text.contains("old.example"), "{arguments}");
    }
}

#[test]
fn renew_after_the_drill_uses_the_new_authority() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for arguments in ["init", "member a a.example.com"] {
        cert(directory, arguments).expect(0);
    }
    let document = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/consensus.md")).unwrap();
    let (_, drill) = document.split_once("**Replace the CA.**").unwrap();
    let script = drill.split_once("```bash\n").unwrap().1.split_once("```").unwrap().0;
    let mut shell = TestStore::missing().program("sh");
    run(shell.args(["-ec", &script.replace("leasehold ", "\"$LH\" ")]).current_dir(directory)).expect(0);
    cert(directory, "renew a").expect(0);
}
