//! A stream that fails when a write takes too long, when its lifetime ends, or when the server evicts the client.
//!
//! hyper limits the time for reading a request, but not for writing a response. Without this wrapper, a client that
//! reads nothing would hold its connection for ever.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::Sleep;

/// Time limits of one connection.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The time limit for a write.
    pub write: Duration,
    /// If `true`, a whole buffer must be written within the limit. Otherwise, any partial write resets the timer.
    pub whole_write: bool,
    /// Lifetime of a connection; `None` sets no limit.
    pub lifetime: Option<Duration>,
}

/// A stream with [`Timeouts`].
#[derive(Debug)]
pub struct TimeoutStream<S> {
    inner: S,
    timeouts: Timeouts,
    /// Completes when the server closes this connection to make room for others. A completed receiver must not be
    /// polled again, so the field is then `None`.
    closed: Option<oneshot::Receiver<()>>,
    /// Runs while a write waits for the client.
    write_timer: Option<Pin<Box<Sleep>>>,
    /// Runs from the start of the connection.
    lifetime_timer: Option<Pin<Box<Sleep>>>,
}

impl<S> TimeoutStream<S> {
    /// Wraps `inner` in a stream that fails once `closed` completes or a timeout expires.
    pub(crate) fn new(inner: S, timeouts: Timeouts, closed: oneshot::Receiver<()>) -> Self {
        Self {
            inner,
            timeouts,
            closed: Some(closed),
            write_timer: None,
            lifetime_timer: timeouts.lifetime.map(|lifetime| Box::pin(tokio::time::sleep(lifetime))),
        }
    }

    /// Fails once the stream must end; otherwise registers this task to be woken at that time.
    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_closed = match &mut self.closed {
            Some(closed) => Pin::new(closed).poll(context).is_ready(),
            None => true,
        };
        if is_closed {
            self.closed = None;
            return Err(io::ErrorKind::ConnectionAborted.into());
        }

        if let Some(timer) = &mut self.lifetime_timer
            && timer.as_mut().poll(context).is_ready()
        {
            return Err(io::ErrorKind::TimedOut.into());
        }

        Ok(())
    }

    /// Applies the write timeout to the outcome of an attempt to write `requested` bytes.
    fn check_write(
        &mut self,
        context: &mut Context<'_>,
        requested: usize,
        outcome: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let is_done = match &outcome {
            Poll::Ready(Ok(written)) => *written >= requested || !self.timeouts.whole_write,
            Poll::Ready(Err(_)) => true,
            Poll::Pending => false,
        };
        if is_done {
            self.write_timer = None;
            return outcome;
        }

        let time_limit = self.timeouts.write;
        let write_timer = self
            .write_timer
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(time_limit)));
        if write_timer.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        outcome
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimeoutStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        let outcome = Pin::new(&mut self.inner).poll_write(context, bytes);
        self.check_write(context, bytes.len(), outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        let outcome = Pin::new(&mut self.inner).poll_write_vectored(context, parts);
        let requested = parts.iter().map(|part| part.len()).sum();
        self.check_write(context, requested, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A socket has nothing to flush, so this needs no timeout.
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::{Instant, timeout};

    use super::*;

    const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
    const LIFETIME: Duration = Duration::from_secs(600);
    const TIMEOUTS: Timeouts = Timeouts {
        write: WRITE_TIMEOUT,
        whole_write: false,
        lifetime: Some(LIFETIME),
    };

    /// Wraps `stream`. Dropping the returned sender closes the connection.
    fn with_timeouts<S>(stream: S, timeouts: Timeouts) -> (TimeoutStream<S>, oneshot::Sender<()>) {
        let (open, closed) = oneshot::channel();
        (TimeoutStream::new(stream, timeouts, closed), open)
    }

    #[tokio::test(start_paused = true)]
    async fn write_times_out_when_client_reads_nothing() {
        let (client, server) = tokio::io::duplex(16);
        let (mut server, _open) = with_timeouts(server, TIMEOUTS);

        let start = Instant::now();
        let error = server.write_all(&[0; 100]).await.unwrap_err();

        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(start.elapsed().as_secs(), 30);
        drop(client);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_reader_is_served_until_the_connection_lifetime_ends() {
        let (mut client, server) = tokio::io::duplex(16);
        let (mut server, _open) = with_timeouts(server, TIMEOUTS);
        let reading = tokio::spawn(async move {
            let mut total = 0;
            loop {
                tokio::time::sleep(WRITE_TIMEOUT / 2).await;
                match client.read(&mut [0; 16]).await.unwrap() {
                    0 => return total,
                    count => total += count,
                }
            }
        });

        server.write_all(&[0; 100]).await.unwrap();
        let start = Instant::now();
        let long_write = timeout(LIFETIME, server.write_all(&[0; 10_000])).await.unwrap();

        assert!(long_write.is_err());
        assert!(start.elapsed() > LIFETIME / 2);
        drop(server);
        assert!(reading.await.unwrap() > 500);
    }

    #[tokio::test(start_paused = true)]
    async fn whole_write_timeout_applies_even_if_client_keeps_reading() {
        let (mut client, server) = tokio::io::duplex(16);
        let timeouts = Timeouts {
            whole_write: true,
            lifetime: None,
            ..TIMEOUTS
        };
        let (mut server, _open) = with_timeouts(server, timeouts);
        tokio::spawn(async move {
            while client.read(&mut [0; 4]).await.is_ok_and(|count| count > 0) {
                tokio::time::sleep(WRITE_TIMEOUT / 10).await;
            }
        });

        let start = Instant::now();
        server.write_all(&[0; 32]).await.unwrap();
        assert!(start.elapsed() < WRITE_TIMEOUT);

        let start = Instant::now();
        let error = server.write_all(&[0; 1000]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(start.elapsed() < WRITE_TIMEOUT * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn read_aborts_at_once_when_the_connection_is_evicted() {
        let (_client, server) = tokio::io::duplex(16);
        let (mut server, open) = with_timeouts(server, TIMEOUTS);
        let start = Instant::now();
        let reading = tokio::spawn(async move { server.read(&mut [0; 1]).await });

        drop(open);

        let error = reading.await.unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        assert!(start.elapsed() < WRITE_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn read_times_out_when_client_sends_nothing() {
        let (_client, server) = tokio::io::duplex(16);
        let (mut server, _open) = with_timeouts(server, TIMEOUTS);

        let result = timeout(LIFETIME * 2, server.read(&mut [0; 1])).await.unwrap();

        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
