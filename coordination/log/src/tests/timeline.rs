//! The times of offsets, and the offsets of times.

use std::time::Duration;

use tokio::time::sleep;

use super::{append_numbers, at, log_with, network::store};
use crate::{Position, timeline::time_at};

#[tokio::test(start_paused = true)]
async fn times_and_offsets_agree_in_segments_and_slots() {
    let store = store();
    let (log, mut times) = (log_with(&store, 0).await, Vec::new());
    for number in 0..8 {
        times.push(store.environment().clock.wall());
        append_numbers(&log.writer(), number..number + 1).await;
        if [2, 5].contains(&number) {
            log.compact().await.unwrap();
        }
        sleep(Duration::from_secs(60)).await;
    }
    for first in [0, 4] {
        log.trim(at(first)).await.unwrap();
        for (offset, time) in (0..).zip(&times) {
            let (found, later) = (offset.max(first), *time + Duration::from_secs(1));
            assert_eq!(time_at(&log.partition(0, 0), offset).await.unwrap(), Some(times[found as usize]));
            assert_eq!(log.positions_at(*time).await.unwrap(), [at(found)]);
            assert_eq!(log.positions_at(later).await.unwrap(), [at(first.max(offset + 1))]);
        }
    }
    assert_eq!(time_at(&log.partition(0, 0), 8).await.unwrap(), None);
    log.resize(2).await.unwrap();
    assert_eq!(log.end_positions().await.unwrap(), [at(8), Position::new(1, 0, 0), Position::new(1, 1, 0)]);
}
