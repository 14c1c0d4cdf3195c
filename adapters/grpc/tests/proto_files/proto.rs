//! Reads the definitions of the `.proto` files. Fails on syntax that it does not know.

use crate::{Definitions, files, read_code, repository, words};

pub(crate) fn definitions() -> Definitions {
    let mut definitions = Definitions::new();
    for path in files(&repository().join("adapters/grpc/proto"), "proto") {
        let code = read_code(&path);
        let mut package = "";
        // The kinds and names of the open blocks, the outermost first.
        let mut blocks: Vec<(&str, &str)> = Vec::new();
        for statement in code.trim().split_inclusive([';', '{', '}']) {
            let words = words(statement);
            let definition = match (&blocks[..], &words[..]) {
                ([], ["syntax", "proto3"] | ["import", ..]) | ([_], ["reserved", ..]) => None,
                ([], ["package", name]) => {
                    package = name;
                    None
                }
                ([], [kind @ ("message" | "enum"), name]) => Some(format!("{kind} {package}.{name}")),
                ([], ["service", _]) | ([("message", _)], ["oneof", _]) | (_, []) => None,
                ([("service", service)], ["rpc", name, types @ ..]) => {
                    Some(format!("rpc /{package}.{service}/{name}: {}", signature(package, types)))
                }
                ([("enum", name)], [value, number]) => {
                    Some(format!("value {package}.{name}.{value} = {number}"))
                }
                ([("message", message), oneof @ ..], [kind @ .., name, number]) => {
                    let oneof = oneof.first().map(|(_, name)| format!(" in {name}")).unwrap_or_default();
                    let kind: Vec<_> = kind.iter().map(|word| qualify(package, word)).collect();
                    Some(format!("field {package}.{message}.{name} = {number}: {}{oneof}", kind.join(" ")))
                }
                _ => panic!("{path:?} has an unknown statement: {statement}"),
            };
            definitions.extend(definition);
            if statement.ends_with('{') {
                blocks.push((words[0], words[1]));
            } else if statement.ends_with('}') {
                blocks.pop();
            }
        }
    }
    definitions
}

/// Returns the types of the request and the response of a call.
fn signature(package: &str, words: &[&str]) -> String {
    let convert = |word: &&str| if *word == "returns" { "->".into() } else { qualify(package, word) };
    words.iter().map(convert).collect::<Vec<_>>().join(" ")
}

/// Adds the package to the name of a message. Returns other words unchanged.
fn qualify(package: &str, word: &str) -> String {
    if word.starts_with(char::is_uppercase) { format!("{package}.{word}") } else { word.to_owned() }
}
