//! One replica process with its directory and configuration.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tokio::process::Command;

use super::{
    clock::Skew,
    config::{self, Options},
    leap::Leap,
    slow_sync::SlowSync,
};
use crate::log::{Log, Mark};
use crate::network::address::{CLIENT_PORT, METRICS_PORT, replica_ip};
use crate::network::{links, netns, sites::Host};
use crate::process::{Process, Signal};
use crate::program::Program;
use crate::{certificate, http, seaweedfs, wait};

/// Time limit from the start of a process to readiness, including elections and a snapshot on a
/// slow test machine.
pub(super) const READY_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for a replica to drain its streams, hand over leadership and exit.
const DRAIN_LIMIT: Duration = Duration::from_secs(30);
/// Time limit for one command, including the start of its process.
const COMMAND_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for one request to the API, the same as the command line's.
const REQUEST_LIMIT: Duration = Duration::from_secs(20);
/// Time limit for one probe request.
const PROBE_LIMIT: Duration = Duration::from_secs(10);

/// Replica, running or not.
pub struct Replica {
    index: usize,
    name: String,
    dir: PathBuf,
    executable: PathBuf,
    variables: &'static [(&'static str, &'static str)],
    process: Option<Process>,
    starts: usize,
    /// Host of the process, on a network with sites.
    host: Option<Host>,
    /// Hosts file of this replica, if it has one.
    hosts: Option<PathBuf>,
    /// File that controls the replica's wall clock; `None` if it uses the system clock.
    clock: Option<PathBuf>,
    slow_sync: Option<SlowSync>,
    leap: Option<Leap>,
}

/// Names of the replicas.
const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// Shell script that runs a program in the same process, with the file `$1` mounted as
/// `/etc/hosts`.
const WITH_HOSTS: &str = "mount --bind \"$1\" /etc/hosts && shift && exec \"$@\"";

/// Shell script that runs a program in the same process, with an empty `/dev/shm`. The library
/// leaves shared memory of a killed process behind under its process id, where the next process
/// with that id would find it.
const WITH_EMPTY_MEMORY: &str = "mount -t tmpfs tmpfs /dev/shm && exec \"$@\"";
/// Interval in seconds at which the library reads the file.
const CLOCK_SECONDS: &str = "FAKETIME_CACHE_DURATION=1";
/// Leaves the monotonic clock unchanged: it cannot be set on a real machine either.
const CLOCK_WALL_ONLY: &str = "DONT_FAKE_MONOTONIC=1";
/// Leaves file timestamps unchanged.
const CLOCK_FILES: &str = "NO_FAKE_STAT=1";

impl Replica {
    /// Writes the configuration of replica `index` into its own directory below `root`.
    pub(super) fn prepare(
        root: &Path,
        index: usize,
        executable: &Path,
        options: &Options,
    ) -> Result<Self> {
        let name = NAMES.get(index).context("too many replicas: at most six are supported")?;
        let dir = root.join(name);
        fs::create_dir(&dir)?;
        let mut names = String::new();
        if options.proxied {
            names += &links::hosts(index, &NAMES)?;
        }
        if let Some(count) = options.expect {
            names += &config::peers_hosts(count);
        }
        let hosts = (!names.is_empty()).then(|| dir.join("hosts"));
        if let Some(file) = &hosts {
            fs::write(file, names)?;
        }
        let clock = options.own_clock.then(|| dir.join("clock"));
        if let Some(missing) = Program::Faketime.missing().filter(|_| options.own_clock) {
            bail!("wall clock faults need {missing}");
        }
        if let Some(mib) = options.disk_mib {
            let data = dir.join("data");
            fs::create_dir(&data)?;
            netns::mount_small(&data, mib)?;
        }
        let slow_sync = options.slow_sync.then(|| SlowSync::prepare(&dir));
        let leap = options.leap.then(|| Leap::prepare(&dir));
        let replica = Self {
            index,
            name: (*name).to_owned(),
            host: options.sites.get(index).map(|_| Host::at(root, replica_ip(index))),
            hosts,
            clock,
            slow_sync: slow_sync.transpose()?,
            leap: leap.transpose()?,
            dir,
            executable: executable.to_owned(),
            variables: options.variables,
            process: None,
            starts: 0,
        };
        replica.configure(options)?;
        if options.own_clock {
            replica.set_clock(Skew::NONE)?;
        }
        Ok(replica)
    }

