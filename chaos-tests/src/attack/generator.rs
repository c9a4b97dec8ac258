//! Thread that repeats an attack from many sources, and a listener that discards it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures::future::{join, join_all};
use hydrascale_kit::load::thread_cpu_time;
use tokio::io::{copy, sink};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use super::kinds::{Attack, Victim};

/// Number of source addresses.
const SOURCES: u64 = 1000;
/// Number of attempts in progress.
const ATTACKERS: usize = 64;
/// Number of connections that are held open, more than a replica admits.
const HELD_MAX: usize = 6000;
/// Time after which an attempt is given up.
const ATTEMPT_LIMIT: Duration = Duration::from_millis(500);
/// Interval at which the use of the processor is checked.
const THROTTLE_INTERVAL: Duration = Duration::from_millis(1);

/// Thread with a runtime of its own, which runs until it is stopped or dropped.
struct Worker<T> {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<T>>,
}

impl<T: Send + 'static> Worker<T> {
    fn start(work: impl AsyncFnOnce(oneshot::Receiver<()>) -> Result<T> + Send + 'static) -> Self {
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build()?.block_on(work(stopped))
        });
        Self { stop, thread }
    }

    fn stop(self) -> Result<T> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow!("the thread panicked"))?
    }
}

/// Running attack, which uses at most half a core.
pub(super) struct Generator(Worker<u64>);

impl Generator {
    pub(super) fn start(attack: &'static Attack, victim: Victim) -> Self {
        Self(Worker::start(async move |stopped| {
            let attempts = Cell::new(0);
            let held = RefCell::new(VecDeque::new());
            let attacker = async || loop {
                attempts.update(|count| count + 1);
                let number = u32::try_from(attempts.get() % SOURCES).unwrap_or_default();
                let source = Ipv4Addr::from_bits(0xc612_0001 + number);
                let attempt = (attack.attempt)(victim.with_source(source.into()));
                if let Ok(Ok(connection)) = timeout(ATTEMPT_LIMIT, attempt).await {
                    held.borrow_mut().push_front(connection);
                    held.borrow_mut().truncate(HELD_MAX);
                }
                yield_now().await;
            };
            tokio::select! {
                _ = stopped => {}
                throttled = throttle() => throttled?,
                _ = join_all((0..ATTACKERS).map(|_| attacker())) => {}
            }
            Ok(attempts.get())
        }))
    }

    /// Closes all connections, and returns the number of attempts.
    pub(super) fn stop(self) -> Result<u64> {
        self.0.stop()
    }
}

/// Blocks the thread whenever it has used more than half of the elapsed time.
async fn throttle() -> Result<()> {
    loop {
        let start = Instant::now();
        let used = thread_cpu_time()?;
        sleep(THROTTLE_INTERVAL).await;
        let used = thread_cpu_time()?.saturating_sub(used);
        thread::sleep((2 * used).saturating_sub(start.elapsed()));
    }
}

/// Listener for TCP and UDP that reads everything and answers nothing.
pub(super) struct Sink(Worker<()>);

impl Sink {
    pub(super) fn start(address: SocketAddr) -> Self {
        Self(Worker::start(async move |stopped| {
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            let tcp = socket.listen(4096)?;
            let udp = UdpSocket::bind(address).await?;
            let connections = async {
                let mut tasks = JoinSet::new();
                while let Ok((mut stream, _)) = tcp.accept().await {
                    tasks.spawn(async move { copy(&mut stream, &mut sink()).await });
                    while tasks.try_join_next().is_some() {}
                }
            };
            let datagrams = async { while udp.recv(&mut [0; 64]).await.is_ok() {} };
            tokio::select! {
                _ = stopped => Ok(()),
                _ = join(connections, datagrams) => Err(anyhow!("the sink has failed")),
            }
        }))
    }

    pub(super) fn stop(self) -> Result<()> {
        self.0.stop()
    }
}
