//! `stun`: runs a STUN server without a replica, until a signal stops the process.

use std::net::SocketAddr;

use anyhow::{Context as _, bail};
use hydrascale_cli::Context;
use hydrascale_relay::stun::{StunServer, StunSockets};

pub(super) async fn run(listen: SocketAddr, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let sockets = StunSockets::bind(listen).with_context(|| {
        format!("cannot listen on {listen}/udp; free the address, or choose another with --listen")
    })?;
    context.out.note(&format!("Answering STUN requests on {listen}/udp."));
    StunServer::start_alone(sockets).ended().await;
    bail!("the STUN server has failed; start it again")
}
