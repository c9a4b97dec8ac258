//! Unix socket for local administration: every process that may open it is trusted.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::os::unix::net::SocketAddr;
use std::path::Path;

use axum::serve::Listener;
use hydrascale_api::LocalUser;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixListener, UnixStream};

/// Name of the socket before it is moved to its path.
const STAGED_NAME: &str = "s";

/// Listener whose connections have the user of their process as their address.
pub(crate) struct PeerUserListener(pub(crate) UnixListener);

impl Listener for PeerUserListener {
    type Io = UnixStream;
    type Addr = LocalUser;

    async fn accept(&mut self) -> (UnixStream, LocalUser) {
        let (stream, _) = Listener::accept(&mut self.0).await;
        let user = LocalUser(stream.peer_cred().ok().map(|peer| peer.uid()));
        (stream, user)
    }

    fn local_addr(&self) -> io::Result<LocalUser> {
        Ok(LocalUser(None))
    }
}

/// Binds the socket with the given mode. Replaces a stale socket without a listener.
///
/// # Errors
/// Another process listens on the socket, or the directory is not writable.
pub(crate) async fn bind(path: &Path, mode: u32) -> io::Result<UnixListener> {
    if path.exists() && UnixStream::connect(path).await.is_ok() {
        return Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            "another process is listening on the socket",
        ));
    }
    let dir = path.parent().unwrap_or_else(|| Path::new("."));
    fs::create_dir_all(dir)?;
    bind_in(&dir.join(staging_name(path)), path, mode)
}

/// Returns true if a process listens on the socket. Does not wait for a frozen process.
pub(crate) fn has_listener(path: &Path) -> bool {
    let connected = Socket::new(Domain::UNIX, Type::STREAM, None).and_then(|socket| {
        socket.set_nonblocking(true)?;
        socket.connect(&SockAddr::unix(path)?)
    });
    connected.is_ok()
}

/// Checks that a socket can have this path, without creating anything.
///
/// # Errors
/// The path is a directory, or is too long for a socket.
pub(crate) fn check_path(path: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    SocketAddr::from_pathname(path.with_file_name(staging_name(path)).join(STAGED_NAME)).map(drop)
}

/// Returns the name of the private directory, next to the socket, in which the socket is created.
fn staging_name(path: &Path) -> OsString {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(".new");
    name
}

/// Creates the socket in a private directory, sets its mode, and then moves it to `path`. Otherwise
/// other users could connect before the mode is set, if the umask allows it. Changing the umask
/// would affect all threads.
fn bind_in(staging: &Path, path: &Path, mode: u32) -> io::Result<UnixListener> {
    if staging.exists() {
        // An earlier start was interrupted.
        let leftover = staging.join(STAGED_NAME);
        if leftover.exists() {
            fs::remove_file(leftover)?;
        }
        fs::remove_dir(staging)?;
    }
    fs::DirBuilder::new().mode(0o700).create(staging)?;
    let staged = staging.join(STAGED_NAME);
    let listener = UnixListener::bind(&staged)?;
    fs::set_permissions(&staged, fs::Permissions::from_mode(mode))?;
    fs::rename(&staged, path)?;
    fs::remove_dir(staging)?;
    Ok(listener)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_socket_is_unreachable_before_its_mode_is_set() {
        let dir = tempfile::tempdir().unwrap();
        let (staging, path) = (dir.path().join(".s.sock.new"), dir.path().join("s.sock"));
        // If it cannot be moved to its path, it stays in the private directory.
        fs::create_dir(&path).unwrap();
        bind_in(&staging, &path, 0o777).unwrap_err();
        let mode = fs::metadata(&staging).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
        assert!(staging.join("s").exists());
        fs::remove_dir(&path).unwrap();
        bind_in(&staging, &path, 0o777).unwrap();
        assert!(path.exists() && !staging.exists());
    }

    #[tokio::test]
    async fn a_stale_socket_is_replaced_and_a_live_one_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sub").join("replica.sock");
        let first = bind(&path, 0o700).await.unwrap();
        let refused = bind(&path, 0o700).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
        drop(first);
        let second = bind(&path, 0o750).await.unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o750);
        drop(second);
    }
}
