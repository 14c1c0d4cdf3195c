//! The processes of a run: starts them, signals them and receives their events.

use std::{process::Stdio, time::Duration};

use futures_util::stream::{self, LocalBoxStream, SelectAll, StreamExt};
use leasehold_core::{Clock, Result, SystemClock};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    process::{Child, Command},
    time,
};

use crate::{
    failed,
    protocol::{Event, Task},
    state::{Process, Shard, State},
    view::View,
};

/// All processes of a run. Dropping it kills them.
pub(crate) struct Cluster {
    node_arguments: Vec<String>,
    pub(crate) task: Task,
    children: Vec<Child>,
    /// The index of a process with its event, or with `None` if the process has closed its stdout.
    events: SelectAll<LocalBoxStream<'static, (usize, Option<Event>)>>,
    pub(crate) state: State,
    pub(crate) view: View,
}

impl Cluster {
    /// Creates a cluster without processes. With `node_arguments`, this program runs a node.
    pub(crate) fn new(node_arguments: Vec<String>, task: Task, files: usize) -> Self {
        let (children, events) = Default::default();
        let shard = |files: &Vec<String>| Shard { files: files.len(), ..Shard::default() };
        let state = State { shards: task.shards.iter().map(shard).collect(), ..State::default() };
        Self { node_arguments, task, children, events, state, view: View::new(files) }
    }

    /// Starts a process for the node `name`.
    pub(crate) async fn start(&mut self, name: String) -> Result<()> {
        let cannot_start = |error| failed(format!("cannot start {name}: {error}"));
        let mut command = Command::new(std::env::current_exe().map_err(cannot_start)?);
        // In a process group of its own, a node does not receive the Ctrl-C of the terminal.
        command
            .args(&self.node_arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        let mut child = command.spawn().map_err(cannot_start)?;
        let process = self.children.len();
        let lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
        let events = stream::unfold(lines, async |mut lines| {
            // The last line of a killed process can be incomplete.
            Some((serde_json::from_str(&lines.next_line().await.ok()??).ok()?, lines))
        });
        let events = events.map(Some).chain(stream::iter([None]));
        self.events.push(events.map(move |event| (process, event)).boxed_local());
        let task =
            serde_json::to_string(&Task { node: name.clone(), ..self.task.clone() }).map_err(failed)?;
        self.state.processes.push(Process { name, ..Process::default() });
        send(self.children.push_mut(child), &task).await;
        Ok(())
    }

    /// Lets the nodes process the last file of each shard.
    pub(crate) async fn finish(&mut self) {
        for child in &mut self.children {
            send(child, "finish").await;
        }
    }

    /// Sends a signal to a process, and returns its ID.
    pub(crate) fn signal(&mut self, process: usize, signal: Signal) -> Result<Pid> {
        let id = self.children[process].id().and_then(|id| Pid::from_raw(id as i32));
        let Process { name, is_killed, .. } = &mut self.state.processes[process];
        let id = id.ok_or_else(|| failed(format!("{name} ended unexpectedly")))?;
        kill_process(id, signal)
            .map_err(|error| failed(format!("cannot send a signal to {name}: {error}")))?;
        *is_killed |= signal == Signal::KILL;
        Ok(id)
    }

    /// Receives events until `condition` is true. `goal` describes the condition in an error.
    ///
    /// # Errors
    /// A node ended, or no node has sent an event for a long time.
    pub(crate) async fn wait_until(&mut self, goal: &str, condition: impl Fn(&State) -> bool) -> Result<()> {
        let timeout = (self.task.args.ttl * 20).max(Duration::from_secs(60));
        while !condition(&self.state) {
            self.view.update(&self.state);
            let Ok(Some((process, event))) = time::timeout(timeout, self.events.next()).await else {
                return Err(failed(format!(
                    "no node reported anything for {timeout:?}; waited until {goal}"
                )));
            };
            let Process { name, is_killed, .. } = &self.state.processes[process];
            let line = match event {
                Some(event) => self.state.apply(process, event, SystemClock.monotonic()),
                None if *is_killed => None,
                None => return Err(failed(format!("{name} ended unexpectedly"))),
            };
            if let Some(line) = line {
                self.view.print(&line);
            }
        }
        Ok(())
    }

    /// Kills all processes and waits until they have ended. None of them writes after that.
    pub(crate) async fn kill(&mut self) {
        for child in &mut self.children {
            // A child that has already ended cannot be killed.
            let _ = child.kill().await;
        }
    }
}

async fn send(child: &mut Child, line: &str) {
    let stdin = child.stdin.as_mut().expect("stdin is piped");
    // If the process has ended, `wait_until` returns an error.
    let _ = stdin.write_all(format!("{line}\n").as_bytes()).await;
}
