//! System calls for TUN devices and network namespaces.

#![expect(unsafe_code, reason = "two system calls without a safe wrapper, in tests only")]

use std::{fs::File, io, os::fd::AsRawFd as _};

/// Creates a TUN device in the thread's namespace. Each read or write is one IP packet.
pub(super) fn create_tun(name: &str) -> io::Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun").map_err(|error| {
        io::Error::other(format!("open /dev/net/tun, which a network with sites needs: {error}"))
    })?;
    // An `ifreq` is the name, followed by a union that starts with the flags.
    let mut request = name.as_bytes().to_vec();
    request.resize(libc::IFNAMSIZ, 0);
    request.extend(((libc::IFF_TUN | libc::IFF_NO_PI) as u16).to_ne_bytes());
    request.resize(size_of::<libc::ifreq>(), 0);
    // SAFETY: the kernel reads and writes one `ifreq`, and `request` has that size.
    check(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) })?;
    Ok(file)
}

/// Moves the calling thread into a network namespace.
pub(super) fn enter_namespace(namespace: &File) -> io::Result<()> {
    // SAFETY: the call takes no pointers, and the descriptor is open.
    check(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) })
}

fn check(code: libc::c_int) -> io::Result<()> {
    if code < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
