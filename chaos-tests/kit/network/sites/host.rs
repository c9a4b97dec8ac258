//! Host of a network with sites: a network namespace with one address.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::{Context as _, Result, anyhow};

use super::system;
use crate::network::netns::run;

/// TUN device of every host.
const DEVICE: &str = "wan0";

/// Host at a site. It shares files and process ids with the test.
#[derive(Clone, Debug)]
pub struct Host {
    ip: Ipv4Addr,
    /// File on which the namespace is mounted.
    namespace: PathBuf,
}

impl Host {
    /// Returns the host with this address in the network whose scratch directory is `scratch`.
    pub(crate) fn at(scratch: &Path, ip: Ipv4Addr) -> Self {
        Self { ip, namespace: scratch.join(format!("{ip}.netns")) }
    }

    /// Creates the namespace, and returns its device.
    pub(super) fn create(&self) -> Result<File> {
        File::create(&self.namespace)?;
        run(Command::new("unshare").arg(self.namespace_option()).arg("true"))?;
        let device = self.enter(|| system::create_tun(DEVICE))?;
        self.configure(&format!("link set lo up\n{}", device_commands(DEVICE, self.ip)))?;
        Ok(device)
    }

    /// Deletes the device, which stops the thread that reads it, and releases the namespace.
    pub(super) fn remove(&self) -> Result<()> {
        self.configure(&format!("link del {DEVICE}"))?;
        run(Command::new("umount").arg(&self.namespace))
    }

    /// Returns the address.
    pub const fn ip(&self) -> Ipv4Addr {
        self.ip
    }

    /// Returns a command that runs `program` on this host, without an intermediate process.
    pub fn command(&self, program: impl AsRef<OsStr>) -> tokio::process::Command {
        let mut command = Command::new("nsenter");
        command.arg(self.namespace_option()).arg(program);
        command.into()
    }

    /// Like [`Self::command`]; without a host, `program` runs in the test's own namespace.
    pub(crate) fn command_on(
        host: Option<&Self>,
        program: impl AsRef<OsStr>,
    ) -> tokio::process::Command {
        match host {
            Some(host) => host.command(program),
            None => tokio::process::Command::new(program),
        }
    }

    /// Runs `ip` on this host with each line as its arguments. The host's device is `wan0`.
    pub fn configure(&self, lines: &str) -> Result<()> {
        let batch = self.namespace.with_extension("batch");
        fs::write(&batch, format!("{lines}\n"))?;
        run(self.command("ip").arg("-batch").arg(batch).as_std_mut())
    }

    /// Calls `open` on this host. The sockets that it opens stay there, whichever thread uses them.
    pub fn enter<T: Send>(&self, open: impl FnOnce() -> io::Result<T> + Send) -> Result<T> {
        let namespace = File::open(&self.namespace)?;
        let inside = || system::enter_namespace(&namespace).and_then(|()| open());
        thread::scope(|scope| scope.spawn(inside).join())
            .map_err(|_| anyhow!("a thread on host {} panicked", self.ip))?
            .with_context(|| format!("on host {}", self.ip))
    }

    /// Opens a TCP listener on this host.
    pub fn listen(&self, ip: Ipv4Addr, port: u16) -> Result<tokio::net::TcpListener> {
        let listener = self.enter(|| std::net::TcpListener::bind((ip, port)))?;
        listener.set_nonblocking(true)?;
        Ok(listener.try_into()?)
    }

    fn namespace_option(&self) -> String {
        format!("--net={}", self.namespace.display())
    }
}

/// Returns the lines for `ip` that connect a device to the network.
///
/// The long queue keeps the kernel from dropping a burst before the forwarder reads it. The route
/// selects CUBIC, the default of most systems, because a namespace may not be allowed to by `sysctl`.
/// There is no default route, so connections to the internet fail at once.
pub(super) fn device_commands(device: &str, ip: Ipv4Addr) -> String {
    format!(
        "addr add {ip}/32 dev {device}
link set {device} txqueuelen 20000 up
route add 10.96.0.0/11 dev {device} congctl cubic"
    )
}