    /// Writes the configuration file, which the next start reads.
    pub(super) fn configure(&self, options: &Options) -> Result<()> {
        let text = config::text(self.index, &self.name, &self.dir, options);
        fs::write(self.dir.join("config.yaml"), text).context("write the configuration")
    }

    /// Sets the executable for the next start.
    pub(super) fn set_executable(&mut self, executable: &Path) {
        executable.clone_into(&mut self.executable);
    }

    /// Returns the name: `a`, `b`, ...
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the directory with configuration, data, socket and logs.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Sets the replica's wall clock, also for later starts. A running process has the new time
    /// after [`CLOCK_DELAY`](super::CLOCK_DELAY).
    pub fn set_clock(&self, skew: Skew) -> Result<()> {
        let file = self.clock.as_ref().context("the replica has no clock of its own")?;
        let new = file.with_extension("new");
        fs::write(&new, skew.text())?;
        // Replaced atomically: the replica may read it at any time.
        Ok(fs::rename(&new, file)?)
    }

    /// Returns the delay of the replica's syncs.
    pub fn slow_sync(&self) -> Result<&SlowSync> {
        self.slow_sync.as_ref().context("set `Options::slow_sync`")
    }

    /// Returns the offset of the replica's monotonic clock.
    pub fn leap(&self) -> Result<&Leap> {
        self.leap.as_ref().context("set `Options::leap`")
    }

    /// Configures the replica to join with this token when it starts without data. The first
    /// replica of the cluster has no `join_token_file` setting, so it is added.
    pub(super) fn write_token(&self, token: &str) -> Result<()> {
        fs::write(self.dir.join("join-token"), token)?;
        let file = self.dir.join("config.yaml");
        let config = fs::read_to_string(&file)?;
        if !config.contains("join_token_file") {
            let named =
                config.replace("\ncluster:\n", "\ncluster:\n  join_token_file: join-token\n");
            fs::write(file, named)?;
        }
        Ok(())
    }

    /// Empties the data directory, if there is one.
    pub fn wipe(&self) -> Result<()> {
        let data = self.data();
        if !data.exists() {
            return Ok(());
        }
        for entry in fs::read_dir(data)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Returns the last log line of the current process that contains an error.
    pub fn last_error_line(&self) -> Result<Option<String>> {
        let is_error = |line: &str| {
            ["error", "ERROR", "Error", "panicked at"].iter().any(|word| line.contains(word))
        };
        let last = self.log()?.lines_since(Mark::START, is_error).pop();
        Ok(last.map(|line| line.text.to_string()))
    }

    /// Returns the IP address of the replica.
    pub fn ip(&self) -> Ipv4Addr {
        replica_ip(self.index)
    }

    /// Returns the host of the replica, on a network with sites.
    pub const fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    /// Returns the address for clients.
    pub fn client_address(&self) -> SocketAddr {
        SocketAddr::from((self.ip(), CLIENT_PORT))
    }

    /// Returns the path of the local socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.join("replica.sock")
    }

