//! Events and dumps of the kernel's table, reduced to the entries whose source is in the tailnet.

use std::net::IpAddr;

use netlink_bindings::conntrack::{
    self, ConntrackAttrs, IterableTupleAttrs, NfCtStatus, Nfgenmsg, OpGetDump,
};
use rustix::io::Errno;
use rustix::net::RecvFlags;

use super::KernelError;
use super::netlink::{Socket, failed};
use crate::ledger::{Bytes, CONNECTIONS_MAX, Entry, Sighting};
use crate::view::is_in_tailnet;

/// Bits of `NFNLGRP_CONNTRACK_NEW` and `NFNLGRP_CONNTRACK_DESTROY`.
const GROUPS: u32 = 0b101;
/// Types of `IPCTNL_MSG_CT_NEW` and `IPCTNL_MSG_CT_DELETE`.
const CREATED: u16 = 0x100;
const DESTROYED: u16 = 0x102;
/// The kernel doubles this, and then queues about 100,000 events. It destroys expired entries in
/// bursts, up to a minute apart, and uses the memory only for queued events.
const QUEUE_BYTES: usize = 64 << 20;
/// Maximum number of events in one call, so that it ends in a flood. It exceeds the full queue.
const BATCH_MAX: usize = 1 << 18;

/// Subscription to the starts and ends of connections.
///
/// It does not ask for reliable delivery, with which a slow agent would fill the kernel's table.
pub(crate) struct Events(Socket);

impl Events {
    pub(crate) fn open() -> Result<Self, KernelError> {
        Socket::open(GROUPS)
            .and_then(|socket| socket.set_queue_size(QUEUE_BYTES).map(|()| Self(socket)))
            .map_err(failed("subscribe to the kernel's connections"))
    }

    /// Appends the queued events to `batch`, without waiting. An error means that some are lost.
    pub(crate) fn drain(&mut self, batch: &mut Vec<(Sighting, Entry)>) -> Result<(), KernelError> {
        let mut outcome = Ok(());
        for _ in 0..BATCH_MAX {
            match self.0.receive(RecvFlags::DONTWAIT) {
                Ok(messages) => batch.extend(messages.filter_map(|(header, payload)| {
                    let sighting = match header.r#type {
                        CREATED => Sighting::Created,
                        DESTROYED => Sighting::Destroyed,
                        _ => return None,
                    };
                    Some((sighting, decode(payload)?.0))
                })),
                Err(Errno::AGAIN) => return outcome,
                Err(Errno::NOBUFS) => outcome = Err(KernelError::Overflow),
                Err(error) => return Err(failed("read the kernel's events")(error.into())),
            }
        }
        Err(KernelError::Overflow)
    }
}

/// Returns the entries of the table. This blocks for some microseconds for each entry.
pub(crate) fn list() -> Result<Vec<Entry>, KernelError> {
    let request = conntrack::Request::new().op_get_dump(&Nfgenmsg::new());
    let mut entries = Vec::new();
    let add = |payload: &[u8]| {
        // The last event of a dying entry may have been read already.
        let is_alive = |(_, status): &(Entry, u32)| status & NfCtStatus::Dying as u32 == 0;
        if entries.len() <= CONNECTIONS_MAX {
            entries.extend(decode(payload).filter(is_alive).map(|(entry, _)| entry));
        }
    };
    Socket::open(0)
        .and_then(|socket| socket.dump(&request, add))
        .map_err(failed("list the kernel's connections"))?;
    (entries.len() <= CONNECTIONS_MAX).then_some(entries).ok_or(KernelError::TooMany)
}

/// Returns an entry with its status bits, if its source is in the tailnet.
fn decode(payload: &[u8]) -> Option<(Entry, u32)> {
    let (_, attributes) = OpGetDump::decode_request(payload);
    let mut entry = decode_tuple(attributes.get_tuple_orig().ok()?)?;
    let mut status = 0;
    for attribute in attributes.flatten() {
        if let ConntrackAttrs::Id(id) = attribute {
            entry.id = id;
        } else if let ConntrackAttrs::Status(bits) = attribute {
            status = bits;
        } else if let ConntrackAttrs::CountersOrig(counters) = attribute {
            entry.bytes.get_or_insert_with(Bytes::default).0 = counters.get_bytes().unwrap_or(0);
        } else if let ConntrackAttrs::CountersReply(counters) = attribute {
            entry.bytes.get_or_insert_with(Bytes::default).1 = counters.get_bytes().unwrap_or(0);
        }
    }
    Some((entry, status))
}

fn decode_tuple(tuple: IterableTupleAttrs<'_>) -> Option<Entry> {
    let addresses = tuple.get_tuple_ip().ok()?;
    let (source, destination): (IpAddr, IpAddr) = match addresses.get_ip_v4_src() {
        Ok(source) => (source.into(), addresses.get_ip_v4_dst().ok()?.into()),
        Err(_) => (addresses.get_ip_v6_src().ok()?.into(), addresses.get_ip_v6_dst().ok()?.into()),
    };
    let transport = tuple.get_tuple_proto().ok().filter(|_| is_in_tailnet(source))?;
    Some(Entry {
        id: 0,
        source,
        source_port: transport.get_proto_src_port().unwrap_or(0),
        destination,
        protocol: transport.get_proto_num().ok()?,
        port: transport.get_proto_dst_port().unwrap_or(0),
        bytes: None,
    })
}
