//! A backend for tower-http's `ServeDir` that serves only the regular files inside one directory.
//!
//! A symbolic link in the history archive must not expose other files of the pod. Checking a path before opening it
//! would be racy, so cap-std enforces the confinement while it opens the file: with `openat2` and `RESOLVE_BENEATH`, or
//! one path component at a time on older kernels.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use cap_std::ambient_authority;
use cap_std::fs::{Dir, OpenOptions, OpenOptionsExt as _};
use tokio::io::{AsyncRead, AsyncSeek, ReadBuf};
use tower_http::services::fs::{Backend, File};

type IoFuture<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// The directory to serve. It is opened again for each request, because it may not exist when the server starts.
#[derive(Clone, Debug)]
pub(crate) struct ConfinedDir(Arc<PathBuf>);

impl ConfinedDir {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self(Arc::new(dir))
    }

    async fn open_file(self, path: PathBuf) -> io::Result<RegularFile> {
        let opening = tokio::task::spawn_blocking(move || open_regular_file(&self.0, &path));
        match opening.await.map_err(io::Error::other)? {
            Ok(file) => Ok(RegularFile(tokio::fs::File::from_std(file))),
            // Too many open files, or a disk failure.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::EIO)) => Err(error),
            // Everything else becomes a 404, such as a directory, a link that leads outside or an invalid name.
            Err(_) => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

fn open_regular_file(dir: &Path, path: &Path) -> io::Result<std::fs::File> {
    let dir = Dir::open_ambient_dir(dir, ambient_authority())?;

    // Without O_NONBLOCK, opening a named pipe would block until a writer appears.
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_NONBLOCK);
    let file = dir.open_with(path, &options)?.into_std();

    if !file.metadata()?.is_file() {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(file)
}

impl Backend for ConfinedDir {
    type File = RegularFile;
    type Metadata = std::fs::Metadata;
    type OpenFuture = IoFuture<'static, RegularFile>;
    type MetadataFuture = IoFuture<'static, std::fs::Metadata>;

    fn open(&self, path: PathBuf) -> Self::OpenFuture {
        Box::pin(self.clone().open_file(path))
    }

    fn metadata(&self, path: PathBuf) -> Self::MetadataFuture {
        let this = self.clone();
        Box::pin(async move { this.open_file(path).await?.metadata().await })
    }
}

#[derive(Debug)]
pub(crate) struct RegularFile(tokio::fs::File);

impl File for RegularFile {
    type Metadata = std::fs::Metadata;
    type MetadataFuture<'a> = IoFuture<'a, std::fs::Metadata>;

    fn metadata(&self) -> Self::MetadataFuture<'_> {
        Box::pin(self.0.metadata())
    }
}

impl AsyncRead for RegularFile {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncSeek for RegularFile {
    fn start_seek(mut self: Pin<&mut Self>, position: io::SeekFrom) -> io::Result<()> {
        Pin::new(&mut self.0).start_seek(position)
    }

    fn poll_complete(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<u64>> {
        Pin::new(&mut self.0).poll_complete(context)
    }
}
