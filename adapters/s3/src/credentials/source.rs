//! The sources of credentials, and their names in messages.

use std::fmt;

use super::{
    container::Container, credential::Credential, instance::MetadataService, sso::SingleSignOn, sts::Role,
};

/// A source of credentials, with all its settings.
pub(super) enum Source {
    Key {
        /// The place of the key, such as `the environment`.
        place: String,
        key: Credential,
    },
    Process {
        profile: String,
        line: String,
    },
    SingleSignOn(SingleSignOn),
    WebIdentity {
        role: Role,
        token_file: String,
    },
    /// A role that the credentials of `source` assume.
    Role {
        role: Role,
        source: Box<Self>,
    },
    Container(Container),
    Instance(MetadataService),
}

/// Names the source, without a secret. Sources with the same name count as the same identity.
impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key { place, .. } => write!(f, "the access key in {place}"),
            Self::Process { profile, .. } => write!(f, "the credential_process of profile {profile:?}"),
            Self::SingleSignOn(sso) => write!(f, "the single sign-on of profile {:?}", sso.profile),
            Self::WebIdentity { role, token_file } => {
                write!(f, "the role {} (with the web identity in {token_file})", role.arn)
            }
            Self::Role { role, source } => write!(f, "the role {} (with {source})", role.arn),
            Self::Container(_) => f.write_str("the container"),
            Self::Instance(_) => f.write_str("the EC2 instance"),
        }
    }
}
