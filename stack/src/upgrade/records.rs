//! The records of preview 1 and their current form, without input or output.
//!
//! A record is recognized by its key and by all of its fields. No current record matches.

use leasehold_core::{Key, safety::InternalFolder};
use serde::Serialize;
use serde_json::{Map, Value};

/// The size of the largest record, which is a shard map, with its header.
pub(super) const MAX_RECORD_BYTES: u64 = 41 << 20;

const OLD_FENCED: &str = "leasehold-guarded/1 ";
const FENCED: &str = "leasehold-fenced/1 ";

/// The tag of a converted part of an upload. A part that is sent again gets a greater one.
const PART_TAG: &str = "00000000000-upgraded";

type Object = Map<String, Value>;

/// The conversion of one value.
#[derive(Debug)]
pub(super) enum Change {
    /// The value gets this content.
    Content(Vec<u8>),
    /// The value moves to this key.
    Key(String),
}

/// The role of a value, as its key shows it. A `namespace` is empty or ends in `/`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind<'a> {
    /// A value of an application, which may be fenced.
    Application,
    /// An internal value whose format is the same, or which only newer programs write.
    Unchanged,
    /// The result of the test of the store, which old programs write before their first record.
    Preflight {
        namespace: &'a str,
    },
    /// A lease, the leader of an election, a session or a lock.
    Lease {
        namespace: &'a str,
        name: &'a str,
    },
    Proclamation,
    ShardMap {
        namespace: &'a str,
    },
    Topology,
    Request,
    IdRange,
    Member {
        namespace: &'a str,
        node: &'a str,
    },
    Heartbeat {
        namespace: &'a str,
        node: &'a str,
    },
    /// A bucket of the S3 endpoint.
    Bucket,
    Upload,
    Part {
        key: &'a str,
    },
}

impl<'a> Kind<'a> {
    pub(super) fn of(key: &'a Key) -> Self {
        let key = key.as_str();
        let Some(folder) = InternalFolder::of(key) else { return Self::Application };
        let outer = key.split('/').take_while(|segment| *segment != folder.name());
        let (namespace, path) = key.split_at(outer.map(|segment| segment.len() + 1).sum());
        match path.split('/').collect::<Vec<_>>()[..] {
            ["_locks", ".certification", "verdict-1"] => Self::Preflight { namespace },
            ["_locks", ".certification" | ".preflight" | ".runs", ..] => Self::Unchanged,
            ["_locks", ..] => Self::Lease { namespace, name: &path["_locks/".len()..] },
            ["_cluster", "elections", _, "leader"] => {
                Self::Lease { namespace, name: &path["_cluster/elections/".len()..] }
            }
            ["_cluster", "elections", _, "proclamation"] => Self::Proclamation,
            ["_cluster", "shard-map"] => Self::ShardMap { namespace },
            ["_cluster", "topology"] => Self::Topology,
            ["_cluster", "requests", ..] => Self::Request,
            ["_cluster", "ids", _, "ranges", _] => Self::IdRange,
            ["_cluster", "members", "info", node] => Self::Member { namespace, node },
            ["_cluster", "members", "beats", node] => Self::Heartbeat { namespace, node },
            ["_s3", "buckets", _] => Self::Bucket,
            ["_s3", "uploads", _, id] if is_id(id) => Self::Upload,
            ["_s3", "parts", _, id, number] if is_id(id) && is_part_number(number) => Self::Part { key },
            _ => Self::Unchanged,
        }
    }

    /// Returns whether values of this kind are evidence for fenced values.
    pub(super) fn has_tokens(self) -> bool {
        matches!(self, Self::Preflight { .. } | Self::Lease { .. } | Self::ShardMap { .. })
    }

    /// Returns the last fencing token of each lease in a record, which has the old or the current
    /// format.
    pub(super) fn tokens(self, record: &[u8]) -> Option<Vec<(String, u64)>> {
        if let Self::Lease { name, .. } = self {
            let record = parse(record)?;
            let token = record.get("token").or_else(|| record.get("state")?.get("token"))?;
            return Some(vec![(name.to_owned(), token.as_u64()?)]);
        }
        let map = parse(split_header(record)?.1)?;
        let groups = map.get("places").or_else(|| map.get("groups"))?.as_array()?;
        let shards = groups.iter().filter_map(|group| group.get("shards")?.as_array()).flatten();
        shards.map(|shard| Some((format!("shard-{}", shard.get(0)?), shard.get(1)?.as_u64()?))).collect()
    }

    /// Returns the conversion of a value, or `None` if it is not an old record of this kind.
    pub(super) fn convert(self, value: &[u8]) -> Option<Change> {
        let member =
            |namespace, folder, node| Change::Key(format!("{namespace}_cluster/members/{folder}/{node}"));
        let content = match self {
            Self::Unchanged | Self::Preflight { .. } => None,
            Self::Application | Self::Proclamation => fenced(value, |content| Some(content.to_vec())),
            Self::ShardMap { .. } => fenced(value, shard_map),
            Self::Topology => fenced(value, |json| add_format(json, &["term", "leader", "nodes"], None)),
            Self::Lease { .. } => lease(value),
            Self::Request => request(value),
            Self::IdRange => id_range(value),
            Self::Bucket => add_format(value, &["created_unix_ms"], Some("location")),
            Self::Upload => add_format(value, &["key", "attributes", "started_unix_ms"], None),
            Self::Member { namespace, node } => {
                return parse_state(value, "member").map(|_| member(namespace, "nodes", node));
            }
            Self::Heartbeat { namespace, node } => {
                return str::from_utf8(value).is_ok_and(is_id).then(|| member(namespace, "heartbeats", node));
            }
            Self::Part { key } => return Some(Change::Key(format!("{key}-{PART_TAG}"))),
        };
        content.map(Change::Content)
    }
}

