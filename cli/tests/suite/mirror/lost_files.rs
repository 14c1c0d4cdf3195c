//! A primary in a bucket that has lost objects, of which its replica has the last copy.

use crate::support::{bucket::Bucket, workspace::Workspace};

const LOG: &str = "for n in 1 2; do echo $n | $LH log append jobs; $LH log compact jobs; done
    for n in 3 4; do echo $n | $LH log append jobs; done";

#[test]
fn lost_objects_return_to_a_bucket() {
    let (bucket, workspace) = (Bucket::start(), Workspace::new("true"));
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run(&format!(
        r#"echo 'store = {{ home = "s3://tests/a", copies = ["s3://tests/b"] }}' > stack.toml
        {LOG}; $LH mirror run; rm -r "$objects"/a%/_cluster%/logs%/jobs%/0%/0%/s*"#
    ))
    .expect(0);
    run("$LH mirror run").expect(4);
    assert_eq!(run("$LH mirror verify --heal && $LH log read jobs").expect(0).stdout, "1\n2\n3\n4\n");
}
