//! Threads that move packets between the devices: one reads each device, and one waits for arrivals.
//!
//! They are independent of the test's runtime, whose timers have steps of a millisecond and whose
//! tasks may be busy.

use std::{
    array,
    collections::BTreeMap,
    fs::File,
    io::{ErrorKind, Read as _, Write as _},
    net::Ipv4Addr,
    sync::Arc,
    thread,
    time::Instant,
};

use parking_lot::{Condvar, MappedMutexGuard, Mutex, MutexGuard};
use rand::{SeedableRng as _, rngs::StdRng};

use super::topology::Topology;
use crate::network::address::BALANCER_IP;

/// Default MTU of a TUN device.
const MTU: usize = 1500;
/// Length of an IPv4 header without options, and the offsets of its addresses.
const HEADER: usize = 20;
const SOURCE: usize = 12;
const DESTINATION: usize = 16;

pub(super) struct Forwarder {
    state: Mutex<State>,
    /// Signals an earlier next arrival, or the stop.
    changed: Condvar,
}

struct State {
    topology: Topology,
    devices: BTreeMap<Ipv4Addr, Arc<File>>,
    /// Packets on a link, by their time of arrival and then in the order of sending.
    in_flight: BTreeMap<(Instant, u64), Packet>,
    sequence: u64,
    random: StdRng,
    stopped: bool,
}

struct Packet {
    bytes: Vec<u8>,
    /// Directions that the packet has yet to pass.
    route: array::IntoIter<usize, 3>,
}

impl Forwarder {
    /// Starts forwarding, at first only for the device of the test.
    pub(super) fn start(seed: u64, own_device: File) -> Arc<Self> {
        let state = State {
            topology: Topology::new(),
            devices: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            sequence: 0,
            random: StdRng::seed_from_u64(seed),
            stopped: false,
        };
        let forwarder = Arc::new(Self { state: Mutex::new(state), changed: Condvar::new() });
        forwarder.attach(BALANCER_IP, own_device);
        let shared = Arc::clone(&forwarder);
        thread::spawn(move || shared.await_arrivals());
        forwarder
    }

    /// Forwards the packets of a device until it is deleted.
    pub(super) fn attach(self: &Arc<Self>, ip: Ipv4Addr, file: File) {
        let device = Arc::new(file);
        self.state.lock().devices.insert(ip, Arc::clone(&device));
        let forwarder = Arc::clone(self);
        thread::spawn(move || {
            let mut buffer = [0; MTU];
            loop {
                match device.as_ref().read(&mut buffer) {
                    Ok(length) => forwarder.accept(&mut buffer[..length]),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(_) => break,
                }
            }
        });
    }

    pub(super) fn topology(&self) -> MappedMutexGuard<'_, Topology> {
        MutexGuard::map(self.state.lock(), |state| &mut state.topology)
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_one();
    }

    fn accept(&self, bytes: &mut [u8]) {
        if bytes.len() < HEADER || bytes[0] >> 4 != 4 {
            return;
        }
        // A packet from the test to an alias of a host becomes one from an alias of the test to that
        // host, and a reply is translated back. No checksum changes, and other packets stay the same.
        let mut ends = addresses(bytes);
        bytes.swap(SOURCE + 1, DESTINATION + 1);
        if ends[0] == BALANCER_IP {
            ends = addresses(bytes);
        }
        let mut state = self.state.lock();
        if ends.contains(&BALANCER_IP) {
            state.deliver(bytes);
        } else if let Some(route) = state.topology.route(ends[0], ends[1]) {
            let awaited = state.next_arrival();
            state.advance(
                Packet { bytes: bytes.to_vec(), route: route.into_iter() },
                Instant::now(),
            );
            if state.next_arrival() != awaited {
                self.changed.notify_one();
            }
        }
    }

    fn await_arrivals(&self) {
        let mut state = self.state.lock();
        while !state.stopped {
            match state.next_arrival() {
                None => self.changed.wait(&mut state),
                Some(arrival) if arrival > Instant::now() => {
                    self.changed.wait_until(&mut state, arrival);
                }
                Some(arrival) => {
                    if let Some((_, packet)) = state.in_flight.pop_first() {
                        state.advance(packet, arrival);
                    }
                }
            }
        }
    }
}

impl State {
    fn next_arrival(&self) -> Option<Instant> {
        self.in_flight.first_key_value().map(|((arrival, _), _)| *arrival)
    }

    /// Moves a packet along its route until it is delayed, dropped or delivered.
    fn advance(&mut self, mut packet: Packet, now: Instant) {
        let size = packet.bytes.len() as u64;
        while let Some(index) = packet.route.next() {
            let direction = &mut self.topology.directions[index];
            let Some(arrival) = direction.send(size, now, &mut self.random) else {
                return;
            };
            if arrival > now {
                self.sequence += 1;
                self.in_flight.insert((arrival, self.sequence), packet);
                return;
            }
        }
        self.deliver(&packet.bytes);
    }

    fn deliver(&self, bytes: &[u8]) {
        let [_, destination] = addresses(bytes);
        if let Some(device) = self.devices.get(&destination) {
            // A device that is down loses the packet.
            let _ = device.as_ref().write_all(bytes);
        }
    }
}

/// Returns the source and the destination of a packet.
fn addresses(bytes: &[u8]) -> [Ipv4Addr; 2] {
    let read = |at: usize| Ipv4Addr::new(bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]);
    [read(SOURCE), read(DESTINATION)]
}
