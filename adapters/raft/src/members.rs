//! Members join, leave, and become voters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use leasehold_core::{Error, ErrorKind, Result};

use crate::{
    engine::MemberChange,
    group::{BACKOFF, Group, no_majority},
    messages::{Change, ChangeRequest, ChangeResponse, Member, NewMember, Replacement},
};

/// The largest number of voters that the cluster chooses itself. More make writes slower.
const MAX_VOTERS: usize = 7;
/// The number of log entries that a new voter can lack.
const MAX_LAG: u64 = 100;
/// The time between two checks for members that can become voters.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Group {
    /// Changes the members, or asks the leader to do it. Waits while there is no leader.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if there is no such member, or another one has
    ///   the name.
    /// - [`Unavailable`](ErrorKind::Unavailable) if there is no leader, or another change is
    ///   running.
    pub(crate) async fn change_members(&self, request: ChangeRequest) -> Result<ChangeResponse> {
        if request.is_forwarded {
            return self.change_members_as_leader(request).await;
        }
        let forwarded = ChangeRequest { is_forwarded: true, ..request };
        let mut retry = BACKOFF.timer(self.retry_time, &self.environment);
        loop {
            let response = match self.forward(forwarded.clone()).await {
                Some(response) => response.map_err(leasehold_remote::protocol::to_error),
                None => self.change_members_as_leader(forwarded.clone()).await,
            };
            match response {
                Err(error) if error.kind() == ErrorKind::Unavailable && retry.wait().await => {}
                response => return response,
            }
        }
    }

    async fn change_members_as_leader(&self, request: ChangeRequest) -> Result<ChangeResponse> {
        if self.removes_this_leader(&request) {
            // openraft does not expect changes by a leader that has removed itself. The caller asks
            // the next one.
            self.transfer_leadership().await;
            let message = "another member must lead the cluster first; try again";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        // A member that was cut off could know old members only.
        self.raft.read_index().await.map_err(|_| no_majority())?;
        match request.change {
            Some(Change::Join(NewMember { id, member: Some(member), has_joined })) => {
                self.add(id, member, has_joined).await?;
            }
            Some(Change::Remove(name)) => self.remove(&name).await?,
            Some(Change::Replace(Replacement { old, new })) => self.replace(&old, &new).await?,
            _ => {
                return Err(Error::invalid_input(
                    "the cluster does not know this change; update its members",
                ));
            }
        }
        Ok(ChangeResponse { group: self.id, needs_roles: self.needs_roles() })
    }

    /// Returns whether this member is the leader, and the change replaces or removes it.
    fn removes_this_leader(&self, request: &ChangeRequest) -> bool {
        let (Some(Change::Remove(name)) | Some(Change::Replace(Replacement { old: name, .. }))) =
            &request.change
        else {
            return false;
        };
        *name == self.name && self.is_leader() && self.voters().len() > 1
    }

    async fn add(&self, id: u64, member: Member, has_joined: bool) -> Result<()> {
        let members = self.members();
        if let Some((known, _)) = members.iter().find(|(_, other)| other.name == member.name)
            && *known != id
        {
            let name = &member.name;
            return Err(Error::invalid_input(format!(
                "the cluster has a member {name:?} already; use another name, or first run `leasehold node remove FILE {}`",
                shlex::try_quote(name).unwrap_or("NAME".into())
            )));
        }
        match members.iter().find(|(known, _)| *known == id) {
            // The member has moved to another address, or does not know yet that it has joined.
            Some(_) => self.propose(MemberChange::SetNodes(BTreeMap::from([(id, member)]))).await,
            None if has_joined => {
                let message = "the member was removed from the cluster; use a new directory to join again";
                Err(Error::invalid_input(message))
            }
            None => self.propose(MemberChange::AddNodes(BTreeMap::from([(id, member)]))).await,
        }
    }

    async fn remove(&self, name: &str) -> Result<()> {
        let id = self.find(name)?;
        if self.voters().contains(&id) {
            if self.voters().len() == 1 {
                let message = "the last voter cannot be removed; first add another member";
                return Err(Error::invalid_input(message));
            }
            let mut remaining = self.voters();
            remaining.remove(&id);
            self.check_majority(&remaining).await?;
            return self.propose(MemberChange::RemoveVoters(BTreeSet::from([id]))).await;
        }
        self.propose(MemberChange::RemoveNodes(BTreeSet::from([id]))).await
    }

    /// Checks that a majority of these members responds, before they become the only voters.
    ///
    /// # Errors
    /// Returns [`Unavailable`](ErrorKind::Unavailable) if it does not. The cluster would then
    /// accept neither writes nor other changes of its members.
    async fn check_majority(&self, voters: &BTreeSet<u64>) -> Result<()> {
        let clock = &self.environment.clock;
        let started = clock.monotonic();
        let responding = loop {
            // Only responses to new messages show that a member still runs.
            let waited = clock.monotonic().saturating_sub(started);
            let responding = voters.intersection(&self.responding(waited)).count();
            if 2 * responding > voters.len() {
                return Ok(());
            }
            if waited > self.max_silence() {
                break responding;
            }
            clock.sleep(Duration::from_millis(10)).await;
        };
        let count = voters.len();
        let message = format!(
            "only {responding} of the {count} members that would vote respond; check the name, or first start the others"
        );
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    /// Returns the time in which a running member responds to the leader.
    pub(crate) fn max_silence(&self) -> Duration {
        6 * self.raft.heartbeat()
    }

    /// Returns this member, and those that have responded to a message that it has sent as the
    /// leader within the last `time`.
    pub(crate) fn responding(&self, time: Duration) -> BTreeSet<u64> {
        let silence = self.raft.progress().silence.unwrap_or_default();
        let others = silence.into_iter().filter(|(_, silence)| *silence < time);
        others.map(|(id, _)| id).chain([self.member]).collect()
    }

    async fn replace(&self, old: &str, new: &str) -> Result<()> {
        let (old, new, name) = (self.find(old)?, self.find(new)?, new);
        let mut voters = self.voters();
        if voters.contains(&new) {
            let message =
                format!("{name} votes already; choose a new member, or use `leasehold node remove`");
            return Err(Error::invalid_input(message));
        }
        if voters.remove(&old) {
            self.check_majority(&BTreeSet::from([new])).await.map_err(|error| {
                Error::new(
                    error.kind(),
                    format!("{name} does not respond, so it replaces no member; start it"),
                )
            })?;
            voters.insert(new);
            self.check_majority(&voters).await?;
            return self.propose(MemberChange::ReplaceAllVoters(voters)).await;
        }
        self.propose(MemberChange::RemoveNodes(BTreeSet::from([old]))).await
    }

    fn find(&self, name: &str) -> Result<u64> {
        let members = self.members();
        members.iter().find(|(_, member)| member.name == name).map(|(id, _)| *id).ok_or_else(|| {
            let mut names: Vec<_> = members.iter().map(|(_, member)| member.name.as_str()).collect();
            names.sort_unstable();
            Error::invalid_input(format!("there is no member {name:?}; the members are {}", names.join(", ")))
        })
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.raft.view().membership.voter_ids().collect()
    }

    /// Changes the members. Voters that the change removes leave the cluster. Waits while another
    /// change is running.
    async fn propose(&self, change: MemberChange) -> Result<()> {
        let _turn = self.change.lock().await;
        let mut retry = BACKOFF.timer(self.retry_time, &self.environment);
        loop {
            match self.raft.change_members(change.clone()).await {
                Err(failed) if failed.is_busy && retry.wait().await => {}
                result => return result.map_err(|failed| failed.error),
            }
        }
    }

    /// Returns the members that can become voters now. Returns `None` if nothing has to change.
    ///
    /// The number of voters stays odd: an even number tolerates no more failures than one less.
    fn new_voters(&self) -> Option<BTreeSet<u64>> {
        let responding = self.responding(self.max_silence());
        let (progress, membership) = (self.raft.progress(), self.raft.view().membership);
        // Only the leader knows this.
        let replication = progress.stored?;
        if membership.get_joint_config().len() > 1 {
            // A change has two steps. If its leader has failed between them, any other change
            // completes it, even an empty one.
            return self.change.try_lock().is_ok().then(BTreeSet::new);
        }
        let voters = self.voters();
        let last = progress.last;
        // The cluster depends on a new voter at once. If it does not run, all writes can end.
        let has_caught_up = |id: &u64| {
            let stored = replication.get(id).copied().flatten();
            responding.contains(id) && stored.is_some_and(|stored| stored + MAX_LAG >= last)
        };
        let ready = membership
            .nodes()
            .filter(|(id, member)| !voters.contains(id) && !member.is_observer && has_caught_up(id))
            .map(|(id, _)| *id);
        let missing = if voters.len().is_multiple_of(2) { 1 } else { 2 };
        let ready: BTreeSet<_> = ready.take(missing).collect();
        (ready.len() == missing && voters.len() + missing <= MAX_VOTERS).then_some(ready)
    }

    /// Makes members voters as soon as they have caught up, completes the changes of failed
    /// leaders, and reports a new address of this member. Runs until it is dropped.
    pub(crate) async fn update_members(self: Arc<Self>, member: Member) {
        loop {
            self.environment.clock.sleep(CHECK_INTERVAL).await;
            let members = self.members();
            for (id, other) in members.iter().filter(|(id, _)| *id != self.member) {
                // Replaces the connection if the address has changed.
                _ = self.peers.calls(*id, other);
            }
            if members.iter().any(|(id, known)| *id == self.member && *known != member) {
                _ = self.change_members(Self::address_request(self.member, member.clone())).await;
            }
            if let Some(ready) = self.new_voters() {
                // If it fails, the next check retries it.
                _ = self.propose(MemberChange::AddVoterIds(ready)).await;
            }
        }
    }

    /// Returns the request with which a member joins.
    pub(crate) fn join_request(id: u64, member: Member) -> ChangeRequest {
        let change = Change::Join(NewMember { id, member: Some(member), has_joined: false });
        ChangeRequest { change: Some(change), is_forwarded: false }
    }

    /// Returns the request with which a member changes its address. It has no effect after the
    /// member was removed.
    pub(crate) fn address_request(id: u64, member: Member) -> ChangeRequest {
        let change = Change::Join(NewMember { id, member: Some(member), has_joined: true });
        ChangeRequest { change: Some(change), is_forwarded: false }
    }
}
