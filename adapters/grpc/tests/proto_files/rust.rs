//! Reads the definitions of the types that derive traits of `prost`, and of the calls.

use std::collections::BTreeMap;

use crate::{Definitions, files, read_code, repository, words};

/// The package of all services, and of the messages that several crates use.
const PACKAGE: &str = "leasehold.v1";
/// The folders of the crates with messages, and the package of each.
const CRATES: [(&str, &str); 3] =
    [("adapters/grpc", PACKAGE), ("adapters/remote", PACKAGE), ("adapters/raft", "leasehold.group.v1")];

pub(crate) fn definitions() -> Definitions {
    let mut definitions = Definitions::new();
    for (folder, package) in CRATES {
        let mut paths = files(&repository().join(folder).join("src"), "rs");
        paths.retain(|path| !path.ends_with("tests.rs"));
        let sources: Vec<_> = paths.iter().map(|path| read_code(path)).collect();
        let types =
            sources.iter().flat_map(|code| code.split("#[derive(").skip(1).filter_map(parse_type)).collect();
        let source = Crate { package, sources: &sources, types };
        definitions.extend(source.types.iter().flat_map(|(name, item)| source.define_type(name, item)));
        definitions.extend(sources.iter().flat_map(|code| source.define_calls(code)));
    }
    definitions
}

struct Crate<'a> {
    package: &'a str,
    sources: &'a [String],
    types: BTreeMap<&'a str, ProstType<'a>>,
}

struct ProstType<'a> {
    /// The trait of `prost` that the type derives.
    derived: &'a str,
    /// The code between the braces.
    body: &'a str,
}

/// Parses the code after `#[derive(`. Returns `None` if it derives no trait of `prost`.
fn parse_type(code: &str) -> Option<(&str, ProstType<'_>)> {
    let (traits, code) = code.split_once(")]")?;
    let derived =
        words(traits).into_iter().find(|name| ["Message", "Oneof", "Enumeration"].contains(name))?;
    let (header, code) = code.split_once('{')?;
    Some((words(header).pop()?, ProstType { derived, body: code.split_once('}')?.0 }))
}

impl Crate<'_> {
    fn define_type(&self, name: &str, item: &ProstType<'_>) -> Vec<String> {
        let full_name = self.qualify(name);
        match item.derived {
            "Message" => {
                let fields = self.fields(item.body).into_iter();
                let fields = fields.map(|field| format!("field {full_name}.{field}"));
                fields.chain([format!("message {full_name}")]).collect()
            }
            "Enumeration" => {
                let words = words(item.body);
                let values = words.chunks(2).map(|variant| {
                    let value = snake_case(&format!("{name}{}", variant[0])).to_uppercase();
                    format!("value {full_name}.{value} = {}", variant[1])
                });
                values.chain([format!("enum {full_name}")]).collect()
            }
            // The variants of a oneof are fields of the message that contains it.
            _ => Vec::new(),
        }
    }

    /// Returns the fields of a message, or the variants of a oneof, as `name = number: type`.
    fn fields(&self, body: &str) -> Vec<String> {
        body.split("#[prost(").skip(1).flat_map(|code| self.field(code)).collect()
    }

    /// Parses the code after `#[prost(`.
    fn field(&self, code: &str) -> Vec<String> {
        let (attribute, declaration) = code.split_once(")]").unwrap();
        let declaration = words(declaration);
        let name = declaration.iter().find(|word| !["pub", "crate", "super"].contains(word)).unwrap();
        let name = snake_case(name);
        let kind = |word: &str| match word {
            "message" => self.qualify(declaration.last().unwrap()),
            scalar => scalar.to_owned(),
        };
        let attribute = words(attribute);
        let (kind, number) = match attribute[..] {
            ["oneof", oneof, "tags", ref numbers @ ..] => {
                let variants = self.fields(self.types[oneof].body);
                // prost writes a variant whose number is not listed, but does not read it.
                let numbers_of_variants: Vec<_> = variants.iter().map(|field| words(field)[1]).collect();
                assert_eq!(numbers, numbers_of_variants, "the tags of {oneof}");
                return variants.iter().map(|field| format!("{field} in {name}")).collect();
            }
            ["btree_map", key, value, "tag", number] => (format!("map {key} {}", kind(value)), number),
            // A single message is always optional.
            ["message", "optional", "tag", number] => (kind("message"), number),
            ["enumeration", name, ref label @ .., "tag", number] => {
                (labeled(label, &self.qualify(name)), number)
            }
            ["bytes", "bytes" | "vec", ref label @ .., "tag", number] => (labeled(label, "bytes"), number),
            [word, ref label @ .., "tag", number] => (labeled(label, &kind(word)), number),
            _ => panic!("the field {name} has an unknown attribute: {attribute:?}"),
        };
        vec![format!("{name} = {number}: {kind}")]
    }

    /// Returns the calls of a file: those in the macro `calls!`, or in one `impl Request`.
    fn define_calls(&self, code: &str) -> Vec<String> {
        let Some((before, after)) = code.split_once("const PATH: &'static str = ") else { return Vec::new() };
        let path = after.split('"').nth(1).unwrap();
        let Some((_, list)) = after.split_once("calls! {") else {
            let response = words(after.split_once("type Response").unwrap().1)[0];
            return vec![self.define_call(path, words(before).last().unwrap(), response)];
        };
        let list = words(list.split_once('}').unwrap().0);
        list.chunks(3).map(|call| self.define_call(&format!("{path}{}", call[0]), call[1], call[2])).collect()
    }

    fn define_call(&self, path: &str, request: &str, response: &str) -> String {
        // The method with which the server answers shows which side is a stream.
        let arm = format!(" {request}::PATH =>");
        let answer = self.sources.iter().find_map(|code| code.split_once(&arm)).map_or("", |(_, rest)| rest);
        let methods = [(".unary(", "", ""), (".requests(", "stream ", ""), (".responses(", "", "stream ")];
        let found =
            methods.iter().filter_map(|(name, input, output)| Some((answer.find(name)?, *input, *output)));
        // Only the stream of calls has no arm.
        let (_, input, output) = found.min().unwrap_or((0, "stream ", "stream "));
        format!("rpc {path}: {input}{} -> {output}{}", self.qualify(request), self.qualify(response))
    }

    fn qualify(&self, name: &str) -> String {
        format!("{}.{name}", if self.types.contains_key(name) { self.package } else { PACKAGE })
    }
}

/// Returns a type with its label, such as `repeated string`.
fn labeled(label: &[&str], kind: &str) -> String {
    [label, &[kind]].concat().join(" ")
}

fn snake_case(name: &str) -> String {
    let mut result = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !result.is_empty() {
            result.push('_');
        }
        result.push(letter.to_ascii_lowercase());
    }
    result
}
