//! Looks for values with documented commands. Each step does nothing once all values are found.

use std::fs;

use crate::mistakes::world::{Values, World, read_tree};

pub(super) struct Search<'a> {
    pub(super) world: &'a mut World,
    missing: Values,
    /// A key whose value was the mark of a combined store.
    exposed_stub: Option<String>,
}

impl<'a> Search<'a> {
    pub(super) fn new(world: &'a mut World, wanted: Values) -> Self {
        Self { world, missing: wanted, exposed_stub: None }
    }

    /// Reads all values of a store.
    pub(super) fn read(&mut self, store: &str) -> &mut Self {
        if !self.missing.is_empty() {
            _ = fs::remove_dir_all(self.world.file("exported"));
            self.world.run(&format!("--store {store} export exported"));
            for (key, value) in read_tree(&self.world.file("exported")) {
                self.found(&key, &value);
            }
        }
        self
    }

    /// Reads the missing keys in each store alone.
    pub(super) fn read_members(&mut self) -> &mut Self {
        for member in self.world.members() {
            for key in self.missing.clone().into_keys() {
                let value = self.world.run(&format!("--store {member}.toml get {key}")).stdout;
                self.found(&key, &value);
            }
        }
        self
    }

    pub(super) fn run(&mut self, line: &str) -> &mut Self {
        self.ids(line);
        self
    }

    /// Runs a command, and returns the field `id` of each line of JSON that it prints.
    pub(super) fn ids(&mut self, line: &str) -> Vec<String> {
        let stdout = if self.missing.is_empty() { String::new() } else { self.world.run(line).stdout };
        let lines = stdout.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        lines.filter_map(|line| Some(line["id"].as_str()?.to_owned())).collect()
    }

    /// Runs a command that prints one value.
    pub(super) fn print(&mut self, line: &str) {
        let printed = self.world.run(line).stdout;
        self.missing.retain(|_, value| *value != printed);
    }

    /// Runs a command that prints several values.
    pub(super) fn print_many(&mut self, line: &str) -> &mut Self {
        if !self.missing.is_empty() {
            let printed = self.world.run(line).stdout;
            self.missing.retain(|_, value| !printed.contains(&**value));
        }
        self
    }

    fn found(&mut self, key: &str, value: &str) {
        self.missing.retain(|wanted, latest| (wanted.as_str(), latest.as_str()) != (key, value));
        if value.starts_with("leasehold-mark/") {
            self.exposed_stub = Some(key.to_owned());
        }
    }

    /// Fails if a value was not found.
    pub(super) fn missing(&self) -> Result<(), String> {
        match self.missing.is_empty() {
            true => Ok(()),
            false => Err(format!("{:?} are missing", self.missing.keys())),
        }
    }

    /// Also fails if a store has returned a mark as a value.
    pub(super) fn result(&self) -> Result<(), String> {
        self.missing()?;
        self.exposed_stub.as_ref().map_or(Ok(()), |key| Err(format!("the value of {key:?} is a mark")))
    }
}
