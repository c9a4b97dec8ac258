//! The policy file as the whole body, in HuJSON or JSON.

use hydrascale_core::rights::Area::Policy;
use hydrascale_core::state::POLICY_BYTES_MAX;
use serde_json::Value;

use crate::Method::{Get, Post};
use crate::Permission::{Read, Write};
use crate::{Endpoint, File, NoBody};

pub const GET_POLICY: Endpoint<NoBody, File, 1> =
    Endpoint::v2(Get, "/tailnet/{tailnet}/acl", Read(Policy), "policy.get");

pub const SET_POLICY: Endpoint<File, File, 1> =
    Endpoint::v2(Post, "/tailnet/{tailnet}/acl", Write(Policy), "policy.set")
        .body_bytes_max(POLICY_BYTES_MAX)
        .expensive();

pub const VALIDATE_POLICY: Endpoint<File, Value, 1> = Endpoint::v2(
    Post,
    "/tailnet/{tailnet}/acl/validate",
    Read(Policy),
    "policy.check",
)
.body_bytes_max(POLICY_BYTES_MAX)
.expensive();
