//! A listener for one connection from a process that knows its secret. It is not a network port.

use std::io;
use std::time::Duration;

use subtle::ConstantTimeEq;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use crate::server::Transport;

/// The time in which a process that has connected must send the secret.
const SECRET_TIME: Duration = Duration::from_secs(30);

/// A Unix socket in a directory that only this user can enter, or a named pipe on Windows.
pub struct PrivateSocket {
    secret: String,
    listener: platform::Listener,
}

/// The connection to the server functions.
pub struct Connection(pub(super) Box<dyn Transport>);

impl PrivateSocket {
    /// Starts to listen.
    ///
    /// # Errors
    /// Fails if the socket cannot be created. The message says where.
    pub fn bind() -> io::Result<PrivateSocket> {
        let listener = platform::Listener::bind(&format!("conflux-{:016x}", rand::random::<u64>()))?;
        Ok(PrivateSocket { secret: format!("{:032x}", rand::random::<u128>()), listener })
    }

    /// Returns the text with which JavaScript connects: the secret, directly followed by the socket's path.
    #[must_use]
    pub fn invitation(&self) -> String {
        format!("{}{}", self.secret, self.listener.path())
    }

    /// Waits for the connection, and removes the socket.
    ///
    /// # Errors
    /// Fails if the first process that connects does not send the secret.
    pub async fn accept(mut self) -> io::Result<Connection> {
        let mut stream = self.listener.accept().await?;
        let mut secret = [0; 32];
        timeout(SECRET_TIME, stream.read_exact(&mut secret)).await??;
        match bool::from(secret.ct_eq(self.secret.as_bytes())) {
            true => Ok(Connection(stream)),
            false => Err(io::Error::new(io::ErrorKind::PermissionDenied, "another process has connected")),
        }
    }
}

#[cfg(unix)]
mod platform {
    use std::os::unix::fs::DirBuilderExt;
    use std::path::PathBuf;
    use std::{env, fs, io};

    use tokio::net::UnixListener;

    use crate::server::Transport;

    pub(super) struct Listener(UnixListener, Directory);

    struct Directory(PathBuf);

    impl Drop for Directory {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    impl Listener {
        pub(super) fn bind(name: &str) -> io::Result<Listener> {
            let path = env::temp_dir().join(name);
            let bind = || {
                fs::DirBuilder::new().mode(0o700).create(&path)?;
                let directory = Directory(path.clone());
                Ok(Listener(UnixListener::bind(path.join("socket"))?, directory))
            };
            bind().map_err(|error: io::Error| {
                let message = format!(
                    "cannot create a socket in {}: {error}; set TMPDIR to a writable directory",
                    path.display()
                );
                io::Error::new(error.kind(), message)
            })
        }

        pub(super) fn path(&self) -> String {
            self.1.0.join("socket").display().to_string()
        }

        pub(super) async fn accept(&mut self) -> io::Result<Box<dyn Transport>> {
            Ok(Box::new(self.0.accept().await?.0))
        }
    }
}

#[cfg(windows)]
mod platform {
    use std::io;

    use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};

    use crate::server::Transport;

    pub(super) struct Listener(Option<NamedPipeServer>, String);

    impl Listener {
        pub(super) fn bind(name: &str) -> io::Result<Listener> {
            let path = format!(r"\\.\pipe\{name}");
            Ok(Listener(Some(ServerOptions::new().first_pipe_instance(true).max_instances(1).create(&path)?), path))
        }

        pub(super) fn path(&self) -> String {
            self.1.clone()
        }

        pub(super) async fn accept(&mut self) -> io::Result<Box<dyn Transport>> {
            let pipe = self.0.take().expect("a private socket accepts once");
            pipe.connect().await?;
            Ok(Box::new(pipe))
        }
    }
}
