//! Tables from the documentation comments of structs and enums, as rustfmt lays them out.

/// A field or a variant.
#[derive(Default)]
struct Member<'a> {
    /// The line that declares it, without its visibility.
    declaration: &'a str,
    documentation: Vec<&'a str>,
    attributes: String,
}

/// Returns the names of the structs that refuse unknown fields, as those of all settings do.
pub(super) fn settings_structs(source: &str) -> Vec<String> {
    let name = |rest: &str| Some(rest.split_once("struct ")?.1.split(' ').next()?.to_owned());
    source.split("deny_unknown_fields").skip(1).filter_map(name).collect()
}

/// Returns a table of the settings in the struct `name`. Each field must have a comment.
pub(super) fn settings(source: &str, name: &str) -> String {
    let (attributes, fields) = definition(source, &format!("struct {name} {{"));
    if fields.is_empty() {
        return "There are no settings.\n".to_owned();
    }
    let mut table = "| setting | type | meaning |\n|---|---|---|\n".to_owned();
    for Member { declaration, documentation, attributes: own } in fields {
        assert!(!documentation.is_empty(), "`{declaration}` of {name} needs a comment");
        let (field, rust_type) = declaration.split_once(": ").unwrap();
        let field = own.split_once("rename = \"").map_or(field, |(_, rest)| rest.split_once('"').unwrap().0);
        let setting = if attributes.contains("kebab-case") { field.replace('_', "-") } else { field.into() };
        let required =
            if rust_type.starts_with("Option<") || own.contains("default") { "" } else { ", required" };
        table +=
            &format!("| `{setting}` | {}{required} | {} |\n", toml_type(rust_type), documentation.join(" "));
    }
    table
}

/// Returns a table of the variants of `ErrorKind`.
pub(super) fn error_kinds(source: &str) -> String {
    let mut table = "| kind | meaning |\n|---|---|\n".to_owned();
    for Member { declaration, documentation, .. } in definition(source, "enum ErrorKind {").1 {
        table += &format!("| `{declaration}` | {} |\n", documentation.join(" "));
    }
    table
}

/// Returns the line before `head`, and the members after it.
fn definition<'a>(source: &'a str, head: &str) -> (&'a str, Vec<Member<'a>>) {
    let (before, after) = source.split_once(head).unwrap_or_else(|| panic!("there is no `{head}`"));
    let (mut members, mut next) = (Vec::new(), Member::default());
    for line in after.lines().take_while(|line| *line != "}").map(str::trim).filter(|line| !line.is_empty()) {
        if let Some(text) = line.strip_prefix("///") {
            next.documentation.push(text.trim());
        } else if line.starts_with("#[") {
            next.attributes += line;
        } else {
            next.declaration = line.trim_start_matches("pub(super) ").trim_end_matches(',');
            members.push(std::mem::take(&mut next));
        }
    }
    (before.rsplit('\n').nth(1).unwrap(), members)
}

fn toml_type(rust_type: &str) -> &'static str {
    match rust_type.trim_start_matches("Option<").trim_end_matches('>') {
        "bool" => "boolean",
        "AllOrCount" => "boolean or number",
        "u8" | "u32" | "u64" | "usize" | "f64" => "number",
        "String" | "BatchMode" | "CacheMode" => "text",
        "PathBuf" => "path",
        "DurationText" => "duration",
        "SizeText" | "ByteSize" => "size",
        "Patterns" => "patterns",
        "Spanned<SourceSettings" => "text, table or list",
        "TlsSettings" => "table",
        list if list.starts_with("Vec<") => "list",
        other => panic!("{other} has no name in the reference"),
    }
}
