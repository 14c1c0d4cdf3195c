//! Tests that the pages in `docs/reference` agree with the code.
//!
//! A line such as `<!-- generated: commands -->` starts a part of a page that comes from the code.
//! To write these parts again, set `LEASEHOLD_WRITE_REFERENCE=1`, and run these tests.

mod commands;
mod definitions;

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

use walkdir::WalkDir;

use crate::{commands::manual::STORES_HELP, exit};

const START: &str = "<!-- generated: ";
const END: &str = "<!-- end -->\n";

#[test]
fn generated_parts_are_current() {
    let mut outdated = Vec::new();
    for path in fs::read_dir(root().join("docs/reference")).unwrap().map(|entry| entry.unwrap().path()) {
        let page = fs::read_to_string(&path).unwrap();
        let current = regenerate(&page);
        match env::var_os("LEASEHOLD_WRITE_REFERENCE") {
            _ if page == current => {}
            Some(_) => fs::write(&path, current).unwrap(),
            None => outdated.push(path),
        }
    }
    assert!(outdated.is_empty(), "{outdated:?} differ from the code; set LEASEHOLD_WRITE_REFERENCE=1");
}

#[test]
fn each_struct_of_settings_is_on_a_page() {
    let pages = page("stack-files.md") + &page("node-files.md");
    let is_settings = |path: &PathBuf| {
        let path = path.strip_prefix(root()).unwrap().with_extension("");
        path.starts_with("stack/src/stack") || path.starts_with("cli/src/raft_member")
    };
    let mut names = Vec::new();
    for path in product_files().filter(is_settings) {
        names.extend(definitions::settings_structs(&product_code(&path)));
    }
    assert!(names.len() > 20, "{names:?}");
    names.retain(|name| !pages.contains(&format!(" {name} -->")));
    assert!(names.is_empty(), "no page lists the settings of {names:?}");
}

#[test]
fn each_environment_variable_is_on_its_page() {
    const PREFIXES: [&str; 7] = ["AWS_", "AZURE_", "ETCDCTL_", "GOOGLE_", "LEASEHOLD_", "NOTIFY_", "PG"];
    let is_variable = |text: &&str| {
        PREFIXES.iter().any(|prefix| text.len() > prefix.len() && text.starts_with(prefix))
            && text.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_')
    };
    let code: String = product_files().map(|path| product_code(&path)).collect();
    let (used, page): (BTreeSet<_>, _) =
        (code.split('"').filter(is_variable).collect(), page("environment.md"));
    let listed: BTreeSet<_> = page.split('`').filter(is_variable).collect();
    let missing: Vec<_> = used.difference(&listed).collect();
    assert!(missing.is_empty(), "environment.md lacks {missing:?}");
    // Libraries read some of the variables of other projects.
    let unused: Vec<_> = listed.difference(&used).filter(|name| name.starts_with("LEASEHOLD_")).collect();
    assert!(unused.is_empty(), "no code uses {unused:?}");
}

#[tokio::test]
async fn each_url_parameter_is_in_the_help() {
    for (url, heading) in [
        ("fs:data", "fs:"),
        ("s3://bucket", "s3:"),
        ("r2://account/bucket", "r2:"),
        ("leasehold://127.0.0.1", "leasehold:"),
        #[cfg(feature = "etcd")]
        ("etcd://127.0.0.1/app", "etcd:"),
    ] {
        // The URL is refused before anything is opened, and the error lists the parameters.
        let error = leasehold::open(&format!("{url}?unknown=1")).await.unwrap_err();
        let (_, known) = error.message().split_once("use one of: ").unwrap_or_else(|| panic!("{error}"));
        let help = STORES_HELP.split("\n\n").find(|part| part.starts_with(heading)).unwrap();
        for name in known.split(", ") {
            assert!(help.contains(&format!(" {name}=")), "the help for {heading} lacks {name}");
        }
    }
}

/// Returns `page` with the current text in each generated part.
fn regenerate(page: &str) -> String {
    let mut parts = page.split(START);
    let mut current = parts.next().unwrap().to_owned();
    for part in parts {
        let (request, rest) = part.split_once(" -->\n").unwrap();
        let (_, rest) = rest.split_once(END).unwrap();
        current += &format!("{START}{request} -->\n\n{}\n{END}{rest}", generate(request));
    }
    current
}

fn generate(request: &str) -> String {
    let source = |path| fs::read_to_string(root().join(path)).unwrap();
    match request.split(' ').collect::<Vec<_>>()[..] {
        ["commands"] => commands::all(),
        ["exit-codes"] => format!("```text\n{}\n```\n", exit::HELP),
        ["urls"] => commands::topic("stores"),
        ["error-kinds", path] => definitions::error_kinds(&source(path)),
        ["settings", path, name] => definitions::settings(&source(path), name),
        _ => panic!("{request:?} cannot be generated"),
    }
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join("docs/reference").join(name)).unwrap()
}

/// Returns the Rust files of the workspace, except those of tests and their tools.
fn product_files() -> impl Iterator<Item = PathBuf> {
    const OTHERS: [&str; 8] = [
        "benches",
        "examples",
        "fuzz",
        "node_modules",
        "reference_pages",
        "released_flags",
        "simulation",
        "target",
    ];
    let is_product = |name: &str| !name.starts_with('.') && !name.contains("test") && !OTHERS.contains(&name);
    let entries = WalkDir::new(root()).min_depth(1).into_iter();
    let entries =
        entries.filter_entry(move |entry| is_product(&entry.path().file_stem().unwrap().to_string_lossy()));
    entries.map(|entry| entry.unwrap().into_path()).filter(|path| path.extension() == Some("rs".as_ref()))
}

/// Returns the content of a file without its tests.
fn product_code(path: &Path) -> String {
    fs::read_to_string(path).unwrap().split("\nmod tests {").next().unwrap().to_owned()
}
