//! Messages and positions as JSON, and readers as streams.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt};
use leasehold_core::{
    Bytes,
    ErrorKind::{Corrupt, InvalidInput},
    Json,
};

use super::{append_numbers, assert_fails, at, log_with, network::store, numbers};
use crate::{Message, Position};

#[tokio::test(start_paused = true)]
async fn json_is_appended_and_read_from_a_stream() {
    let log = log_with(&store(), 0).await;
    let (writer, key) = (log.writer(), String::from("ada"));
    writer.append(Message::new(Json(("book", at(7)))).key(&key)).await.unwrap();
    let invalid = Message::new(Json(BTreeMap::from([((1, 2), 3)])));
    assert_fails(writer.append_all([Message::new("0"), invalid]).await, InvalidInput, "must be a string");

    let messages: Vec<_> = log.read_all().stream().try_collect().await.unwrap();
    let [message] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!((message.key.clone(), &message.value[..]), (Some(key.into()), &br#"["book","0/0/7"]"#[..]));
    assert_eq!(message.json::<(String, Position)>().unwrap().1, at(7));
    assert_fails(message.json::<(Position, Position)>(), Corrupt, "message 0/0/0");
    assert!(matches!(log.read(at(2)).stream().collect::<Vec<_>>().await[..], [Err(_)]));
}

#[test]
fn generic_caller_passes_any_bytes() {
    fn message(bytes: impl Into<Bytes> + Clone) -> Message {
        Message::new(bytes.clone()).key(bytes)
    }
    assert_eq!(["a"].map(Message::new).map(|it| it.key(vec![b'a'])), [message("a")]);
}

#[tokio::test(start_paused = true)]
async fn reader_from_the_ends_returns_only_later_messages() {
    let log = log_with(&store(), 2).await;
    log.resize(2).await.unwrap();
    append_numbers(&log.writer(), 2..4).await;
    let ends = log.end_positions().await.unwrap();
    append_numbers(&log.writer(), 4..5).await;
    log.resize(1).await.unwrap();
    append_numbers(&log.writer(), 5..6).await;
    assert_eq!(numbers(log.read_from(ends)).await.unwrap(), [4, 5]);
    assert_fails(numbers(log.read_from([Position::new(0, 1, 0)])).await, InvalidInput, "no partition 0/1");
}
