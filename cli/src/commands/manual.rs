//! The commands `completions` and `man`, and the help topic `stores`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::{Args, Command};
use clap_complete::Shell;

use crate::{exit::CliError, output};

/// The URLs of all stores and their parameters, as `leasehold help stores` prints them.
pub(crate) const STORES_HELP: &str = "\
Name a store with --store URL or in the variable LEASEHOLD_STORE. Parameters follow a ? and are \
separated by &, so put the URL into quotes:

  leasehold --store 's3://photos/2026?region=eu-central-1&profile=work' ls

fs:PATH, or only a path: a directory on this machine
  durable=false              acknowledge writes before they are on the disk
  single_host=true           accept a network file system that only this machine uses

sqlite:PATH: an SQLite database on this machine, with the same parameters. The command needs the \
Cargo feature sqlite.

etcd://HOST:PORT,HOST:PORT/PREFIX: an etcd cluster
  tls=true                   use TLS, with the CAs that this machine trusts
  ca=FILE                    use TLS, with the CA in this file [default: ETCDCTL_CACERT]
  cert=FILE, key=FILE        the certificate of this client and its private key
                             [default: ETCDCTL_CERT, ETCDCTL_KEY]
  user=NAME                  the name of the user [default: ETCDCTL_USER]

leasehold://HOST:PORT,HOST:PORT/NAMESPACE: a store that another machine serves with \
leasehold serve store
  ca=FILE                    the CA of the server's certificate
  cert=FILE, key=FILE        the certificate of this client and its private key
  tls=false                  do not use TLS [default: false for this machine, true for others]
  zone=NAME                  prefer servers in this zone
  routing=MODE               lowest-latency, least-loaded or round-robin
                             [default: lowest-latency]
  consistency=MODE           latest, or reads from one member of a Raft cluster:
                             read-your-writes or local [default: latest]

postgres://USER@HOST:PORT/DATABASE: a table of a PostgreSQL database. Several hosts are separated by \
commas.
  table=NAME                 the table [default: leasehold]
  notify=true                let the server notify of changes, for faster locks
  durable=false              follow synchronous_commit = off, which can repeat ids
  max_connections=N          the limit of connections of this process [default: 10]
  prepare=true               prepare statements, for faster calls; not through a pooler
  timeout=SECONDS            how long a call waits without progress [default: 15]
  sslmode=MODE               the use of TLS, as for psql
                             [default for other machines: verify-full]
  sslrootcert=FILE           the certificate of the server's CA

s3://BUCKET/PREFIX: a bucket on Amazon S3 or a compatible server
  region=NAME                the region of the bucket [default: AWS_REGION, or the
                             region of the profile]
  endpoint=URL               use this server instead of AWS
  profile=NAME               a profile in ~/.aws/config or ~/.aws/credentials
  anonymous=true             send no credentials, for public buckets
  path_style=BOOL            put the bucket into the path, not the host name
                             [default: true with an endpoint]
  conditional_delete=BOOL    whether the server supports conditional deletes
                             [default: true on AWS]
  conditional_multipart=BOOL the same for conditional multipart uploads
  check_nested_keys=false    skip the check of new keys where a hides a/b
  server_side_encryption=ALG AES256, aws:kms or aws:kms:dsse for new values
  kms_key=KEY                the id, alias or ARN of the KMS key
  storage_class=CLASS        the class of new values, such as STANDARD_IA
  requester_pays=true        pay for requests to the bucket of another account
  fips=BOOL                  use the FIPS endpoint [default: AWS_USE_FIPS_ENDPOINT]
  dual_stack=BOOL            use the endpoint for IPv4 and IPv6
                             [default: AWS_USE_DUALSTACK_ENDPOINT]
  throttling_backoff=TIME    the first delay after a refusal [default: 200ms]
  timeout=TIME               end a request without progress [default: 10s]
  retry_time=TIME            retry a large transfer without progress [default: 1m]
  part_bytes=SIZE            the size of a part of an upload [default: 8MiB]

r2://ACCOUNT/BUCKET/PREFIX: a bucket on Cloudflare R2
  jurisdiction=eu|us|fedramp the jurisdiction of the bucket
  endpoint=URL               use a simulator
  edge=URL                   read through the Worker at this URL
  throttling_backoff=TIME    the first delay after a refusal [default: 1s]
  timeout=TIME               as for S3
  retry_time=TIME            as for S3
  part_bytes=SIZE            as for S3

gs://BUCKET/PREFIX: a bucket on Google Cloud Storage (build with the feature gcs)
  endpoint=URL               use an emulator
  anonymous=true             send no credentials
  timeout=TIME               as for S3 [default: 30s]
  retry_time=TIME            as for S3

az://CONTAINER/PREFIX: a container on Azure Blob Storage (build with the feature azure)
  account=NAME               the account [default: AZURE_STORAGE_ACCOUNT_NAME]
  endpoint=URL               use an emulator
  anonymous=true             send no credentials
  timeout=TIME               as for S3 [default: 30s]
  retry_time=TIME            as for S3

mem: a store in memory, which disappears with the process

FILE.toml: a store with layers, such as encryption, as the file describes it

Credentials for S3 and R2 come from the same places as for the AWS command line: the variables \
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile, or the identity of the machine. Those for \
Google come from GOOGLE_APPLICATION_CREDENTIALS, those for Azure from AZURE_STORAGE_ACCOUNT_KEY, or \
both from the identity of the machine. The \
password for etcd comes from ETCDCTL_PASSWORD, or from ETCDCTL_USER as NAME:PASSWORD. The \
password for PostgreSQL comes from PGPASSWORD or ~/.pgpass. The access token for other machines \
 comes from LEASEHOLD_ACCESS_TOKEN.";

/// Prints the help text of a command that has nothing else to do.
pub(crate) fn print_topic(name: &str, mut command: Command) -> Result<u8, CliError> {
    command.build();
    let topic = command.find_subcommand_mut(name).expect("the command exists");
    output::print_bytes(topic.render_help().to_string().as_bytes()).map(|_| 0)
}

#[derive(Args, Debug)]
#[command(after_help = "\
Write them to the file that the shell reads, for example
~/.local/share/bash-completion/completions/leasehold for bash, and
~/.config/fish/completions/leasehold.fish for fish.")]
pub(crate) struct CompletionsArgs {
    /// The shell that reads the completions
    shell: Shell,
}

pub(crate) fn run_completions(arguments: CompletionsArgs, command: Command) -> Result<u8, CliError> {
    // The script would also complete the names of hidden commands.
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    let options = Command::new("leasehold").args(command.get_arguments());
    let mut command = options.subcommands(visible);
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "leasehold", &mut script);
    output::print_bytes(&script).map(|_| 0)
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writes one page for leasehold and one for each of its commands.

Example:
  leasehold man ~/.local/share/man/man1")]
pub(crate) struct ManArgs {
    /// The directory to write to, which is created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(crate) fn run_man(arguments: ManArgs, command: Command) -> Result<u8, CliError> {
    write_pages(&arguments.directory, command).map(|()| 0).map_err(|error| {
        CliError::system(format!("the pages cannot be written to {:?}", arguments.directory), error)
    })
}

fn write_pages(directory: &Path, command: Command) -> std::io::Result<()> {
    fs::create_dir_all(directory)?;
    clap_mangen::generate_to(command, directory)
}
