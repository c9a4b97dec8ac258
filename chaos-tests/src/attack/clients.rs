//! Registered clients with public addresses, whose requests are timed during an attack.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, Server};
use tokio::time::{Instant, sleep_until, timeout};

const CLIENTS: u8 = 20;
/// Interval between two requests of a client: 200 per second in all.
const INTERVAL: Duration = Duration::from_millis(100);
/// Number of requests after which a client reconnects, with new handshakes.
const REQUESTS_PER_SESSION: u32 = 20;
/// Time after which official clients give up a connection attempt.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

pub(super) struct Clients(Vec<Client>);

struct Client {
    number: u8,
    server: Server,
    noise_key: [u8; 32],
    identity: Identity,
    connection: Connection,
}

impl Clients {
    pub(super) async fn register(
        server: &Server,
        noise_key: [u8; 32],
        auth_key: &str,
    ) -> Result<Self> {
        let register = async |number| {
            let server = server.with_source(Ipv4Addr::new(198, 19, 0, number + 1).into());
            let identity = Identity::generate(&mut rand::rng());
            let mut connection = Connection::open(&server, &noise_key, &identity, CAPVER).await?;
            let registration = Registration {
                auth_key: auth_key.to_owned(),
                hostname: "client".to_owned(),
                ..Registration::default()
            };
            ensure!(connection.register(&registration).await?.authorized, "not authorized");
            Ok(Client { number, server, noise_key, identity, connection })
        };
        try_join_all((0..CLIENTS).map(register)).await.map(Self)
    }

    /// Sends requests for `duration`, and returns their sorted latencies.
    pub(super) async fn measure(&mut self, duration: Duration) -> Result<Vec<Duration>> {
        let all = try_join_all(self.0.iter_mut().map(|client| client.measure(duration)));
        let mut latencies = all.await?.concat();
        latencies.sort();
        Ok(latencies)
    }
}

impl Client {
    async fn measure(&mut self, duration: Duration) -> Result<Vec<Duration>> {
        let mut due = Instant::now() + INTERVAL * u32::from(self.number) / u32::from(CLIENTS);
        let end = due + duration;
        let mut latencies = Vec::new();
        for turn in u32::from(self.number).. {
            sleep_until(due).await;
            let start = Instant::now();
            if start >= end {
                break;
            }
            timeout(REQUEST_LIMIT, self.report(turn % REQUESTS_PER_SESSION == 0)).await??;
            latencies.push(start.elapsed());
            due += INTERVAL;
        }
        Ok(latencies)
    }

    /// Sends a report, which the replica answers after a linearizable read.
    async fn report(&mut self, reconnects: bool) -> Result<()> {
        if reconnects {
            let opening = Connection::open(&self.server, &self.noise_key, &self.identity, CAPVER);
            self.connection = opening.await?;
        }
        self.connection.update("client", 900, &["192.0.2.1:1"]).await
    }
}
