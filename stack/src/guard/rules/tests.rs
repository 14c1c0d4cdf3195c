//! The table of the verdicts of [`judge`].

use leasehold_core::Json;

use super::*;

const PLAIN: &[u8] = b"plain text";

fn encrypted() -> Bytes {
    [&Frame::ENCRYPT_MAGIC[..], &[0; 32], b"1", &[0; 15]].concat().into()
}

/// A store and a call. The default is a put of plain text by a program, into a plain store.
struct Case {
    handle: Handle,
    is_member: bool,
    role: Option<Standing>,
    layers: Option<KnownLayers>,
    atomic: AtomicUse,
    key: &'static str,
    action: Action,
    start: Option<Bytes>,
    stored: Option<Stored>,
    is_marked: bool,
}

fn put() -> Case {
    let mut atomic = AtomicUse::default();
    atomic.marked = Some([].into());
    Case {
        handle: Handle { roles: Roles::All, frames: Frames::Required, ..Handle::default() },
        is_member: false,
        role: Some(Standing::default()),
        layers: Some(KnownLayers::default()),
        atomic,
        key: "a/k",
        action: Action::Put { is_new: false, encoded: Encoded::default() },
        start: Some(PLAIN.into()),
        stored: None,
        is_marked: false,
    }
}

impl Case {
    fn unread(self) -> Self {
        Self { role: None, layers: None, atomic: AtomicUse::default(), ..self }
    }

    fn key(self, key: &'static str) -> Self {
        Self { key, ..self }
    }

    fn action(self, action: Action) -> Self {
        Self { action, ..self }
    }

    fn stored(self, stored: Stored) -> Self {
        Self { stored: Some(stored), ..self }
    }

    fn frames(mut self, frames: Frames) -> Self {
        self.handle.frames = frames;
        self
    }

