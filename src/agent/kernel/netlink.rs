//! Socket for the messages of netfilter.

use std::os::fd::OwnedFd;
use std::time::Duration;
use std::{io, iter};

use netlink_bindings::builtin::Nlmsghdr;
use netlink_bindings::consts::{NLM_F_DUMP_INTR, NLM_F_REQUEST};
use netlink_bindings::traits::{NetlinkRequest, Protocol};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::netlink::{NETFILTER, SocketAddrNetlink};
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

use super::KernelError;

/// The kernel puts at most 32 KiB into a datagram.
const DATAGRAM_BYTES_MAX: usize = 64 << 10;
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;

/// Returns the conversion for the errors of an action.
pub(super) fn failed(action: &'static str) -> impl Fn(io::Error) -> KernelError {
    move |error| match error.kind() == io::ErrorKind::PermissionDenied {
        true => KernelError::Capability(action),
        false => KernelError::Netlink { action, error },
    }
}

pub(super) struct Socket {
    fd: OwnedFd,
    buffer: Vec<u8>,
}

impl Socket {
    /// Opens a socket that is a member of the multicast groups in this mask.
    pub(super) fn open(groups: u32) -> io::Result<Self> {
        let (family, kind) = (AddressFamily::NETLINK, SocketType::RAW);
        let fd = net::socket_with(family, kind, SocketFlags::CLOEXEC, Some(NETFILTER))?;
        sockopt::set_socket_timeout(&fd, Timeout::Recv, Some(REPLY_TIMEOUT))?;
        net::bind(&fd, &SocketAddrNetlink::new(0, groups))?;
        Ok(Self { fd, buffer: vec![0; DATAGRAM_BYTES_MAX] })
    }

    /// In a user namespace, `net.core.rmem_max` limits the size.
    pub(super) fn set_queue_size(&self, bytes: usize) -> io::Result<()> {
        Ok(sockopt::set_socket_recv_buffer_size_force(&self.fd, bytes)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&self.fd, bytes))?)
    }

    /// Returns the headers and payloads of the messages in the next datagram.
    pub(super) fn receive(
        &mut self,
        flags: RecvFlags,
    ) -> Result<impl Iterator<Item = (Nlmsghdr, &[u8])>, Errno> {
        let (length, _) = retry_on_intr(|| net::recv(&self.fd, &mut self.buffer[..], flags))?;
        let mut rest = &self.buffer[..length];
        Ok(iter::from_fn(move || {
            let header = Nlmsghdr::new_from_slice(rest.get(..Nlmsghdr::len())?)?;
            let length = header.len as usize;
            let payload = rest.get(Nlmsghdr::len()..length)?;
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            Some((header, payload))
        }))
    }

    /// Sends a request for a dump, and passes the payload of each reply to `each`.
    pub(super) fn dump(
        mut self,
        request: &impl NetlinkRequest,
        mut each: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let Protocol::Raw { request_type, .. } = request.protocol() else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        let header = Nlmsghdr {
            len: (Nlmsghdr::len() + request.payload().len()) as u32,
            r#type: request_type,
            flags: request.flags() | NLM_F_REQUEST as u16,
            seq: 1,
            pid: 0,
        };
        net::send(&self.fd, &[header.as_slice(), request.payload()].concat(), SendFlags::empty())?;
        loop {
            for (header, payload) in self.receive(RecvFlags::empty())? {
                match header.r#type {
                    _ if header.flags & NLM_F_DUMP_INTR as u16 != 0 => {
                        return Err(io::Error::other("the table has changed during the dump"));
                    }
                    NLMSG_ERROR | NLMSG_DONE => return status(payload),
                    _ => each(payload),
                }
            }
        }
    }

    /// Sends a batch of nftables, which the kernel has answered when the call returns.
    pub(super) fn commit(mut self, batch: &[u8]) -> io::Result<()> {
        net::send(&self.fd, batch, SendFlags::empty())?;
        loop {
            match self.receive(RecvFlags::DONTWAIT) {
                Ok(messages) => messages
                    .filter(|(header, _)| header.r#type == NLMSG_ERROR)
                    .try_for_each(|(_, payload)| status(payload))?,
                Err(Errno::AGAIN) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Decodes the payload of an acknowledgement, or of the end of a dump.
fn status(payload: &[u8]) -> io::Result<()> {
    match payload.first_chunk().copied().map(i32::from_ne_bytes) {
        Some(0) => Ok(()),
        Some(code) => Err(io::Error::from_raw_os_error(code.saturating_neg())),
        None => Err(io::ErrorKind::InvalidData.into()),
    }
}
