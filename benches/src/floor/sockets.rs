//! Cost of one write to each of many loopback sockets.
//!
//! The reading ends are in a child process, `hs-load drain`, because both ends of 10,000
//! connections exceed a common limit of open files. The child prints its address, and then an empty
//! line whenever it has read all bytes of a round.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::load::{quantile, thread_cpu_time};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

const ROUNDS: usize = 9;
const BACKLOG: u32 = 4096;
const READ_BYTES_MAX: usize = 16 * 1024;

/// Cost of one round of writes.
#[derive(Clone, Copy, Debug)]
pub struct WriteLoop {
    /// CPU time of the writing thread, which includes the kernel's delivery to the other socket.
    pub cpu: Duration,
    /// Time until the last write has returned.
    pub wall: Duration,
}

/// Writes `bytes` once to each of `sockets` TCP connections, whose readers wait in the executable
/// `hs_load`. Returns the medians of several rounds.
pub fn write_loop(hs_load: &Path, sockets: usize, bytes: usize) -> Result<WriteLoop> {
    ensure!(sockets > 0 && bytes > 0, "the write loop is empty");
    let mut readers = Command::new(hs_load)
        .args(["drain", &sockets.to_string(), &bytes.to_string()])
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("start {}", hs_load.display()))?;
    let output = readers.stdout.take().context("no stdout");
    let measured = output.and_then(|output| write_rounds(output, sockets, bytes));
    readers.kill()?;
    readers.wait()?;
    measured
}

fn write_rounds(readers: ChildStdout, sockets: usize, bytes: usize) -> Result<WriteLoop> {
    let mut lines = BufReader::new(readers).lines();
    let mut next_line = || anyhow::Ok(lines.next().context("`hs-load drain` exited")??);
    let address: SocketAddr = next_line()?.parse()?;
    let connect = |_| {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true).map(|()| socket)
    };
    let mut sockets = (0..sockets)
        .map(connect)
        .collect::<io::Result<Vec<TcpStream>>>()
        .context("connect to the readers")?;

    let payload = vec![7; bytes];
    let mut cpu = Vec::new();
    let mut wall = Vec::new();
    for _ in 0..ROUNDS {
        let cpu_before = thread_cpu_time()?;
        let begin = Instant::now();
        for socket in &mut sockets {
            socket.write_all(&payload)?;
        }
        wall.push(begin.elapsed());
        cpu.push(thread_cpu_time()? - cpu_before);
        next_line()?;
    }
    cpu.sort();
    wall.sort();
    Ok(WriteLoop { cpu: quantile(&cpu, 0.5), wall: quantile(&wall, 0.5) })
}

/// Runs the readers of [`write_loop`] until all connections are closed.
pub async fn drain(sockets: usize, bytes: usize) -> Result<()> {
    let listener = TcpSocket::new_v4()?;
    listener.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let listener = listener.listen(BACKLOG)?;
    writeln!(io::stdout(), "{}", listener.local_addr()?)?;
    let received = Arc::new(AtomicUsize::new(0));
    let mut readers = JoinSet::new();
    for _ in 0..sockets {
        let (mut socket, _) = listener.accept().await?;
        let received = Arc::clone(&received);
        readers.spawn(async move {
            // Larger than a small payload: a read that fills the buffer is followed by another one.
            let mut buffer = vec![0; READ_BYTES_MAX.min(2 * bytes)];
            while let count @ 1.. = socket.read(&mut buffer).await? {
                let total = received.fetch_add(count, Ordering::Relaxed) + count;
                if total.is_multiple_of(sockets * bytes) {
                    writeln!(io::stdout())?;
                }
            }
            io::Result::Ok(())
        });
    }
    while let Some(reader) = readers.join_next().await {
        reader??;
    }
    Ok(())
}
