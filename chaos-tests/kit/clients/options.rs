//! Start parameters of a client, and the process environment that they lead to.

use std::{
    fs,
    os::unix::fs::chown,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

use anyhow::{Context as _, Result};
use tokio::process::Command;

use crate::network::sites::Host;
use crate::{Context, certificate, homes};

/// User id of the next client.
static NEXT_USER: AtomicU32 = AtomicU32::new(2001);

/// Start parameters of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Host name, from which the node name is derived. Also the name of the client's directory and
    /// log file.
    pub hostname: String,
    /// URL of the control server.
    pub control_url: String,
    /// Pre-auth key.
    pub auth_key: String,
    /// User id of the process, which routing rules match (`ip rule uidrange`).
    pub user: u32,
    /// Parent directory of the client's files.
    pub scratch: PathBuf,
    /// Host of the process, on a network with sites.
    pub host: Option<Host>,
    /// True if the client has a TUN device, instead of running in userspace mode.
    pub has_tun: bool,
}

impl ClientOptions {
    /// Returns the options of a client that runs as a new user.
    pub fn new(context: &Context, hostname: &str, control_url: &str, auth_key: &str) -> Self {
        Self {
            hostname: hostname.to_owned(),
            control_url: control_url.to_owned(),
            auth_key: auth_key.to_owned(),
            user: NEXT_USER.fetch_add(1, Ordering::Relaxed),
            scratch: context.scratch().to_owned(),
            host: None,
            has_tun: false,
        }
    }

    /// Makes the relay of this replica the client's home.
    pub fn home_at(self, replica: usize) -> Result<Self> {
        homes::pin(self.user, replica).map(|()| self)
    }

    /// Runs the client as an installed one: as root, with a TUN device, and alone on its host. Log it
    /// in with `--accept-dns=false`, because all hosts share their files.
    #[must_use]
    pub fn with_tun(self, host: &Host) -> Self {
        Self { user: 0, host: Some(host.clone()), has_tun: true, ..self }
    }

    /// Blocks the client's direct paths.
    pub fn relay_only(self) -> Result<Self> {
        match &self.host {
            Some(host) => homes::forbid_direct_paths_on(host)?,
            None => homes::forbid_direct_paths(self.user)?,
        }
        Ok(self)
    }

    /// Creates the client's home directory and makes the client's user its owner.
    pub(super) fn make_home(&self) -> Result<PathBuf> {
        // The path of the client's socket must fit into 107 bytes, also with a long host name.
        let home = self.scratch.join(format!("{:.32}", self.hostname));
        fs::create_dir_all(&home)
            .with_context(|| format!("create directory {}", home.display()))?;
        chown(&home, Some(self.user), Some(self.user))
            .context("change the owner of the client's home directory")?;
        Ok(home)
    }

    pub(super) fn log_file(&self) -> PathBuf {
        self.scratch.join(format!("{}.log", self.hostname))
    }

    /// Returns a command that runs `program` as the client's user, with a minimal environment.
    ///
    /// `CAP_NET_ADMIN` lets the Go clients mark their sockets. Without it they bind each socket to
    /// the device of the default route, which does not exist here.
    pub(super) fn command(&self, program: &Path, home: &Path) -> Command {
        let user = self.user.to_string();
        let first = if self.has_tun { "unshare" } else { "setpriv" };
        let mut command = Host::command_on(self.host.as_ref(), first);
        if self.has_tun {
            // The client looks for its device in /sys, which must therefore be that of its host.
            let script = r#"mount -t sysfs sysfs /sys && exec setpriv "$@""#;
            command.args(["--mount", "sh", "-c", script, "sh"]);
        }
        command
            .args(["--reuid", &user, "--regid", &user, "--groups", &user])
            .args(["--inh-caps", "+net_admin", "--ambient-caps", "+net_admin", "--"])
            .arg(program)
            .current_dir(home)
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/bin:/bin")
            .env("HOME", home)
            .env("XDG_DATA_HOME", home)
            .env("XDG_CONFIG_HOME", home)
            .env("TMPDIR", home)
            .env("SSL_CERT_FILE", certificate::certificate(&self.scratch))
            .env("SSL_CERT_DIR", certificate::relay_dir(&self.scratch))
            .env("TS_NO_LOGS_NO_SUPPORT", "true");
        command
    }
}
