//! [`NodeFile`]: the settings of a member, or of an administrator.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use bytesize::ByteSize;
use leasehold::raft::{Node, NodeBuilder};
use serde::Deserialize;

use crate::{
    access::{
        certificates::Usage,
        files::{AccessFiles, AccessTexts},
    },
    exit::CliError,
    text_file,
};

/// The defaults of `listen` and `max_state`.
const DEFAULT_LISTEN: &str = "127.0.0.1:7400";
const DEFAULT_MAX_STATE: ByteSize = ByteSize::gib(2);

/// The settings in a file. Relative paths start at its directory.
pub(crate) struct NodeFile {
    /// The settings without access tokens and certificates.
    builder: NodeBuilder,
    /// `false` for the file of an administrator, which has no name and no directory.
    is_member: bool,
    pub(crate) peers: Vec<String>,
    /// `None` for the file of an administrator that does not have the limit of the members.
    pub(crate) max_state_bytes: Option<u64>,
    pub(crate) access: AccessFiles,
    /// The contents of `access` when the file was read.
    pub(crate) texts: AccessTexts,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    /// The name of the member, which is unique in its cluster.
    name: Option<String>,
    /// The directory for the log and the snapshots of the member.
    directory: Option<PathBuf>,
    /// The address to listen on. The default is `127.0.0.1:7400`. Other hosts need `tls`.
    listen: Option<String>,
    /// The address under which others reach the member. The default is that of `listen`.
    address: Option<String>,
    /// The addresses of other members, through which the member finds its cluster.
    #[serde(default)]
    peers: Vec<String>,
    /// Whether the member is a learner: it has all values, but no vote. Writes do not wait for it.
    #[serde(default)]
    observer: bool,
    /// The zone of the member. Clients in the same zone prefer it.
    zone: Option<String>,
    /// A file with the access tokens that callers need.
    tokens: Option<PathBuf>,
    /// The certificates.
    tls: Option<TlsSettings>,
    /// The size of the largest value, at most 32 MiB. The default is 1 MiB.
    max_value: Option<ByteSize>,
    /// The size of all keys and values together. The default is 2 GiB.
    max_state: Option<ByteSize>,
    /// The time between two messages of an idle leader, the same on all members. The default is
    /// `250ms`.
    heartbeat: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TlsSettings {
    /// The certificate, in PEM format.
    certificate: PathBuf,
    /// Its private key.
    key: PathBuf,
    /// The CAs whose certificates are accepted.
    ca: PathBuf,
}

impl Settings {
    /// Returns the host at which others reach the member, or `None` if `listen` must be resolved.
    fn host(&self) -> Option<String> {
        let Some(address) = &self.address else {
            let listen = self.listen.as_deref().unwrap_or(DEFAULT_LISTEN).parse::<SocketAddr>().ok()?;
            return Some(listen.ip().to_string());
        };
        // The colons in brackets belong to an IPv6 address.
        let host = address.rsplit_once(':').filter(|(_, port)| !port.contains(']'));
        Some(host.map_or(address.as_str(), |(host, _)| host).trim_matches(['[', ']']).to_owned())
    }
}

/// Describes an error without the line or the value in `text`, which can be a secret.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let line = error.span().map_or(1, |span| text[..span.start].matches('\n').count() + 1);
    let message = error.message();
    match message.split_once('"').zip(message.rsplit_once('"')) {
        Some(((before, _), (_, after))) => format!("line {line}: {before}\"…\"{after}"),
        None => format!("line {line}: {message}"),
    }
}

/// Reads the settings of a member, with its access tokens and certificates.
pub(crate) fn read_settings(file: &Path) -> Result<NodeBuilder, CliError> {
    let file = NodeFile::of_member(file)?;
    file.builder(&file.texts)
}

impl NodeFile {
    /// Reads a file with which a member can run.
    pub(crate) fn of_member(path: &Path) -> Result<Self, CliError> {
        Some(Self::read(path)?).filter(|file| file.is_member).ok_or_else(|| {
            CliError::usage(format!("{}: a member needs `name` and `directory`; set both", path.display()))
        })
    }

    /// Reads the file of a member or of an administrator.
    pub(crate) fn read(path: &Path) -> Result<Self, CliError> {
        let in_file = |error: &dyn std::fmt::Display| CliError::usage(format!("{}: {error}", path.display()));
        let text = text_file::read(path).map_err(CliError::usage)?;
        let settings: Settings = toml::from_str(&text).map_err(|error| in_file(&describe(&error, &text)))?;
        let parent = path.parent().unwrap_or(Path::new(""));
        let is_member = settings.name.is_some() && settings.directory.is_some();
        if !is_member && settings.address.is_none() {
            return Err(in_file(
                &"a member needs `name` and `directory`, an administrator `address`; set them",
            ));
        }
        let host = settings.host();
        let max_state = settings.max_state.or(is_member.then_some(DEFAULT_MAX_STATE));
        let directory = parent.join(settings.directory.unwrap_or_default());
        let mut builder = Node::builder(settings.name.unwrap_or_default(), directory);
        builder = builder.listen(settings.listen.as_deref().unwrap_or(DEFAULT_LISTEN));
        if let Some(address) = settings.address {
            builder = builder.address(address);
        }
        builder = settings.peers.iter().fold(builder, NodeBuilder::peer);
        if settings.observer {
            builder = builder.observer();
        }
        if let Some(zone) = settings.zone {
            builder = builder.zone(zone);
        }
        if let Some(ByteSize(bytes)) = settings.max_value {
            builder = builder.max_value_bytes(bytes);
        }
        if let Some(ByteSize(bytes)) = max_state {
            builder = builder.max_state_bytes(bytes);
        }
        if let Some(text) = settings.heartbeat {
            builder = builder.heartbeat(humantime::parse_duration(&text).map_err(|error| in_file(&error))?);
        }
        let tls = settings.tls.as_ref();
        let access = AccessFiles {
            tokens: settings.tokens.map(|tokens| parent.join(tokens)),
            certificate: tls.map(|tls| parent.join(&tls.certificate)),
            key: tls.map(|tls| parent.join(&tls.key)),
            ca: tls.map(|tls| parent.join(&tls.ca)),
            usage: Usage::Member,
            host,
        };
        let texts = access.read().map_err(|error| in_file(&error))?;
        let max_state_bytes = max_state.map(|ByteSize(bytes)| bytes);
        Ok(Self { builder, is_member, peers: settings.peers, max_state_bytes, access, texts })
    }

    /// Returns the settings with the access tokens and certificates that their files have at this
    /// time.
    pub(crate) fn current_builder(&self) -> Result<NodeBuilder, CliError> {
        self.builder(&self.access.read_again(&self.texts).map_err(CliError::usage)?)
    }

    /// Returns the settings with these access tokens and certificates.
    pub(crate) fn builder(&self, texts: &AccessTexts) -> Result<NodeBuilder, CliError> {
        let tokens = texts.tokens()?;
        if let Some(path) = &self.access.tokens
            && !tokens.iter().any(|token| token.member_secret().is_some())
        {
            let advice = "add one with access = \"member\"";
            return Err(CliError::usage(format!(
                "{} has no access token for the members; {advice}",
                path.display()
            )));
        }
        let builder = tokens.into_iter().fold(self.builder.clone(), NodeBuilder::accept_token);
        Ok(match (&texts.certificate, &texts.key, &texts.ca) {
            (Some(certificate), Some(key), Some(ca)) => {
                builder.tls(&*certificate.text, &*key.text, &*ca.text)
            }
            _ => builder,
        })
    }
}
