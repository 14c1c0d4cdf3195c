//! Tests of the search for originals.

use super::*;

#[test]
fn recorded_name_selects_no_other_server() {
    let stack = Stack::from_url("s3://clone/a?region=x&endpoint=http://own").unwrap();
    let url = |name: &str| stack.url_of_original(name, "s3://clone/a?endpoint=http://own");
    assert_eq!(url("s3://live/b?endpoint=http://own").unwrap(), "s3://live/b?region=x&endpoint=http://own");
    assert_eq!(
        url("s3://live/a b?endpoint=http://own").unwrap(),
        "s3://live/a b?region=x&endpoint=http://own"
    );
    for name in ["s3://live?endpoint=http://other", "s3://live", "etcd://a?endpoint=http://own", "fs:/live"] {
        assert_eq!(url(name), None, "{name}");
    }
}
