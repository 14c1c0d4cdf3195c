//! Workers that fail jobs, stop, crash and are cut off, while their log grows and is resized.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use leasehold_coordination::{Token, Ttl};
use leasehold_testkit::callers::Ticks;
use parking_lot::Mutex;
use tokio::{sync::oneshot, task::JoinSet, time::sleep};

use super::bucket::{Bucket, join, seconds, status};
use crate::{Batch, Join, Log, Message, Position, tests::numbers};

const MESSAGES: u64 = 60;
const KEYS: u64 = 5;
const MAX_ATTEMPTS: u32 = 3;

/// The history of all jobs, which checks each event.
#[derive(Default)]
struct Jobs {
    running: BTreeSet<(u32, u32)>,
    /// The token and the generation of the last job of each key.
    last: BTreeMap<u64, (Token, u32)>,
    done: BTreeSet<u64>,
    started: BTreeSet<u64>,
    violations: Vec<String>,
}

/// A job, which also ends if its task is dropped.
struct Running(Arc<Mutex<Jobs>>, (u32, u32));

impl Drop for Running {
    fn drop(&mut self) {
        self.0.lock().running.remove(&self.1);
    }
}

async fn run_job(jobs: Arc<Mutex<Jobs>>, batch: Batch<'static>) {
    let message = &batch.messages()[0];
    let number: u64 = str::from_utf8(&message.value).unwrap().parse().unwrap();
    let Position { generation, partition, .. } = message.position;
    let running = {
        let mut history = jobs.lock();
        let last = history.last.insert(number % KEYS, (batch.token(), generation));
        if !history.running.insert((generation, partition))
            || last.is_some_and(|last| last.0 > batch.token() || last.1 > generation)
            || (number >= KEYS && !history.started.contains(&(number - KEYS)))
            || batch.attempt() > MAX_ATTEMPTS
        {
            history.violations.push(format!("{batch:?} after {last:?}"));
        }
        history.started.insert(number);
        Running(jobs.clone(), (generation, partition))
    };
    tokio::select! {
        biased;
        () = batch.expiring(Duration::from_secs(1)) => return drop(running),
        () = sleep(Duration::from_millis(number % 7 * 400)) => drop(running),
    }
    if number % 13 == 12 {
        return batch.fail("poison");
    }
    jobs.lock().done.insert(number);
    // After an error, another member runs the job again.
    let _ = batch.commit().await;
}

async fn work(join: Join, jobs: Arc<Mutex<Jobs>>, mut stop: oneshot::Receiver<()>) {
    let Ok(mut consumer) = join.await else { return };
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            batch = consumer.next() => match batch {
                Ok(Some(batch)) => drop(running.spawn(run_job(jobs.clone(), batch.into_owned()))),
                Ok(None) => break,
                Err(error) => assert!(error.is_transient(), "{error}"),
            },
            _ = &mut stop => break,
        }
    }
    running.join_all().await;
    let _ = consumer.leave().await;
}

async fn simulate(seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let ((bucket, log), jobs) = (Bucket::with_log(3).await, Arc::<Mutex<Jobs>>::default());
    let (dead, writer) = (Log::create(log.store(), "dead").await.unwrap(), log.writer());
    let options = |log: &Log, name: u64| {
        let ttl = Ttl::new(Duration::from_secs(6)).unwrap();
        join(log, &name.to_string()).ttl(ttl).dead_letters(&dead, MAX_ATTEMPTS)
    };
    let (mut tasks, mut workers) = (JoinSet::new(), Vec::new());
    for number in 0..MESSAGES {
        writer.append(Message::new(number.to_string()).key((number % KEYS).to_string())).await.unwrap();
        if workers.len() < 3 {
            let (client, own_log) = bucket.client().await;
            let period = Duration::from_millis(random.u64(..1000));
            let store =
                Ticks { period, latency: Duration::from_millis(30), loss: 0.05 }.connect(own_log.store());
            let (join, (stop, stopped)) =
                (options(&Log::open(&store, "log").await.unwrap(), number), oneshot::channel());
            workers.push((client, stop, tasks.spawn(work(join, jobs.clone(), stopped))));
        }
        let index = random.usize(..workers.len());
        match random.u32(..20) {
            0 => log.resize(random.u32(1..5)).await.unwrap(),
            1 | 2 => drop(workers.remove(index).1.send(())),
            3 | 4 => {
                let (client, _, task) = workers.remove(index);
                client.cut_off(true);
                task.abort();
            }
            5 | 6 => workers[index].0.cut_off(true),
            7..=9 => workers[index].0.cut_off(false),
            // The members park their partitions.
            10 | 11 => seconds(random.u64(5..20)).await,
            _ => {}
        }
        seconds(1).await;
    }
    let (_stop, stopped) = oneshot::channel();
    let last = work(options(&log, MESSAGES).until_empty(), jobs.clone(), stopped);
    tokio::time::timeout(Duration::from_secs(900), last).await.unwrap();
    while let Some(result) = tasks.try_join_next() {
        assert!(!result.is_err_and(|error| error.is_panic()));
    }
    let (dead, lag) = (numbers(dead.read_all()).await.unwrap(), status(&log).await.lag);
    let jobs = jobs.lock();
    assert_eq!((lag, &jobs.violations), (0, &Vec::new()));
    assert!((0..MESSAGES).all(|number| jobs.done.contains(&number) || dead.contains(&number)));
    assert!(dead.contains(&12) && jobs.done.len() > dead.len());
}

#[tokio::test(start_paused = true)]
async fn jobs_keep_their_order_and_none_is_lost() {
    for seed in leasehold_testkit::effort::seeds(0, 4, 100) {
        println!("seed {seed}");
        simulate(seed).await;
    }
}
