//! Requests about the identity of a node: its tokens, its posture attributes, and sign-ins to its
//! web client.

mod caller;
pub(super) mod device_attributes;
pub(super) mod issuer;
mod signing_key;
pub(super) mod token;
pub(super) mod web_client;
