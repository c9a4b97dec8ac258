//! The kernel's connection tracking.

#[cfg(target_os = "linux")]
mod conntrack;
#[cfg(target_os = "linux")]
mod netlink;
#[cfg(target_os = "linux")]
mod setup;

use std::io;

#[cfg(target_os = "linux")]
pub(crate) use self::conntrack::{Events, list};
#[cfg(target_os = "linux")]
pub(crate) use self::setup::set_up;
#[cfg(not(target_os = "linux"))]
pub(crate) use self::unsupported::{Events, list, set_up};
use crate::ledger::CONNECTIONS_MAX;

/// Reason why the agent cannot follow the kernel's connections.
#[derive(Debug, thiserror::Error)]
pub enum KernelError {
    /// The process lacks the capability for this action.
    #[error(
        "cannot {0} without the capability CAP_NET_ADMIN; run the agent as root, or give its \
         container NET_ADMIN"
    )]
    Capability(&'static str),
    /// The kernel has refused a request for another reason.
    #[error(
        "cannot {action}: {error}; the kernel needs the modules nf_conntrack_netlink, nf_tables \
         and nft_ct"
    )]
    Netlink {
        /// Purpose of the request.
        action: &'static str,
        /// Error of the operating system.
        error: io::Error,
    },
    /// A setting of the kernel is off, and the process may not change it.
    #[error(
        "cannot turn on net.netfilter.{name}: {error}; run the agent as root with a writable \
         /proc/sys, or run `sysctl net.netfilter.{name}=1` in its network namespace"
    )]
    Setting {
        /// Last part of its name.
        name: &'static str,
        /// Error of the operating system.
        error: io::Error,
    },
    /// The queue of events was full.
    #[error("the kernel has dropped events, because they came faster than the agent read them")]
    Overflow,
    /// The table has more connections from the tailnet than the agent keeps.
    #[error("the kernel has over {CONNECTIONS_MAX} connections from the tailnet")]
    TooMany,
    /// This is not Linux.
    #[error("the agent sees connections only on Linux; elsewhere it needs a userspace tailscaled")]
    Unsupported,
}

#[cfg(not(target_os = "linux"))]
mod unsupported {
    use super::KernelError;
    use crate::ledger::{Entry, Sighting};

    pub(crate) enum Events {}

    impl Events {
        pub(crate) fn open() -> Result<Self, KernelError> {
            Err(KernelError::Unsupported)
        }

        pub(crate) fn drain(&mut self, _: &mut Vec<(Sighting, Entry)>) -> Result<(), KernelError> {
            match *self {}
        }
    }

    pub(crate) fn list() -> Result<Vec<Entry>, KernelError> {
        Err(KernelError::Unsupported)
    }

    pub(crate) fn set_up() -> Result<bool, KernelError> {
        Err(KernelError::Unsupported)
    }
}