    /// Returns true if the test has started the process and not stopped it.
    pub const fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the process id if the replica is running.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// Returns true if the process has exited by itself.
    pub fn has_exited(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| process.try_status().is_some())
    }

    /// Returns the exit status if the process has exited by itself.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.try_status()
    }

    /// Marks the replica as stopped after its process has exited by itself, as expected.
    pub(super) fn mark_stopped(&mut self) {
        self.process = None;
    }

    /// Starts the process without waiting for readiness.
    pub fn start(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "replica {} is already running", self.name);
        self.starts += 1;
        let mut command = self.launcher();
        command.arg("serve").arg("--config").arg(self.dir.join("config.yaml"));
        command.envs(seaweedfs::VARIABLES).envs(self.variables.iter().copied());
        let trusted = self.dir.parent().map(certificate::certificate);
        if let Some(file) = trusted.filter(|file| file.exists()) {
            command.env("SSL_CERT_FILE", file);
        }
        let log = self.dir.join(format!("log.{}", self.starts));
        self.process = Some(Process::start(&format!("replica {}", self.name), command, &log)?);
        Ok(())
    }

    /// Returns the command that starts the program, without its arguments.
    fn launcher(&self) -> Command {
        if self.hosts.is_none() && self.clock.is_none() {
            return Host::command_on(self.host.as_ref(), &self.executable);
        }
        let mut command = Host::command_on(self.host.as_ref(), "unshare");
        command.arg("--mount");
        if let Some(hosts) = &self.hosts {
            command.args(["sh", "-c", WITH_HOSTS, "sh"]).arg(hosts);
        }
        let mut libraries = Vec::new();
        if let Some(clock) = &self.clock {
            // `/dev/shm` must stay visible if it contains the data directory.
            if !self.dir.starts_with("/dev/shm") {
                command.args(["sh", "-c", WITH_EMPTY_MEMORY, "sh"]);
            }
            command.args(["env", CLOCK_SECONDS, CLOCK_WALL_ONLY, CLOCK_FILES]);
            libraries.push(Program::Faketime.path().display().to_string());
            command.arg(format!("FAKETIME_TIMESTAMP_FILE={}", clock.display()));
        }
        if let Some(SlowSync { library, file }) = &self.slow_sync {
            command.env("SLOW_SYNC_FILE", file);
            libraries.push(library.display().to_string());
        }
        if let Some(Leap { library, file }) = &self.leap {
            command.env("LEAP_FILE", file);
            libraries.push(library.display().to_string());
        }
        if self.clock.is_none() {
            command.arg("env");
        }
        command.arg(format!("LD_PRELOAD={}", libraries.join(":")));
        command.arg(&self.executable);
        command
    }

    /// Waits until the replica reports readiness. Returns the time that this took.
    pub async fn wait_ready(&mut self) -> Result<Duration> {
        // The local socket works whether the client port uses TLS or not.
        let socket = self.socket();
        let process = self.process.as_mut().context("the replica is not running")?;
        let what = format!("{} is ready", process.name());
        let ready = wait::until(&what, READY_LIMIT, async || {
            let answer = http::get_local(&socket, "/health/ready", PROBE_LIMIT).await;
            let ready = answer.is_ok_and(|answer| answer.status == 200);
            let ended = process.try_status();
            (ready || ended.is_some()).then_some(ended)
        });
        let (ended, took) = ready.await.with_context(|| format!("see {}", self.dir.display()))?;
        ensure!(ended.is_none(), "replica {} exited: see {}", self.name, self.dir.display());
        Ok(took)
    }

    /// Returns the response to `/health/ready`.
    pub async fn readiness(&self) -> Result<http::Answer> {
        http::get_local(&self.socket(), "/health/ready", PROBE_LIMIT).await
    }

    /// Kills the process with SIGKILL.
    pub async fn kill(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the replica is not running")?;
        process.kill().await
    }

    /// Stops the process with SIGTERM and waits until it has drained and exited.
    pub async fn terminate(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the replica is not running")?;
        let status = process.terminate(DRAIN_LIMIT).await?;
        ensure!(status.success(), "replica {} exited with {status}", self.name);
        Ok(())
    }

    /// Sends a signal to the process.
    pub async fn signal(&self, signal: Signal) -> Result<()> {
        self.process.as_ref().context("the replica is not running")?.signal(signal).await
    }

    /// Returns the log of the running process.
    pub fn log(&self) -> Result<&Log> {
        Ok(self.process.as_ref().context("the replica is not running")?.log())
    }

    /// Returns the number of log lines of the running process after `mark` for which `holds`
    /// returns true; 0 if it is not running.
    pub fn count_lines(&self, mark: Mark, holds: impl Fn(&str) -> bool) -> usize {
        self.process.as_ref().map_or(0, |process| process.log().lines_since(mark, holds).len())
    }

    /// Returns the response to a GET request below `/api/v1` on the local socket. Unlike
    /// [`Self::command`] it starts no process, so it suits a wait.
    pub async fn get(&self, path: &str) -> Result<Value> {
        let what = || format!("GET {path} on replica {}", self.name);
        let socket = self.socket();
        let path = format!("/api/v1{path}");
        let answer = http::get_local(&socket, &path, REQUEST_LIMIT).await.with_context(what)?;
        ensure!(answer.status == 200, "{}: {answer:?}", what());
        serde_json::from_str(&answer.body).with_context(what)
    }

    /// Returns a command line for this replica that asks no questions.
    pub fn command_line(&self, words: &[&str]) -> Command {
        let mut command = Host::command_on(self.host.as_ref(), &self.executable);
        command
            .args(words)
            .envs(seaweedfs::VARIABLES)
            .envs(self.variables.iter().copied())
            .args(["--force", "--config"])
            .arg(self.dir.join("config.yaml"))
            .kill_on_drop(true);
        command
    }

    /// Runs a command line against this replica and returns its JSON output.
    pub async fn command(&self, words: &[&str]) -> Result<Value> {
        let mut command = self.command_line(&[words, &["--output", "json"]].concat());

        let done = tokio::time::timeout(COMMAND_LIMIT, command.output());
        let words = words.join(" ");
        let done = done
            .await
            .with_context(|| format!("`{words}` did not finish within {COMMAND_LIMIT:?}"))??;
        let said = String::from_utf8_lossy(&done.stderr);
        ensure!(
            done.status.success(),
            "`{words}` failed on replica {}: {}",
            self.name,
            said.trim()
        );
        serde_json::from_slice(&done.stdout)
            .with_context(|| format!("parse the output of `{words}` on replica {}", self.name))
    }

    /// Returns a size from `/proc/PID/status`, such as `VmRSS`, in bytes.
    pub fn memory(&self, field: &str) -> Result<u64> {
        let pid = self.pid().context("the replica is not running")?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find(|line| line.starts_with(field));
        let kib = line
            .and_then(|line| line.split_whitespace().nth(1))
            .with_context(|| format!("no {field} in /proc/{pid}/status"))?;
        Ok(kib.parse::<u64>()? * 1024)
    }

    /// Returns all metrics as text.
    pub async fn metrics(&self) -> Result<String> {
        let address = self.metrics_address();
        Ok(http::get(address, "/metrics", PROBE_LIMIT).await?.body)
    }

    /// Returns the address of the metrics listener.
    pub fn metrics_address(&self) -> SocketAddr {
        SocketAddr::from((self.ip(), METRICS_PORT))
    }

    /// Returns the sum of a metric over its labels; 0 if the metric is absent.
    pub async fn metric(&self, name: &str) -> Result<f64> {
        Ok(sum_of(&self.metrics().await?, name))
    }
}

/// Returns the sum of a metric over its labels in a Prometheus text; 0 if the metric is absent.
pub fn sum_of(metrics: &str, name: &str) -> f64 {
    let values = metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        let starts_value = rest.starts_with(' ') || rest.starts_with('{');
        if starts_value { rest.rsplit(' ').next()?.parse::<f64>().ok() } else { None }
    });
    values.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_summed_over_its_labels_and_no_other_is_taken() {
        let text =
            "# TYPE x_total counter\nx_total{a=\"1\"} 2\nx_total{a=\"2\"} 3\nx_total_y 7\nz 1\n";
        assert!((sum_of(text, "x_total") - 5.0).abs() < f64::EPSILON);
        assert!((sum_of(text, "z") - 1.0).abs() < f64::EPSILON);
        assert!(sum_of(text, "absent").abs() < f64::EPSILON);
    }
}
