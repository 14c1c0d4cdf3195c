//! The client messages in logs and snapshots, field by field.
//!
//! If a test does not compile, a stored message has a new field. Older members would ignore it and
//! apply the command differently, so it needs a new format. Never change the expected bytes.

use leasehold_remote::protocol::{
    BatchOperation, BatchOperationKind, BatchPut, BatchRequest, BatchResult, DeleteTarget, ErrorMessage,
    GetRequest, GetResponse, IncrementRequest, MetadataMessage, OutcomeRequest, OutcomeResponse, PutTarget,
    WriteId, WriteResponse,
};
use prost::Message;

use super::*;
use crate::{
    messages::{CommandMessage, OperationRequest},
    replica::Replica,
};

const ID: Option<WriteId> = Some(WriteId { session: 1, number: 2, first_open: 3 });

fn hex(message: &impl Message) -> String {
    message.encode_to_vec().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn from_hex(line: &str) -> CommandMessage {
    let byte = |start| u8::from_str_radix(&line[start..start + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..line.len()).step_by(2).map(byte).collect();
    CommandMessage::decode(&bytes[..]).unwrap()
}

#[test]
fn commands_of_format_1_keep_their_bytes() {
    let (key, version) = (|| "k".to_owned(), || Some("v".to_owned()));
    let attributes = [("a".into(), "b".into())].into();
    let target = Some(PutTarget { key: key(), if_match: version(), if_absent: true, attributes });
    let get = GetRequest {
        key: key(),
        if_none_match: version(),
        start: Some(1),
        end: Some(2),
        suffix: Some(3),
        min_index: None,
        latest: false,
    };
    let [get, put, delete] = [
        BatchOperationKind::Get(get),
        BatchOperationKind::Put(BatchPut { target, content: "c".into() }),
        BatchOperationKind::Delete(DeleteTarget { key: key(), if_match: version() }),
    ]
    .map(|kind| BatchOperation { kind: Some(kind) });
    let kinds = [
        CommandKind::StartSession(1),
        CommandKind::Batch(BatchRequest {
            latest: false,
            id: ID,
            atomic: true,
            operations: vec![get, put],
            min_index: None,
        }),
        CommandKind::Increment(IncrementRequest { id: ID, key: key(), delta: -1 }),
        CommandKind::Outcome(OutcomeRequest { id: ID }),
        CommandKind::Write(OperationRequest { id: ID, operation: Some(delete) }),
    ];
    assert_eq!(
        kinds.map(|kind| hex(&CommandMessage { time: 9, format: 0, counts_keys: false, kind: Some(kind) })),
        [
            "0809110100000000000000",
            "08091a3a0a0d090100000000000000100218031001\
             1a0e0a0c0a016b120176180120022803\
             1a1712150a100a016b120176180122060a0161120162120163",
            "080922140a0d0901000000000000001002180312016b1801",
            "08092a0f0a0d09010000000000000010021803",
            "080932190a0d0901000000000000001002180312081a060a016b120176",
        ]
    );
}

#[test]
fn commands_of_format_2_keep_their_bytes_and_effects() {
    let mut replica = Replica::default();
    replica.apply(CommandMessage { kind: Some(CommandKind::StartSession(1)), ..Default::default() }).unwrap();
    for line in include_str!("../../../../tests/samples/0.1.1/group-commands.txt").lines() {
        let command = from_hex(line);
        assert_eq!((hex(&command).as_str(), command.kind.as_ref().unwrap().format()), (line, CONDITIONS));
        replica.apply(command).unwrap();
    }
    let values = replica.values.values().map(|(key, value)| (key.as_str(), value.version.as_str()));
    assert_eq!(values.collect::<Vec<_>>(), [("a", "1"), ("c", "3")]);
}

#[test]
fn commands_of_format_3_keep_their_bytes_and_effects() {
    let mut replica = Replica::default();
    let sizes = include_str!("../../../../tests/samples/0.1.1/group-evictions.txt").lines().map(|line| {
        let command = from_hex(line);
        assert_eq!((hex(&command).as_str(), command.kind.as_ref().unwrap().format()), (line, OUTCOME_LIMIT));
        replica.apply(command).unwrap();
        replica.sessions.bytes()
    });
    assert_eq!(sizes.collect::<Vec<_>>(), [48, 128, 1_401, 416, 0, 0]);
    assert_eq!(replica.values.values().map(|(key, _)| key.as_str()).collect::<Vec<_>>(), ["a", "b", "c"]);
}

#[test]
fn outcomes_of_format_1_keep_their_bytes() {
    let error = ErrorMessage {
        kind: "k".into(),
        capability: "c".into(),
        message: "m".into(),
        is_indeterminate: true,
        is_retryable: true,
        has_session_ended: true,
    };
    let attributes = [("a".into(), "b".into())].into();
    let metadata =
        Some(MetadataMessage { version: "v".into(), size: 1, modified: Some(1), age: Some(3), attributes });
    let value = Some(GetResponse { metadata, not_modified: true, start: 1, end: 2, content: "c".into() });
    let error_of_result = Some(ErrorMessage::default());
    let results =
        vec![BatchResult { error: error_of_result, version: "v".into(), value, is_too_large: true }];
    let applied = Some(WriteResponse { version: "v".into(), sum: 1, results, is_leader: true, index: None });
    assert_eq!(
        hex(&OutcomeResponse { applied, error: Some(error) }),
        "0a2e0a017610021a250a00120176\
         1a1c0a110a01761001180220032a060a01611201621001180120022a0163\
         20012001120f0a016b1201631a016d200128013001"
    );
}

#[test]
fn new_format_needs_a_report_of_every_member() {
    let members = [1, 2].map(|id| (id, Member { name: format!("m{id}"), ..Member::default() }));
    let formats = MemberFormats::default();
    formats.check_all(&members, FIRST).unwrap();
    formats.set(1, 2);
    assert!(formats.check_all(&members, 2).unwrap_err().message().contains("\"m2\""));
    formats.set(2, 3);
    formats.check_all(&members, 2).unwrap();
    // The member runs the first release again.
    formats.set(1, 0);
    assert!(formats.check_all(&members, 2).unwrap_err().message().contains("\"m1\""));
}
