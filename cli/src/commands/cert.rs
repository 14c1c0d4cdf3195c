//! The command `cert`: a certificate authority (CA), and certificates for members and clients.

mod authority;
mod files;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use leasehold::remote::Role;

use self::{authority::Authority, files::Pair};
use crate::{exit::CliError, output};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

const HELP: &str = "\
Example, for three hosts and a client:
  leasehold cert init
  leasehold cert member a a.example.com
  leasehold cert member b b.example.com
  leasehold cert member c c.example.com 10.0.0.3
  leasehold cert client app

Each command writes NAME.crt and NAME.key. Only you can read a key, and none is ever overwritten.

Copy ca.crt and its own two files to each host. Keep ca.key elsewhere: it can create certificates \
with all rights. Use one CA for each Raft cluster or server.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct CertArgs {
    /// The directory of the CA and the certificates
    #[arg(long, value_name = "DIR", default_value = ".", global = true)]
    directory: PathBuf,
    /// How long the certificate is valid [default: 1y, and 10y for a CA]
    #[arg(long, value_name = "DURATION", global = true, value_parser = parse_validity)]
    valid_for: Option<Duration>,
    #[command(subcommand)]
    command: CertCommand,
}

#[derive(Subcommand, Debug)]
enum CertCommand {
    /// Create a certificate authority (CA): ca.crt and ca.key
    Init,
    /// Create a certificate for a member of a Raft cluster, or for `serve`
    Member {
        /// The name of the files
        name: String,
        /// The host names and IP addresses at which others reach it
        #[arg(required = true, value_name = "HOST")]
        hosts: Vec<String>,
    },
    /// Create a certificate that reads and writes values
    Client {
        /// The name of the files
        name: String,
    },
    /// Create a certificate that also shows, removes and replaces members
    Admin {
        /// The name of the files
        name: String,
    },
    /// Replace NAME.crt with a certificate that is valid from today, for the same key
    Renew {
        /// The name of the files
        name: String,
        /// Other host names and IP addresses for a member [default: those that it has]
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
    },
}

pub(crate) fn run(CertArgs { directory, valid_for, command }: CertArgs) -> Result<u8, CliError> {
    let validity = valid_for.unwrap_or(YEAR);
    let create = |name: &str, role, hosts| {
        let pair = Pair::named(&directory, name)?;
        let end = Authority::read(&directory)?.issue(&pair, role, hosts, validity)?;
        Ok::<_, CliError>((format!("created {pair}"), end))
    };
    let (done, end) = match command {
        CertCommand::Init => {
            let end = Authority::create(&directory, valid_for.unwrap_or(10 * YEAR))?;
            (format!("created {}", Pair::of_authority(&directory)), end)
        }
        CertCommand::Member { name, hosts } => create(&name, Role::Member, hosts)?,
        CertCommand::Client { name } => create(&name, Role::Client, Vec::new())?,
        CertCommand::Admin { name } => create(&name, Role::Administrator, Vec::new())?,
        CertCommand::Renew { name, hosts } => {
            let pair = Pair::named(&directory, &name)?;
            let end = Authority::read(&directory)?.renew(&pair, hosts, validity)?;
            (format!("renewed {}", pair.certificate.display()), end)
        }
    };
    output::print_note(&format!("{done}, valid until {}", output::rfc3339(end)));
    Ok(0)
}

fn parse_validity(text: &str) -> Result<Duration, String> {
    let validity = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    match (Duration::from_secs(1)..101 * YEAR).contains(&validity) {
        true => Ok(validity),
        false => Err("use a time between 1s and 100y".to_owned()),
    }
}
