//! Node on Tailscale's Rust client. It forwards connections at port 80 to port 80 of the peer that
//! its argument names. It reads `TS_CONTROL_URL`, `TS_HOSTNAME` and `TS_AUTH_KEY`.

use std::{env, error::Error};

use tailscale::{Config, Device, config};

const PORT: u16 = 80;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    let name = env::args().nth(1).ok_or("usage: rust-client PEER")?;
    let device = Device::new(&Config::default_from_env(), config::auth_key_from_env()).await?;
    let own = device.ipv4_addr().await?;
    let listener = device.tcp_listen((own, PORT).into()).await?;
    loop {
        let mut incoming = listener.accept().await?;
        let Some(peer) = device.peer_by_name(&name).await? else {
            continue;
        };
        let address = peer.tailnet_address.ipv4.addr();
        let mut outgoing = device.tcp_connect((address, PORT).into()).await?;
        tokio::spawn(
            async move { tokio::io::copy_bidirectional(&mut incoming, &mut outgoing).await },
        );
    }
}
