//! Runs the shell examples of the README and of `docs/`, and follows their links.
//!
//! Every block that is marked `sh` runs on its own, in an empty directory, with the command on the
//! path. Blocks marked `console` or `text` are not run.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use walkdir::WalkDir;

#[test]
fn shell_examples_in_documents_succeed() {
    let mut examples = 0;
    for document in documents() {
        for example in shell_examples(&fs::read_to_string(&document).unwrap()) {
            run(&document, &example);
            examples += 1;
        }
    }
    assert!(examples >= 5, "only {examples} examples were found");
}

#[test]
fn links_in_documents_have_targets() {
    let mut broken = Vec::new();
    for document in documents() {
        for link in links(&fs::read_to_string(&document).unwrap()) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { document.clone() } else { document.with_file_name(file) };
            if !target.exists() || !anchor.is_empty() && !anchors(&target).iter().any(|known| known == anchor)
            {
                broken.push(format!("{}: {link}", document.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn manual_lists_each_page() {
    let manual = root().join("docs");
    let contents = fs::read_to_string(manual.join("README.md")).unwrap();
    for document in documents() {
        let Ok(page) = document.strip_prefix(&manual) else { continue };
        let is_listed = links(&contents).any(|link| Path::new(link) == page);
        let is_decision = page.starts_with("internals/decisions");
        assert!(is_listed || is_decision || page == "README.md", "{page:?} is not listed");
    }
}

#[test]
fn each_stored_format_has_a_sample() {
    let formats = fs::read_to_string(root().join("docs/internals/formats.md")).unwrap();
    // The sample is the last column.
    let rows: Vec<_> = formats.lines().filter(|row| row.ends_with("| none |")).collect();
    assert!(rows.is_empty(), "{rows:#?}");
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the workspace")
}

fn documents() -> Vec<PathBuf> {
    let folders = [("", 1), ("examples", 1), ("docs", usize::MAX)];
    let entries =
        folders.into_iter().flat_map(|(name, depth)| WalkDir::new(root().join(name)).max_depth(depth));
    let paths = entries.map(|entry| entry.unwrap().into_path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

/// Returns the targets of the links within the repository.
fn links(markdown: &str) -> impl Iterator<Item = &str> {
    let targets = markdown.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://"))
}

/// Returns the anchors of the headings, as GitHub names them.
fn anchors(document: &Path) -> Vec<String> {
    let text = fs::read_to_string(document).unwrap().to_lowercase();
    let headings = text.lines().filter(|line| line.starts_with('#')).filter_map(|line| line.split_once(' '));
    let is_dropped = |character: char| !character.is_alphanumeric() && !"-_ ".contains(character);
    headings.map(|(_, title)| title.replace(is_dropped, "").replace(' ', "-")).collect()
}

fn shell_examples(markdown: &str) -> Vec<String> {
    let mut examples = Vec::new();
    let mut lines = markdown.lines();
    while let Some(line) = lines.next() {
        if line == "```sh" {
            examples.push(lines.by_ref().take_while(|line| *line != "```").collect::<Vec<_>>().join("\n"));
        }
    }
    examples
}

fn run(document: &Path, example: &str) {
    let directory = tempfile::tempdir().unwrap();
    let command = PathBuf::from(env!("CARGO_BIN_EXE_leasehold"));
    let mut path = command.parent().expect("a program is in a directory").as_os_str().to_owned();
    path.push(":");
    path.push(env::var_os("PATH").unwrap_or_default());
    let output = Command::new("bash")
        .args(["-euo", "pipefail", "-c", example])
        .current_dir(&directory)
        .env("PATH", path)
        .env("HOME", directory.path())
        .env_remove("LEASEHOLD_STORE")
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "an example of {} ends with {}:\n{example}\n--- output\n{}{}",
        document.display(),
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
}