    fn role(self, role: &str, settings: &str) -> Self {
        let json = format!(r#"{{"role":"{role}","settings":"{settings}","phase":"active"}}"#);
        Self {
            role: Some(Standing::of(Json::from_bytes(json.as_bytes()).unwrap(), None, Roles::All)),
            ..self
        }
    }

    fn replica(self) -> Self {
        self.role("copy 1", "a mirror")
    }

    fn recorded(mut self, prefix: &str, json: &str) -> Self {
        let frames = Json::from_bytes(json.as_bytes()).unwrap();
        self.layers.as_mut().unwrap().record.namespaces.insert(prefix.into(), frames);
        self
    }

    fn named(self) -> Self {
        self.recorded("", r#"{"layers":["encrypt"]}"#)
    }

    fn required(self) -> Self {
        self.recorded("", r#"{"layers":["encrypt"],"required":["encrypt"],"keys":{"1":"0000000000000007"}}"#)
    }

    /// Lets `Encrypt` with this check value write the value, from the code of the program.
    fn in_code(self, check: u64) -> Self {
        let mut encoded = Encoded::default();
        encoded.add(Frame::of(&encrypted()).unwrap(), Some(check));
        Self { action: Action::Put { is_new: false, encoded }, start: Some(encrypted()), ..self }
    }

    /// Lets a stack file with `encrypt` and this check value write the value.
    fn in_file(mut self, check: u64) -> Self {
        let own = &mut self.handle.own;
        own.keys = vec![(KeyId::new("1").unwrap(), format!("{check:016x}"))];
        own.frames.keys.extend(own.keys.clone());
        own.frames.layers.insert("encrypt".into());
        self.in_code(check)
    }

    fn atomic(mut self, prefix: &str) -> Self {
        self.atomic.marked = Some([prefix.to_owned()].into());
        self
    }

    fn verdict(self) -> String {
        let (role, layers, key) = (self.role.as_ref(), self.layers.as_ref(), Key::new(self.key).unwrap());
        let records =
            Records { is_below_layers: true, is_member: self.is_member, role, layers, atomic: &self.atomic };
        let call = Call {
            stored: self.stored,
            is_marked: self.is_marked,
            ..Call::new(&key, self.action, self.start)
        };
        match judge(&self.handle, &records, &call) {
            Ok(()) => "allowed".into(),
            Err(Stop::Refused(error)) => error.message().into(),
            Err(stop) => format!("{stop:?}"),
        }
    }
}

#[track_caller]
fn assert_verdicts<const N: usize>(table: [(Case, &str); N]) {
    for (row, (case, expected)) in table.into_iter().enumerate() {
        let verdict = case.verdict();
        assert!(verdict.contains(expected), "row {row}: {verdict}");
    }
}

#[test]
fn first_call_reads_only_the_records_that_it_needs() {
    assert_verdicts([
        (put(), "allowed"),
        (put().unread(), "role: true, layers: true, atomic: true"),
        (put().unread().key("_locks/a"), "role: true, layers: true, atomic: false"),
        (put().unread().key("_leasehold/id"), "allowed"),
        (put().unread().action(Action::Delete), "role: true, layers: false, atomic: true"),
        (put().unread().action(Action::Look), "role: false, layers: false, atomic: true"),
        (put().unread().action(Action::Return), "allowed"),
        (Case { is_member: true, ..put().unread() }, "role: false, layers: true, atomic: false"),
        (Case { handle: Handle::default(), ..put().unread() }, "allowed"),
    ]);
}

#[test]
fn role_decides_about_writes() {
    let route = || put().role("store 2", "a route with a/** in store 2, other keys in store 1");
    let new = || put().role("the new store", "a migration");
    assert_verdicts([
        (put().role("home", "a mirror"), "allowed"),
        (put().role("the hot store", "a tiered store"), "allowed"),
        (put().role("the old store", "a migration"), "accepts no writes"),
        (put().role("the old store", "a migration").action(Action::Look), "allowed"),
        (new(), "allowed"),
        (new().key("_locks/a"), "could hide a value"),
        (new().action(Action::Put { is_new: true, encoded: Encoded::default() }), "could hide a value"),
        (put().replica(), "use their stack file"),
        (Case { is_member: true, ..put().replica() }, "allowed"),
        (put().replica().key("_locks/.preflight/marker"), "allowed"),
        (put().replica().action(Action::Delete), "ReadStored"),
        (put().replica().action(Action::Delete).stored(Stored::Tombstone), "allowed"),
        (put().replica().action(Action::Delete).stored(Stored::Value(PLAIN.into())), "use their stack file"),
        (route().action(Action::Delete), "use their stack file"),
        (route().key("b").action(Action::Delete).stored(Stored::Value(PLAIN.into())), "allowed"),
        (route().key("b").action(Action::Delete).stored(Stored::Missing), "use their stack file"),
    ]);
}

#[test]
fn keys_of_atomic_need_that_layer() {
    let header = Some(Bytes::from("leasehold-atomic 1\n"));
    let mut announced = put().atomic("a/");
    announced.atomic.allow("a/");
    assert_verdicts([
        (put().atomic("a/"), "ReadMarker(2)"),
        (Case { is_marked: true, ..put().atomic("a/").action(Action::Look) }, "over the namespace \"a\""),
        (put().atomic("a/").key("b/k"), "allowed"),
        (put().atomic("").key("_locks/a"), "allowed"),
        (announced, "allowed"),
        (Case { start: header, ..put().action(Action::Return) }, "atomic: true"),
    ]);
}

#[test]
fn values_need_the_recorded_frames() {
    let (command, secret) = (|| put().named().frames(Frames::Protected), || Stored::Value(encrypted()));
    let endpoint = || put().named().frames(Frames::Hidden).action(Action::GetRange);
    assert_verdicts([
        (put().required(), "through the layer encrypt"),
        (Case { start: None, ..put().required() }, "ReadStart"),
        (Case { start: Some(encrypted()), ..put().required() }, "allowed"),
        (put().required().key("_snapshots/catalog"), "allowed"),
        (put().required().recorded("a/", r#"{"layers":[]}"#), "allowed"),
        (put().required().frames(Frames::Unchecked), "allowed"),
        (put().named(), "allowed"),
        (command(), "ReadStored"),
        (command().stored(secret()), "is not replaced"),
        (command().stored(Stored::Value(PLAIN.into())), "allowed"),
        (command().key("_locks/a"), "allowed"),
        (command().action(Action::GetRange), "allowed"),
        (put().recorded("", r#"{"layers":["compress"]}"#).frames(Frames::Protected), "allowed"),
        (endpoint().action(Action::Look), "allowed"),
        (endpoint().action(Action::Return), "allowed"),
        (Case { start: Some(encrypted()), ..endpoint().action(Action::Return) }, "use a stack file"),
        (endpoint().stored(secret()), "use a stack file"),
        (endpoint().stored(Stored::Value(PLAIN.into())), "allowed"),
    ]);
}

#[test]
fn layers_are_recorded_once_and_keep_their_key() {
    assert_verdicts([
        (put().in_code(7), "RecordAdded([\"encrypt\"])"),
        (put().in_code(7).key("_snapshots/data/1"), "allowed"),
        (put().named().in_code(8), "allowed"),
        (put().required().in_code(7), "allowed"),
        (put().required().in_code(8), "another key"),
        (put().in_file(7), "RecordOwn"),
        (put().in_file(7).key("_leasehold/id"), "allowed"),
        (put().named().in_file(7), "RecordOwn"),
        (put().required().in_file(7), "allowed"),
        (put().required().in_file(8), "another key"),
        (put().required().in_file(8).action(Action::Delete), "another key"),
    ]);
}
