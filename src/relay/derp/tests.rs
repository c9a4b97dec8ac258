//! Tests of complete relays over loopback connections, with a separate client implementation.

mod client_port;
mod mesh;
mod relay;

use std::time::Duration;

use hydrascale_types::NodeKey;

use super::testing::client::{self, TestClient, dial};
use super::testing::{TEST_TIMEOUT, TestRelay};
use super::{RelayHandle, Verdict};
