//! Makes the kernel track and count connections.

use std::ffi::CStr;
use std::{fs, io};

use netlink_bindings::nftables::{self, Chained, CmpOps, CtKeys, Nfgenmsg, Registers};
use netlink_bindings::traits::NetlinkChained as _;

use super::KernelError;
use super::netlink::{Socket, failed};

const TABLE: &CStr = c"hydrascale_agent";
const CHAIN: &CStr = c"track";
/// `NFPROTO_INET`, which covers IPv4 and IPv6.
const FAMILY: u8 = 1;
/// `NFNL_SUBSYS_NFTABLES`.
const SUBSYSTEM: u16 = 10;
/// Settings below `net.netfilter` that must not be 0.
const SETTINGS: [&str; 2] = ["nf_conntrack_acct", "nf_conntrack_events"];

/// Sets up what is missing. Returns true if nothing was.
pub(crate) fn set_up() -> Result<bool, KernelError> {
    let mut was_complete = has_rule().map_err(failed("read the agent's nftables table"))?;
    // The rule comes first, because it loads the module that has the settings.
    if !was_complete {
        add_rule().map_err(failed("add the agent's nftables table"))?;
    }
    for name in SETTINGS {
        was_complete &= turn_on(name).map_err(|error| KernelError::Setting { name, error })?;
    }
    Ok(was_complete)
}

/// Returns true if the setting was on already.
fn turn_on(name: &str) -> io::Result<bool> {
    let path = format!("/proc/sys/net/netfilter/{name}");
    let was_on = fs::read_to_string(&path)?.trim() != "0";
    if !was_on {
        fs::write(path, "1")?;
    }
    Ok(was_on)
}

fn header() -> Nfgenmsg {
    Nfgenmsg { nfgen_family: FAMILY, ..Nfgenmsg::new() }
}

fn has_rule() -> io::Result<bool> {
    let mut request = nftables::Request::new().op_getrule_dump(&header());
    request.encode().push_table(TABLE).push_chain(CHAIN);
    let mut has_rule = false;
    Socket::open(0)?.dump(&request, |_| has_rule = true)?;
    Ok(has_rule)
}

/// Adds the rule `ct direction original`. Its existence turns the tracking on; its chain has no
/// hook, so no packet ever reaches it.
fn add_rule() -> io::Result<()> {
    let mut bounds = Nfgenmsg::new();
    bounds.set_res_id(SUBSYSTEM);
    let mut batch = Chained::new(1);
    batch.request().op_batch_begin_do(&bounds);
    batch.request().set_create().op_newtable_do(&header()).encode().push_name(TABLE);
    (batch.request().set_create().op_newchain_do(&header()).encode())
        .push_table(TABLE)
        .push_name(CHAIN);
    (batch.request().set_create().set_append().op_newrule_do(&header()).encode())
        .push_table(TABLE)
        .push_chain(CHAIN)
        .nested_expressions()
        .nested_elem()
        .nested_data_ct()
        .push_dreg(Registers::Reg1 as u32)
        .push_key(CtKeys::Direction as u32)
        .end_nested()
        .end_nested()
        .nested_elem()
        .nested_data_cmp()
        .push_sreg(Registers::Reg1 as u32)
        .push_op(CmpOps::Eq as u32)
        .nested_data()
        .push_value(&[0]);
    batch.request().op_batch_end_do(&bounds);
    Socket::open(0)?.commit(batch.finalize().payload())
}
