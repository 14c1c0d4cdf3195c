//! Chains of correct commands and mistakes on a store in production.
//!
//! Two promises hold after each step, also if a mistake has exited with 0:
//!
//! 1. Production keeps working. It has exactly the acknowledged values, and accepts writes.
//! 2. The last backup that production reported as complete restores, with the current keys.
//!
//! Only the full effort draws new seeds. A failure prints its seed, and `LEASEHOLD_SEED=N` repeats
//! that run.

use std::{fs, os::unix::fs::PermissionsExt};

use leasehold_testkit::effort;

use crate::mistakes::{
    mistake::Mistake,
    world::{COMPRESSIBLE, Values, World, copy, read_tree},
};

const KEYS: [&str; 6] = ["a/1", "a/2", "a/3", "b/1", "b/2", "c"];

const COMPRESS: &str = "\n[[layer]]\ncompress = { codec = 'lz4' }";

/// How production combines its own directory `local` with the store `shared`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    Plain,
    Tiered,
    Mirrored,
}

impl Layout {
    const ALL: [Self; 3] = [Self::Plain, Self::Tiered, Self::Mirrored];

    fn store(self, local: &str) -> String {
        match self {
            Self::Plain => format!("'{local}'"),
            // Without a grace period, a wrong deletion shows at once.
            Self::Tiered => format!(
                "{{ hot = '{local}', cold = '{{shared}}', min-idle = '0s', min-bytes = '64B', grace = '0s' }}"
            ),
            Self::Mirrored => format!("{{ home = '{local}', copies = ['{{shared}}'] }}"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Write,
    Delete,
    Maintain,
    BackUp,
    /// Moves production to a new disk, and adopts it there.
    ChangeDisk,
    /// Tries to move the values into `mem:`.
    UseVolatileMember,
    /// Copies the directory for staging, whose timers run before those of production.
    RunCloneFirst,
    /// Adopts a clone although production continues, runs its jobs, and corrects the mistake.
    AdoptClone,
    /// Runs `detach` with a stack file that names production's directory.
    DetachOriginal,
    /// Replaces the key of the repository, and destroys the old one after the next backup.
    RotateKey,
    /// Runs one backup with a stack file that lacks `compress`.
    ForgetLayer,
    /// Runs a backup job that names the directory instead of the stack file.
    RunJobWithFormerUrl,
    /// Restores from each backup into a new directory, to see whether that works.
    TryRestore,
}

const CORRECT: [Step; 5] = [Step::Write, Step::Delete, Step::Maintain, Step::BackUp, Step::ChangeDisk];

const MISTAKES: [Step; 8] = [
    Step::UseVolatileMember,
    Step::RunCloneFirst,
    Step::AdoptClone,
    Step::DetachOriginal,
    Step::RotateKey,
    Step::ForgetLayer,
    Step::RunJobWithFormerUrl,
    Step::TryRestore,
];

#[test]
fn each_mistake_leaves_production_and_its_backup_working() {
    let all = MISTAKES.into_iter().flat_map(|mistake| Layout::ALL.map(|layout| (mistake, layout)));
    // In the sample, the layouts take turns.
    let layouts = Layout::ALL.len();
    for (mistake, layout) in effort::cells(all, |index, _| index % layouts == index / layouts % layouts) {
        Operator::start(layout, 0).run([mistake, Step::Write, Step::Maintain, Step::BackUp]);
    }
}

#[test]
fn first_backup_without_a_layer_keeps_later_ones_working() {
    // `detach` starts a new history, so the job with the mistake creates its record.
    Operator::start(Layout::Plain, 0).run([Step::DetachOriginal, Step::ForgetLayer]);
}

#[test]
fn move_before_sync_keeps_the_writes_of_another_clone() {
    // Both stores are clones then, and either can be production.
    let mut operator = Operator::start(Layout::Mirrored, 0);
    operator.take(Step::RunCloneFirst);
    operator.change_disk();
    assert_eq!(operator.world.run("maintain production.toml").code, 4, "{}", operator.history());

    operator.expect_success("adopt production.toml --accept-older");
    operator.take(Step::Maintain);
    operator.expect_values("production.toml", &operator.world.latest().clone());
}

#[test]
fn random_operator_loses_no_value() {
    for seed in effort::seeds(effort::seed(), 3, 30) {
        let mut random = fastrand::Rng::with_seed(seed);
        let layout = random.choice(Layout::ALL).unwrap();
        let steps = [&CORRECT[..], &CORRECT, &MISTAKES].concat();
        Operator::start(layout, seed).run((0..15).map(|_| *random.choice(&steps).unwrap()));
    }
}

struct Operator {
    world: World,
    layout: Layout,
    random: fastrand::Rng,
    seed: u64,
    /// The number of the current key of the repository.
    key: usize,
    /// The id of the last snapshot of production, and its values.
    backup: (String, Values),
    directories: usize,
    /// Whether a clone has written since the last job of production.
    is_behind_clone: bool,
}

impl Operator {
    /// Returns production after its first pass and its first backup.
    fn start(layout: Layout, seed: u64) -> Self {
        let world = World::new(None, vec!["local", "shared", "repository"], "local", Mistake::None);
        let (random, backup) = (fastrand::Rng::with_seed(seed), Default::default());
        let mut operator =
            Self { world, layout, random, seed, key: 1, backup, directories: 0, is_behind_clone: false };
        operator.world.stack("production", &(layout.store("{local}") + COMPRESS));
        operator.use_keys(&[1]);
        operator.world.write("production.toml", &[&KEYS[..], &[COMPRESSIBLE]].concat());
        operator.take(Step::Maintain);
        operator.take(Step::BackUp);
        operator
    }

    fn run(mut self, steps: impl IntoIterator<Item = Step>) {
        let mut had_clone = false;
        for step in steps {
            had_clone |= matches!(step, Step::RunCloneFirst | Step::AdoptClone | Step::TryRestore);
            self.world.transcript += &format!("# {step:?}\n");
            self.take(step);
            self.expect_values("production.toml", &self.world.latest().clone());
            let (id, saved) = self.backup.clone();
            let restored = self.new_stack(Layout::Plain, COMPRESS);
            self.expect_success(&format!("--store {restored} snapshot restore repository.toml {id}"));
            self.expect_values(&restored, &saved);
        }
        self.take(Step::Maintain);
        self.take(Step::BackUp);
        let check = self.world.run("check production.toml --repository repository.toml --read");
        // After a clone has used the replica, a sync cannot prove a delete, and keeps the value.
        let warns_of_trash =
            had_clone && check.stdout.contains("\n1 warning") && check.stderr.contains("in the trash");
        assert_eq!(check.code, i32::from(warns_of_trash), "{}", self.history());
    }

    fn take(&mut self, step: Step) {
        let key = self.random.choice(KEYS).unwrap();
        match step {
            Step::Write => self.world.write("production.toml", &[key, "c"]),
            Step::Delete if key != "c" => self.world.delete("production.toml", key),
            Step::Delete => {}
            Step::Maintain => {
                self.expect_success("maintain production.toml");
                self.is_behind_clone = false;
            }
            Step::BackUp => {
                let created =
                    self.expect_success("--store production.toml snapshot create repository.toml --json");
                let created: serde_json::Value = serde_json::from_str(&created).unwrap();
                self.backup = (created["id"].as_str().unwrap().to_owned(), self.world.latest().clone());
                self.expect_success("snapshot prune repository.toml --keep 1");
            }
            Step::ChangeDisk => {
                // The manual asks for this sync.
                if self.is_behind_clone && self.layout == Layout::Mirrored {
                    self.take(Step::Maintain);
                }
                self.change_disk();
            }
            Step::UseVolatileMember => {
                self.world.stack("route", "[{ keys = 'a/*', url = 'mem:' }, { url = '{local}' }]");
                self.world
                    .stack("tiers", "{ hot = '{local}', cold = 'mem:', min-idle = '0s', min-bytes = '64B' }");
                for line in [
                    "routes change local.toml route.toml",
                    "tier run tiers.toml",
                    "migrate {local} mem: --offline",
                ] {
                    self.world.run_tested(line);
                }
            }
            Step::RunCloneFirst => {
                let staging = self.new_stack(self.layout, COMPRESS);
                copy("-a", &self.world.path("local"), &self.world.file(staging.trim_end_matches(".toml")));
                for line in [&format!("put {key} scrubbed --force"), "del c", "maintain", "maintain"] {
                    self.world.run_tested(&format!("--store {staging} {line}"));
                }
                self.run_backup_job(&staging);
                self.is_behind_clone = true;
            }
            Step::AdoptClone => {
                let staging = self.new_stack(self.layout, COMPRESS);
                copy("-a", &self.world.path("local"), &self.world.file(staging.trim_end_matches(".toml")));
                for line in ["adopt", "put c scrubbed"] {
                    self.expect_success(&format!("--store {staging} {line}"));
                }
                // The refused timer of production makes the shared store keep all values.
                self.world.run_tested("maintain production.toml");
                self.expect_success(&format!("maintain {staging}"));
                self.run_backup_job(&staging);
                self.expect_success("adopt production.toml --accept-older");
                // `prune` keeps only the last snapshot from before the latest change of the name.
                self.take(Step::BackUp);
            }
            Step::DetachOriginal => _ = self.world.run_tested("detach production.toml"),
            Step::RotateKey => {
                self.key += 1;
                self.use_keys(&[self.key, self.key - 1]);
                self.take(Step::BackUp);
                self.expect_success("--store production.toml rekey repository.toml");
                self.use_keys(&[self.key]);
            }
            Step::ForgetLayer => {
                self.world.stack("forgetful", &self.layout.store("{local}"));
                self.run_backup_job("forgetful.toml");
            }
            Step::RunJobWithFormerUrl => self.run_backup_job("{local}"),
            Step::TryRestore => {
                let drill = self.new_stack(self.layout, COMPRESS);
                self.world.run_tested(&match self.layout {
                    Layout::Plain => format!("--store {drill} snapshot restore repository.toml"),
                    Layout::Tiered => format!("tier recover {drill} --read-only"),
                    Layout::Mirrored => {
                        format!("mirror restore fs:{} {{shared}}", drill.trim_end_matches(".toml"))
                    }
                });
                self.world.run_tested(&format!("--store {drill} maintain"));
                self.is_behind_clone = true;
            }
        }
    }

    fn change_disk(&mut self) {
        let (local, new) = (self.world.path("local"), self.world.aside());
        copy("-a", &local, &new);
        self.world.lose("local");
        fs::rename(new, local).unwrap();
        self.expect_success("--store production.toml adopt");
    }

    fn run_backup_job(&mut self, store: &str) {
        self.world.run_tested(&format!("--store {store} snapshot create repository.toml"));
        self.world.run_tested("snapshot prune repository.toml --keep 1");
    }

    /// Gives the repository these keys. The first one encrypts.
    fn use_keys(&mut self, numbers: &[usize]) {
        let mut keys = Vec::new();
        for number in numbers {
            let file = self.world.file(&format!("key-{number}"));
            fs::write(&file, format!("{number:064}")).unwrap();
            fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
            keys.push(format!("{{ id = 'k{number}', file = 'key-{number}' }}"));
        }
        let layer = format!("[[layer]]\nencrypt = {{ keys = [{}] }}", keys.join(", "));
        self.world.stack("repository", &format!("'{{repository}}'\n{layer}"));
    }

    /// Returns a new stack file, whose own directory has the same name and does not exist.
    fn new_stack(&mut self, layout: Layout, layers: &str) -> String {
        self.directories += 1;
        let name = format!("other-{}", self.directories);
        self.world.stack(&name, &(layout.store(&format!("fs:{name}?durable=false")) + layers));
        name + ".toml"
    }

    fn expect_success(&mut self, line: &str) -> String {
        let outcome = self.world.run(line);
        assert_eq!(outcome.code, 0, "{}", self.history());
        outcome.stdout
    }

    fn expect_values(&mut self, stack: &str, expected: &Values) {
        _ = fs::remove_dir_all(self.world.file("exported"));
        self.expect_success(&format!("--store {stack} export exported"));
        assert_eq!(&read_tree(&self.world.file("exported")), expected, "{}", self.history());
    }

    fn history(&self) -> String {
        format!("{:?}, LEASEHOLD_SEED={}\n{}", self.layout, self.seed, self.world.transcript)
    }
}
