//! DERP frames to the node keys of other tailnets, which no official client would send.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::cluster::Replica;
use hydrascale_kit::derp::frame::{Frames, RECV_PACKET, SEND_PACKET};
use hydrascale_kit::derp::{self, Node, Scheme, Target, Transport};
use hydrascale_kit::limit::within;
use hydrascale_kit::network::address::RELAY_PORT;
use tokio::time::timeout;

use super::commands::STEP_LIMIT;

/// Time after which frames are sent again: a relay drops them until it knows the receiver's replica.
const RESEND_AFTER: Duration = Duration::from_millis(500);
/// After the first round, all routes are known. A frame of the second one that has crossed arrives
/// before the frames of the third one.
const ROUNDS: u8 = 3;

/// Registered node with a connection to a relay.
struct Client {
    key: [u8; 32],
    frames: Frames<Box<dyn Transport>>,
}

/// Clients of one tailnet.
struct Party {
    sender: Client,
    /// One is at the sender's replica, and one at another replica.
    receivers: [Client; 2],
}

/// Checks that frames arrive within the tailnet of each pre-auth key, and in no other.
pub(super) async fn check_frames_stay(replicas: [&Replica; 2], auth_keys: &[&str]) -> Result<()> {
    let connecting = auth_keys.iter().map(|key| Party::connect(replicas, key));
    let mut parties = try_join_all(connecting).await?;
    let receivers = parties.iter().flat_map(|party| &party.receivers);
    let keys = Vec::from_iter(receivers.map(|receiver| receiver.key));
    for round in 0..ROUNDS {
        for party in &mut parties {
            within(STEP_LIMIT, party.send_to_all(&keys, round)).await?;
        }
    }
    Ok(())
}

impl Party {
    async fn connect([near, far]: [&Replica; 2], auth_key: &str) -> Result<Self> {
        let connect = |replica| Client::connect(replica, auth_key);
        Ok(Self {
            sender: connect(near).await?,
            receivers: [connect(near).await?, connect(far).await?],
        })
    }

    /// Sends a frame to each key, the own receivers last, until both of them have theirs.
    async fn send_to_all(&mut self, keys: &[[u8; 32]], round: u8) -> Result<()> {
        let mut keys = keys.to_vec();
        let own = self.receivers.each_ref().map(|receiver| receiver.key);
        keys.sort_by_key(|key| own.contains(key));
        for receiver in &mut self.receivers {
            loop {
                for key in &keys {
                    let frames = &mut self.sender.frames;
                    frames.send(SEND_PACKET, &[key, &[round]]).await?;
                }
                let receiving = receiver.receive(self.sender.key, round);
                if let Ok(received) = timeout(RESEND_AFTER, receiving).await {
                    break received?;
                }
            }
        }
        Ok(())
    }
}

impl Client {
    async fn connect(replica: &Replica, auth_key: &str) -> Result<Self> {
        let node = Node::generate();
        node.register(replica.client_address(), auth_key).await?;
        let target = Target { scheme: Scheme::Https, address: (replica.ip(), RELAY_PORT).into() };
        Ok(Self {
            key: node.key(),
            frames: derp::open(target.dial().await?, target.address, &node).await?,
        })
    }

    /// Reads frames up to the packet of this round. Fails at a packet of another sender.
    async fn receive(&mut self, sender: [u8; 32], round: u8) -> Result<()> {
        loop {
            let frame = self.frames.receive().await?;
            if frame.kind != RECV_PACKET {
                continue;
            }
            ensure!(
                frame.payload.starts_with(&sender),
                "a frame of another tailnet has arrived: {frame:?}"
            );
            if frame.payload.ends_with(&[round]) {
                return Ok(());
            }
        }
    }
}
