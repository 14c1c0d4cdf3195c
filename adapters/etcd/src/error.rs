//! Converts the status of a failed call into a [`Failure`], which says whether it was applied.

use leasehold_core::{Error, ErrorKind};
use leasehold_grpc::ConnectionFailure;
use tonic::{Code, Status};

/// The result of a call that failed once.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// The call was not applied, and never will be. Another attempt cannot succeed.
    Rejected(Error),
    /// The call was not applied, and never will be. Another attempt may succeed.
    NotApplied(Error),
    /// The database is full. The call may have been applied, but will not be later: etcd reports
    /// this also for the write that has reached the limit.
    Full(Error),
    /// There was no usable response. The call may have been applied, and may still be.
    NoResponse(Error),
    /// The server does not accept the access token of the user. The call was not applied.
    InvalidToken(Error),
    /// The server has deleted the history that the call needs.
    Compacted,
}

impl Failure {
    /// Returns whether another attempt may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::NotApplied(_) | Self::NoResponse(_))
    }

    /// Interprets the reason with which etcd has refused a watch.
    pub(crate) fn of_watch(reason: &str) -> Self {
        // The reason is a whole status as text: "rpc error: code = Unauthenticated desc =
        // etcdserver: …".
        match reason.split_once("etcdserver: ").map(|(_, message)| from_server(Code::Unknown, message)) {
            // Old versions also return this if the access token has expired.
            Some(Self::Rejected(error)) if error.kind() == ErrorKind::PermissionDenied => {
                Self::InvalidToken(error)
            }
            Some(failure) => failure,
            None => Self::NotApplied(Error::new(ErrorKind::Unavailable, "etcd refused the watch; try again")),
        }
    }

    /// Returns the error for the caller of a read.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::Rejected(error)
            | Self::NotApplied(error)
            | Self::Full(error)
            | Self::NoResponse(error)
            | Self::InvalidToken(error) => error,
            Self::Compacted => Error::new(
                ErrorKind::Unavailable,
                "etcd has deleted the history that the call needs; try again",
            ),
        }
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        // The messages are those of `api/v3rpc/rpctypes/error.go` of etcd. Only they are certain to
        // come from the server, and not from a proxy or from the connection.
        // Some calls, such as `Status`, return errors of the package `auth` without translating
        // them.
        match ["etcdserver: ", "auth: "].iter().find_map(|prefix| status.message().strip_prefix(prefix)) {
            Some(message) => from_server(status.code(), message),
            // The gRPC library of the server refuses even larger requests by itself.
            None if status.message().starts_with("grpc: received message larger than max") => {
                from_server(status.code(), "request is too large")
            }
            None => ConnectionFailure::new(&status, "etcd").into(),
        }
    }
}

impl From<ConnectionFailure> for Failure {
    fn from(failure: ConnectionFailure) -> Self {
        match failure {
            ConnectionFailure::NotSent(error) => Self::NotApplied(error),
            ConnectionFailure::NoResponse(error) => Self::NoResponse(error),
        }
    }
}

fn from_server(code: Code, message: &str) -> Failure {
    use ErrorKind::{InvalidInput, PermissionDenied, StorageFull, Throttled, Unavailable, Unexpected};
    let error = |kind, advice: &str| Error::new(kind, format!("{message}; {advice}"));
    match message {
        "mvcc: required revision has been compacted" => Failure::Compacted,
        "invalid auth token" | "revision of auth store is old" | "revision in header is old" => {
            Failure::InvalidToken(error(PermissionDenied, "the user or its roles were changed; try again"))
        }
        "user name is empty" => Failure::Rejected(Error::new(
            PermissionDenied,
            "the server requires a user; set ETCDCTL_USER to NAME:PASSWORD",
        )),
        "authentication failed, invalid user ID or password" => {
            Failure::Rejected(error(PermissionDenied, "check the name and the password"))
        }
        "authentication is not enabled" => {
            Failure::Rejected(error(InvalidInput, "leave out the user, or enable authentication"))
        }
        "permission denied" => {
            let advice = "grant a role of the user readwrite access to the prefix of the store";
            Failure::Rejected(error(PermissionDenied, advice))
        }
        "mvcc: database space exceeded" => {
            let advice =
                "compact and defragment etcd, or raise its --quota-backend-bytes, then disarm its alarm";
            Failure::Full(error(StorageFull, advice))
        }
        "request is too large" => {
            let advice = "write fewer bytes at once, or raise --max-request-bytes of the server";
            Failure::Rejected(error(InvalidInput, advice))
        }
        "too many requests" => Failure::NotApplied(error(Throttled, "try again later")),
        // The member checks these before it looks at the request. The code of the first one is
        // `FailedPrecondition` in newer versions, but another member can serve the request.
        "rpc not supported for learner" | "no leader" | "not capable" => Failure::NotApplied(error(
            Unavailable,
            "check the health of the cluster, and name all voting members",
        )),
        _ => match code {
            Code::InvalidArgument | Code::FailedPrecondition | Code::PermissionDenied => {
                Failure::Rejected(Error::new(Unexpected, format!("etcd refused the request: {message}")))
            }
            _ => Failure::NoResponse(Error::new(Unavailable, format!("etcd is not available: {message}"))),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_of_one_member_is_not_applied() {
        for status in [
            Status::failed_precondition("etcdserver: rpc not supported for learner"),
            Status::unavailable("etcdserver: rpc not supported for learner"),
            Status::unavailable("etcdserver: no leader"),
        ] {
            assert!(matches!(status.into(), Failure::NotApplied(_)));
        }
        for message in ["etcdserver: leader changed", "etcdserver: request timed out", "no leader"] {
            assert!(matches!(Status::unavailable(message).into(), Failure::NoResponse(_)), "{message}");
        }
    }

    #[test]
    fn missing_permission_for_status_is_not_an_outage() {
        for message in ["auth: permission denied", "auth: user name is empty"] {
            assert!(matches!(Status::unknown(message).into(), Failure::Rejected(_)), "{message}");
        }
    }

    #[test]
    fn watch_with_expired_token_asks_for_a_new_one() {
        for reason in [
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token",
            "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old",
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
        ] {
            assert!(matches!(Failure::of_watch(reason), Failure::InvalidToken(_)), "{reason}");
        }
    }
}
