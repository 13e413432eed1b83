//! Shutdown signals.

use std::future;
use std::io::{self, Read as _};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// The events that trigger a graceful shutdown: SIGTERM, SIGINT and, optionally, EOF on standard input.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    stdin: Option<oneshot::Receiver<()>>,
}

impl Signals {
    /// Installs the handlers. From now on, these signals no longer terminate the process.
    pub(crate) fn new(watch_stdin: bool) -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            stdin: watch_stdin.then(stdin_eof).transpose()?,
        })
    }

    /// Waits for the next signal and returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        let stdin = &mut self.stdin;
        let stdin = async {
            if let Some(eof) = stdin {
                // An error means that the reader thread has exited, which also counts as EOF.
                let _ = eof.await;
            } else {
                future::pending().await
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            () = stdin => {
                self.stdin = None;
                "end of standard input"
            }
        }
    }
}

/// Returns a receiver that completes on EOF. The reader thread is never joined, because a read cannot be cancelled.
fn stdin_eof() -> io::Result<oneshot::Receiver<()>> {
    let (sender, receiver) = oneshot::channel();
    std::thread::Builder::new()
        .name("stdin".to_owned())
        .spawn(move || {
            let mut buffer = [0; 64];
            let mut stdin = io::stdin().lock();
            loop {
                match stdin.read(&mut buffer) {
                    Ok(0) => break,
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(_) => break,
                }
            }
            // The process may already be shutting down.
            let _ = sender.send(());
        })?;
    Ok(receiver)
}