/// The first line of an old fenced value.
#[derive(Debug)]
pub(super) struct FencedHeader {
    pub(super) lease: String,
    pub(super) token: u64,
}

impl FencedHeader {
    /// Returns `None` unless `value` starts with a line exactly as old programs wrote it.
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let fields = value.strip_prefix(OLD_FENCED.as_bytes())?;
        let mut fields = str::from_utf8(split_header(fields)?.0).ok()?.trim_end_matches('\n').split(' ');
        let mut field = |name: &str| fields.next()?.strip_prefix(name);
        let lease = field("lease=")?.replace("%20", " ").replace("%25", "%");
        let token = field("token=")?.parse().ok()?;
        let is_valid = field("sequence=")?.parse::<u64>().is_ok()
            && is_id(field("op=")?)
            && field("recent=")?.split_terminator(',').all(is_id)
            && matches!(field("state=")?, "value" | "tombstone");
        (is_valid && fields.next().is_none()).then_some(Self { lease, token })
    }
}

/// Splits a value after its first line.
fn split_header(value: &[u8]) -> Option<(&[u8], &[u8])> {
    Some(value.split_at(value.iter().position(|byte| *byte == b'\n')? + 1))
}

/// Converts a fenced value, and its content by `convert`.
fn fenced(value: &[u8], convert: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    FencedHeader::parse(value)?;
    let (fields, content) = split_header(&value[OLD_FENCED.len()..])?;
    // A key that was only sealed has no content.
    let content = if content.is_empty() { Vec::new() } else { convert(content)? };
    Some([FENCED.as_bytes(), fields, &content].concat())
}

fn lease(json: &[u8]) -> Option<Vec<u8>> {
    let fields = ["format", "token", "state", "holder", "sequence", "ttl_ms", "op_id", "recent"];
    let mut record = parse_exactly(json, &fields, None).filter(|record| record["format"] == 1)?;
    rename(&mut record["state"], "hand-over", "transferred");
    record.insert("kind".into(), "lease".into());
    encode(record)
}

fn shard_map(json: &[u8]) -> Option<Vec<u8>> {
    let mut map = parse_exactly(json, &["format", "version", "token", "places"], None)?;
    let groups = map.remove("places")?;
    map.insert("groups".into(), groups);
    encode(map)
}

fn id_range(json: &[u8]) -> Option<Vec<u8>> {
    let mut record = parse_state(json, "id-range")?;
    let state = &mut record["state"];
    (rename(state, "divided", "split") || rename(state, "given-back", "released")).then_some(())?;
    encode(record)
}

fn request(json: &[u8]) -> Option<Vec<u8>> {
    let mut record = parse_state(json, "request")?;
    let state = &mut record["state"];
    rename(state, "ask", "request").then_some(())?;
    rename(state, "answer", "response");
    rename(&mut state["request"], "give-up", "release");
    encode(record)
}

fn add_format(json: &[u8], fields: &[&str], optional: Option<&str>) -> Option<Vec<u8>> {
    encode(parse_exactly(json, fields, optional)?)
}

fn parse(json: &[u8]) -> Option<Object> {
    serde_json::from_slice(json).ok()
}

/// Parses an object that has `fields`, perhaps `optional`, and no others.
fn parse_exactly(json: &[u8], fields: &[&str], optional: Option<&str>) -> Option<Object> {
    let object = parse(json)?;
    let count = fields.len() + usize::from(optional.is_some_and(|name| object.contains_key(name)));
    (object.len() == count && fields.iter().all(|name| object.contains_key(*name))).then_some(object)
}

/// Parses the record of a state machine of this kind.
fn parse_state(json: &[u8], kind: &str) -> Option<Object> {
    let record = parse_exactly(json, &["format", "kind", "sequence", "op_id", "recent", "state"], None)?;
    (record["format"] == 1 && record["kind"] == kind).then_some(record)
}

/// Renames a field. Returns `false` if `value` does not have it.
fn rename(value: &mut Value, old: &str, new: &str) -> bool {
    let Some(object) = value.as_object_mut() else { return false };
    object.remove(old).map(|field| object.insert(new.to_owned(), field)).is_some()
}

/// Encodes a record in format 1. Its format and its kind come first, as in all records.
fn encode(mut fields: Object) -> Option<Vec<u8>> {
    #[derive(Serialize)]
    struct Record {
        format: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        kind: Option<Value>,
        #[serde(flatten)]
        fields: Object,
    }
    fields.remove("format");
    serde_json::to_vec(&Record { format: 1, kind: fields.remove("kind"), fields }).ok()
}

fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_part_number(text: &str) -> bool {
    text.len() == 5 && text.bytes().all(|byte| byte.is_ascii_digit())
}
