//! The command `get`.

use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::StreamExt;
use leasehold::{
    Metadata, Object, Stack, Store, adapter::MAX_COUNTER_BYTES, coordination::FencedStore, safety::Frame,
    trim_counter,
};

use super::{not_found, object_json, output_file};
use crate::{exit::CliError, output, signals::Signals, store};

#[derive(Args, Debug)]
#[command(after_help = "\
The value is printed byte for byte, without a newline at the end. $(leasehold get KEY) loses \
newlines at the end, because the shell removes them. Use `leasehold update` to change a value.

--json prints the value as \"value\" if it is UTF-8 text, and otherwise as \"value_base64\".

Exits with 1 if the key does not exist.")]
pub(crate) struct GetArgs {
    /// The key, such as users/42
    key: String,
    /// Write the value to this file, which is created or replaced when the value is complete; - is
    /// stdout
    #[arg(short, long, value_name = "FILE", conflicts_with = "json")]
    output: Option<PathBuf>,
    /// Print one line of JSON with the value, its version, size, time and attributes
    #[arg(long)]
    json: bool,
    /// Print a value that was written through a fenced store, without its header. The holder of its
    /// lock may change it at any time
    #[arg(long, conflicts_with = "raw")]
    unfenced: bool,
    /// Print the stored bytes, also with the header of a fenced store or the frame of a layer
    #[arg(long)]
    raw: bool,
}

impl GetArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let store = store::open_existing(url).await?;
        let mut object = self.read(url, &store).await?.ok_or_else(|| not_found(&store, &self.key))?;
        if self.json {
            return output::print_json(&object_json(&self.key, object).await?).map(drop);
        }
        if !self.raw && object.metadata.size <= MAX_COUNTER_BYTES as u64 {
            object.body = trim_counter(object.body.receive(MAX_COUNTER_BYTES as u64).await?).into();
        }
        let is_stdout = |path: &PathBuf| ["-", "/dev/stdout"].iter().any(|stdout| path == Path::new(stdout));
        if let Some(path) = self.output.filter(|path| !is_stdout(path)) {
            // An interrupted command removes its temporary file.
            let mut signals = Signals::receive()?;
            return signals.run_until_terminated(output_file::write(&path, object)).await;
        }
        let mut chunks = object.body.into_stream();
        while let Some(chunk) = chunks.next().await {
            if !output::print_bytes(&chunk?)? {
                break;
            }
        }
        Ok(())
    }

    async fn read(&self, url: &str, store: &Store) -> leasehold::Result<Option<Object>> {
        if self.unfenced {
            let record = FencedStore::read_unfenced(store, &self.key).await?;
            return Ok(record.and_then(|record| {
                let size = record.value.as_ref()?.len() as u64;
                Some(Object::new(Metadata::new(record.version, size), 0..size, record.value?.into()))
            }));
        }
        let Some(mut object) = store.get(&self.key).await? else { return Ok(None) };
        if !self.raw {
            let start;
            (start, object.body) = Frame::start(object.body).await?;
            Stack::from_url(url)?.check_value(&self.key, &start)?;
        }
        Ok(Some(object))
    }
}
