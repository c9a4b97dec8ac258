//! Socket filter that drops the SYN packets of some addresses (classic BPF, see `socket(7)`).

use std::io;
use std::net::IpAddr;

use socket2::{SockFilter, SockRef};
use tokio::net::TcpListener;

const LOAD_WORD: u16 = 0x20;
const LOAD_BYTE: u16 = 0x30;
const AND: u16 = 0x54;
const JUMP_IF_EQUAL: u16 = 0x15;
const JUMP_IF_SET: u16 = 0x45;
const RETURN: u16 = 0x06;
const KEEP: SockFilter = SockFilter::new(RETURN, 0, 0, u32::MAX);
const DROP: SockFilter = SockFilter::new(RETURN, 0, 0, 0);

/// Offset of the IP header (`SKF_NET_OFF`). The TCP header is at offset 0.
const IP_HEADER: u32 = 0xfff0_0000;
const TCP_FLAGS: u32 = 13;
const SYN: u32 = 0x02;

/// Makes the listener ignore connection attempts from exactly these addresses.
pub(super) fn ignore(listener: &TcpListener, addresses: &[IpAddr]) -> io::Result<()> {
    let socket = SockRef::from(listener);
    // Fails if there is no filter. Detached first, so that no error leaves an address ignored.
    let _ = socket.detach_filter();
    if addresses.is_empty() {
        return Ok(());
    }
    // Accepted connections inherit the filter, so it must keep all other packets.
    let mut program = vec![
        SockFilter::new(LOAD_BYTE, 0, 0, TCP_FLAGS),
        SockFilter::new(JUMP_IF_SET, 1, 0, SYN),
        KEEP,
    ];
    for address in addresses {
        program.extend(match address {
            IpAddr::V4(ip) => drop_source(4, 12, &ip.octets()),
            IpAddr::V6(ip) => drop_source(6, 8, &ip.octets()),
        });
    }
    program.push(KEEP);
    socket.attach_filter(&program)
}

/// Returns instructions that drop a packet of this IP version with `source` at `offset` of its IP
/// header. For any other packet, the program continues after them.
fn drop_source(version: u32, offset: u32, source: &[u8]) -> Vec<SockFilter> {
    let (words, _) = source.as_chunks::<4>();
    let mut remaining = words.iter().fold(1, |instructions, _| instructions + 2);
    let mut block = vec![
        SockFilter::new(LOAD_BYTE, 0, 0, IP_HEADER),
        SockFilter::new(AND, 0, 0, 0xf0),
        SockFilter::new(JUMP_IF_EQUAL, 0, remaining, version << 4),
    ];
    for (word, position) in words.iter().zip((IP_HEADER + offset..).step_by(4)) {
        remaining -= 2;
        block.push(SockFilter::new(LOAD_WORD, 0, 0, position));
        block.push(SockFilter::new(JUMP_IF_EQUAL, 0, remaining, u32::from_be_bytes(*word)));
    }
    block.push(DROP);
    block
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::net::TcpStream;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn only_listed_addresses_are_ignored_and_only_while_they_are_listed() {
        let [v4, v6, other_v4, other_v6] =
            ["127.0.0.1", "::1", "127.0.0.2", "::2"].map(|ip| ip.parse::<IpAddr>().unwrap());
        for own in [v4, v6] {
            let listener = match TcpListener::bind((own, 0)).await {
                Err(_) if own.is_ipv6() => continue,
                bound => bound.unwrap(),
            };
            let addr = listener.local_addr().unwrap();
            let connects = async |ms| {
                matches!(
                    timeout(Duration::from_millis(ms), TcpStream::connect(addr)).await,
                    Ok(Ok(_))
                )
            };
            ignore(&listener, &[other_v4, other_v6]).unwrap();
            assert!(connects(10_000).await);
            ignore(&listener, &[other_v4, other_v6, own]).unwrap();
            assert!(!connects(100).await);
            ignore(&listener, &[]).unwrap();
            assert!(connects(10_000).await);
        }
    }
}
