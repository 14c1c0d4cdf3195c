//! Reads a value that the command line names: text, a file, or stdin.

use std::{
    fs,
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
    pin::Pin,
};

use futures_util::stream::{self, StreamExt};
use leasehold::{Body, Bytes, Error, ErrorKind};
use tokio::{
    fs::File,
    io::{AsyncRead, AsyncReadExt},
};

use crate::{exit::CliError, progress::Progress};

const CHUNK_BYTES: usize = 64 << 10;

/// The size of a read from a regular file. Each read passes to another thread and back.
const FILE_CHUNK_BYTES: usize = 1 << 20;

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    /// Any other argument; `@@TEXT` is text that starts with one `@`.
    Text(String),
    /// `@FILE`
    File(PathBuf),
    /// `-`
    Stdin,
}

impl From<&str> for Input {
    fn from(argument: &str) -> Self {
        match argument.strip_prefix('@') {
            Some(text) if text.starts_with('@') => Self::Text(text.to_owned()),
            Some(path) => Self::File(path.into()),
            None if argument == "-" => Self::Stdin,
            None => Self::Text(argument.to_owned()),
        }
    }
}

impl Input {
    /// Returns the value as a body. Files and stdin are streamed.
    pub(crate) async fn body(self) -> Result<Body, CliError> {
        match self {
            Self::Text(text) => Ok(text.into()),
            Self::Stdin => {
                // The progress would be drawn over what the user types.
                let progress = (!io::stdin().is_terminal()).then(|| Progress::new(None));
                Ok(stream_body(tokio::io::stdin(), None, "stdin".to_owned(), progress))
            }
            Self::File(path) => {
                let name = path.display().to_string();
                let opened = tokio::task::spawn_blocking(move || open(&path)).await;
                match opened.map_err(io::Error::other).and_then(|opened| opened) {
                    Ok(Opened::Content(content)) => Ok(content.into()),
                    Ok(Opened::Stream(file, size)) => {
                        Ok(stream_body(File::from_std(file), size, name, Some(Progress::new(size))))
                    }
                    Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
                        Err(CliError::usage(format!("{name:?} is a directory; use the path of a file")))
                    }
                    Err(error) => Err(CliError::usage(format!("{name:?} cannot be read: {error}"))),
                }
            }
        }
    }

    /// Reads the whole value into memory.
    pub(crate) async fn bytes(self) -> Result<Bytes, CliError> {
        Ok(self.body().await?.bytes().await?)
    }
}

enum Opened {
    Content(Vec<u8>),
    Stream(fs::File, Option<u64>),
}

/// Opens a file, and reads it if it is small. Files in `/proc` and `/sys` report a wrong size.
fn open(path: &Path) -> io::Result<Opened> {
    let mut file = fs::File::open(path)?;
    let metadata = file.metadata()?;
    match metadata.len() {
        _ if metadata.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        size if size == 0 || !metadata.is_file() => Ok(Opened::Stream(file, None)),
        size if size > CHUNK_BYTES as u64 => Ok(Opened::Stream(file, Some(size))),
        _ => {
            let mut content = Vec::new();
            file.read_to_end(&mut content).map(|_| Opened::Content(content))
        }
    }
}

fn stream_body(
    source: impl AsyncRead + Send + 'static,
    size: Option<u64>,
    name: String,
    progress: Option<Progress>,
) -> Body {
    let source: Pin<Box<dyn AsyncRead + Send>> = Box::pin(source);
    let chunk_bytes = size.map_or(CHUNK_BYTES, |size| size.min(FILE_CHUNK_BYTES as u64) as usize);
    let chunks = stream::unfold(Some((source, name, progress)), move |state| async move {
        let (mut source, name, mut progress) = state?;
        let mut chunk = Vec::with_capacity(chunk_bytes);
        match source.read_buf(&mut chunk).await {
            Ok(0) => None,
            Ok(bytes) => {
                if let Some(progress) = &mut progress {
                    progress.add(bytes);
                }
                Some((Ok(Bytes::from(chunk)), Some((source, name, progress))))
            }
            Err(error) => {
                let message = format!("cannot read {name:?}; nothing was written");
                Some((Err(Error::new(ErrorKind::Unexpected, message).with_source(error)), None))
            }
        }
    });
    Body::from_stream(chunks.fuse().boxed(), size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_selects_input() {
        assert_eq!(Input::from("x"), Input::Text("x".into()));
        assert_eq!(Input::from(""), Input::Text(String::new()));
        assert_eq!(Input::from("-"), Input::Stdin);
        assert_eq!(Input::from("@a/b"), Input::File("a/b".into()));
        assert_eq!(Input::from("@@home"), Input::Text("@home".into()));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn file_with_a_wrong_size_is_read() {
        let path = Path::new("/sys/class/net/lo/mtu");
        assert_eq!(Input::File(path.into()).bytes().await.unwrap(), fs::read(path).unwrap());
    }

    #[tokio::test]
    async fn file_is_streamed_with_its_size() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        io::Write::write_all(&mut file, &vec![7; 3 * CHUNK_BYTES + 1]).unwrap();
        let body = Input::File(file.path().into()).body().await.unwrap();
        assert_eq!(body.size(), Some(3 * CHUNK_BYTES as u64 + 1));
        assert_eq!(body.bytes().await.unwrap().len(), 3 * CHUNK_BYTES + 1);
    }
}
