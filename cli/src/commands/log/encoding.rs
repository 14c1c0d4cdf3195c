//! Messages as lines of JSON. Bytes that are not UTF-8 text are in Base64.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use leasehold::log::{DeadLetter, StoredMessage};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use crate::output;

/// The fields that `read` prints about the place of a message. An append replaces them.
const IGNORED_FIELDS: [&str; 5] = ["position", "offset", "time", "token", "dead_letter"];

/// The fields of a line that `append` reads.
#[derive(Deserialize)]
struct Fields {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

pub(super) fn to_json(message: &StoredMessage) -> Value {
    let mut json = json!({
        "position": message.position.to_string(),
        "offset": message.position.offset,
        "time": output::rfc3339(message.time),
        "token": message.token.get(),
    });
    for (name, bytes) in [("key", message.key.as_ref()), ("value", Some(&message.value))] {
        let Some(bytes) = bytes else { continue };
        match str::from_utf8(bytes) {
            Ok(text) => json[name] = text.into(),
            Err(_) => json[format!("{name}_base64")] = BASE64_STANDARD.encode(bytes).into(),
        }
    }
    if let Some(DeadLetter { log, group, position, attempts, cause, .. }) = message.dead_letter.as_deref() {
        json["dead_letter"] =
            json!({"log": log, "group": group, "position": position, "attempts": attempts, "cause": cause});
    }
    json
}

/// Returns the key and the value in a line of JSON, or what is wrong with it.
pub(super) fn from_json(line: &[u8]) -> Result<(Option<Vec<u8>>, Vec<u8>), String> {
    let fields: Fields = serde_json::from_slice(line).map_err(|error| {
        let reason = error.to_string().replace(" at line 1 column ", " at column ");
        format!(r#"the line is not an object of texts, such as {{"key":"a","value":"b"}}: {reason}"#)
    })?;
    if let Some(name) = fields.others.keys().find(|name| !IGNORED_FIELDS.contains(&name.as_str())) {
        return Err(format!("the field {name:?} would be lost; to store whole lines, use --input lines"));
    }
    let bytes = |name: &str, text: Option<String>, base64: Option<String>| match (text, base64) {
        (Some(_), Some(_)) => Err(format!("the line has both {name} and {name}_base64")),
        (None, Some(base64)) => {
            BASE64_STANDARD.decode(base64).map(Some).map_err(|_| format!("{name}_base64 is not Base64"))
        }
        (text, None) => Ok(text.map(String::into_bytes)),
    };
    let value = bytes("value", fields.value, fields.value_base64)?.ok_or("the line has no field value")?;
    Ok((bytes("key", fields.key, fields.key_base64)?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_read_prints_are_accepted() {
        let line = r#"{"position":"0/0/1","offset":1,"time":"2025-01-01T00:00:00Z","token":1,"key_base64":"/w==",
            "value":"-v","dead_letter":{"log":"a","group":"g","position":"0/0/0","attempts":2,"cause":"c"}}"#;
        assert_eq!(from_json(line.as_bytes()), Ok((Some(vec![0xff]), b"-v".to_vec())));
    }

    #[test]
    fn line_of_which_a_part_would_be_lost_is_refused() {
        for line in [
            r#"{"value":"a","headers":{}}"#,
            r#"{"value":"a","value":"b"}"#,
            r#"{"value":"a","value_base64":"Yg=="}"#,
            r#"{"value":"a"}{"value":"b"}"#,
            "{\"value\":\"a\"}\r{\"value\":\"b\"}",
            r#"{"value":{"a":1}}"#,
            r#"{"value":"a","key":1}"#,
            r#"["k",null,"a",null,"b"]"#,
        ] {
            assert!(from_json(line.as_bytes()).is_err(), "{line}");
        }
    }
}
