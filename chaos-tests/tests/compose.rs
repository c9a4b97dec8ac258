//! The image replaces headscale's in a compose file that mounts the directories of headscale. After
//! `down` and `up` the tailnet is the same, although only the mounted directories are kept.
//!
//! Containers are simulated by a root directory in a mount namespace, with the entrypoint, the
//! command names and the paths of `deploy/Containerfile`.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::address::CLIENT_PORT;
use hydrascale_kit::observer::Observer;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, http, wait};
use serde_json::Value;
use tokio::process::Command;

const LIMIT: Duration = Duration::from_secs(180);
/// Time limit from the start of a container to its readiness, and from SIGTERM to its end.
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for one HTTP request.
const REQUEST_LIMIT: Duration = Duration::from_secs(2);

const CONTAINERFILE: &str = include_str!("../../deploy/Containerfile");
const ENTRYPOINT: &str = include_str!("../../deploy/entrypoint.sh");
/// Id of the user `hydrascale` in [`RUN`].
const USER: u32 = 999;
/// Search path in a container.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Address at which the replica listens for clients.
const SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), CLIENT_PORT);

/// Keys and paths of headscale's example configuration, with a local URL for the DERP map.
const CONFIG: &str = "\
server_url: http://127.0.0.1:8080
listen_addr: 0.0.0.0:8080
metrics_listen_addr: 127.0.0.1:9090
grpc_listen_addr: 127.0.0.1:50443
noise:
  private_key_path: /var/lib/headscale/noise_private.key
prefixes:
  v4: 100.64.0.0/10
  v6: fd7a:115c:a1e0::/48
  allocation: sequential
derp:
  server:
    enabled: false
    ipv4: 198.51.100.1
    ipv6: 2001:db8::1
    private_key_path: /var/lib/headscale/derp_server_private.key
  urls:
    - https://127.0.0.1:1/derpmap/default
database:
  type: sqlite
  sqlite:
    path: /var/lib/headscale/db.sqlite
    write_ahead_log: true
dns:
  magic_dns: true
  base_domain: example.com
  nameservers:
    global: [1.1.1.1]
unix_socket: /var/run/headscale/headscale.sock
unix_socket_permission: \"0770\"
";

/// Shell script that runs a command in a container: `$1` is its root directory, `$2` the program,
/// `$3` the directory of the volumes, `$4` creates the links of the image, and `$5` is the text of
/// its entrypoint. All mounts end with the namespace of the container.
const RUN: &str = r#"
set -e
root=$1 program=$2 volumes=$3 links=$4 entrypoint=$5
shift 5
mkdir -p "$root/usr" "$root/proc" "$root/dev" "$root/tmp" "$root/run/headscale" \
  "$root/etc/headscale" "$root/var/lib/headscale" "$root/var/lib/hydrascale"
echo hydrascale:x:999:999::/var/lib/hydrascale: >"$root/etc/passwd"
echo hydrascale:x:999: >"$root/etc/group"
chown 999 "$root/run/headscale"
ln -s ../run "$root/var/run"
# Unlike a release, this build may load RocksDB from the cache.
for library in $(ldd "$program" | grep -o '/[^ ]*/rocksdb-[^ ]*'); do
  install -D "$library" "$root$library"
done
for name in bin lib lib64; do ln -s "usr/$name" "$root/$name"; done
for name in usr proc dev; do mount --rbind "/$name" "$root/$name"; done
mount -t tmpfs tmpfs "$root/usr/local/bin"
touch "$root/usr/local/bin/hydrascale"
mount --bind "$program" "$root/usr/local/bin/hydrascale"
printf %s "$entrypoint" >"$root/usr/local/bin/entrypoint.sh"
chmod +x "$root/usr/local/bin/entrypoint.sh"
[ ! -d "$volumes/earlier" ] || mount --bind "$volumes/earlier" "$root/var/lib/hydrascale"
mount --bind "$volumes/config" "$root/etc/headscale"
mount --bind "$volumes/lib" "$root/var/lib/headscale"
exec chroot "$root" sh -c "$links"' && exec "$@"' sh "$@"
"#;

pub(crate) fn group() -> Group {
    Group::new("compose").ci([Scenario::new(
        "a tailnet survives `down` and `up` of headscale's compose file",
        LIMIT,
        &[Program::Server],
        |context| down_and_up(context).boxed_local(),
    )])
}

async fn down_and_up(context: Context) -> Result<()> {
    let volumes = context.scratch().join("volumes");
    fs::create_dir_all(volumes.join("lib"))?;
    fs::create_dir_all(volumes.join("config"))?;
    fs::write(volumes.join("config/config.yaml"), CONFIG)?;

    let mut first = Container::up(&context, "first", &["serve"]).await?;
    for expected in [
        "new cluster created",
        "/var/lib/headscale/hydrascale",
        "/var/lib/headscale/noise_private.key does not exist",
    ] {
        let what = format!("there is a warning with {expected:?}");
        let is_warning = |line: &str| line.contains("WARN") && line.contains(expected);
        let log = first.process.log();
        log.wait_for(&what, Mark::START, STEP_LIMIT, is_warning).await?;
    }
    first.exec("headscale users create alice").await?;
    let auth_key = first.exec("headscale preauthkeys create -u 1").await?;
    drop(Observer::start("laptop", &[SERVER], auth_key.trim()).await?);
    first.check_process("headscale", 0)?;
    let before = first.tailnet().await?;
    first.down().await?;

    // headscale's older compose files name the program, too.
    let mut second = Container::up(&context, "second", &["headscale", "serve"]).await?;
    let after = second.tailnet().await?;
    ensure!(after == before, "{before:?} became {after:?}");
    second.down().await?;

    // With a `cluster:` block, the first start writes to this directory as root.
    fs::rename(volumes.join("lib/hydrascale"), volumes.join("earlier"))?;
    let mut as_root = Container::up(&context, "as-root", &["serve"]).await?;
    as_root.check_process("headscale", 0)?;
    as_root.down().await?;

    // The image of the previous version kept the state in that directory, as its own user.
    let mut chown = Command::new("chown");
    chown.args(["-R", &USER.to_string()]).arg(&volumes);
    ensure!(chown.status().await?.success(), "chown failed");
    let mut third = Container::up(&context, "third", &["serve"]).await?;
    third.check_process("hydrascale", USER)?;
    let after = third.tailnet().await?;
    ensure!(after == before, "{before:?} became {after:?}");
    third.down().await
}

/// Running container.
struct Container {
    process: Process,
}

impl Container {
    /// Starts a container with an empty root directory and waits until it serves clients.
    async fn up(context: &Context, name: &str, command: &[&str]) -> Result<Self> {
        let links: Vec<&str> = CONTAINERFILE
            .lines()
            .filter_map(|line| line.strip_prefix("RUN "))
            .filter(|line| line.contains("ln -s"))
            .collect();
        let mut run = Command::new("unshare");
        run.env_clear().env("PATH", PATH);
        run.args(["--mount", "sh", "-c", RUN, "sh"]);
        run.arg(context.scratch().join(name));
        run.arg(Program::Server.path());
        run.arg(context.scratch().join("volumes"));
        run.arg(links.join(" && ")).arg(ENTRYPOINT);
        run.args(entrypoint()?).args(command);
        let log = context.scratch().join(format!("{name}.log"));
        let mut process = Process::start(&format!("container {name}"), run, &log)?;
        let (ended, _) = wait::until("the container is ready", STEP_LIMIT, async || {
            let answer = http::get(SERVER, "/health/ready", REQUEST_LIMIT).await;
            let ready = answer.is_ok_and(|answer| answer.status == 200);
            let ended = process.try_status();
            (ready || ended.is_some()).then_some(ended)
        })
        .await
        .with_context(|| see(&log))?;
        ensure!(ended.is_none(), "the container exited: {}", see(&log));
        Ok(Self { process })
    }

    /// Checks the name of the process, by which Headplane finds it, and its user.
    fn check_process(&self, name: &str, user: u32) -> Result<()> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.pid()))?;
        for expected in [format!("Name:\t{name}\n"), format!("Uid:\t{user}\t")] {
            ensure!(status.contains(&expected), "no {expected:?} in {status}");
        }
        Ok(())
    }

    /// Runs a command in the container, as `docker exec` does, and returns its output.
    async fn exec(&self, line: &str) -> Result<String> {
        let pid = self.process.pid().to_string();
        let mut command = Command::new("nsenter");
        command.env_clear().env("PATH", PATH);
        command.args(["--target", &pid, "--mount", "--root", "--wd"]);
        let done = command.args(line.split(' ')).output().await?;
        let said = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "`{line}` failed: {}", said.trim());
        Ok(String::from_utf8(done.stdout)?)
    }

    /// Returns what clients and administrators rely on: the server's key, users, and nodes with
    /// their addresses.
    async fn tailnet(&self) -> Result<[String; 3]> {
        let key = http::get(SERVER, "/key?v=130", REQUEST_LIMIT).await?.body;
        let users = self.exec("headscale users list -o json").await?;
        let nodes = self.exec("headscale nodes list -o json").await?;
        let nodes: Value = serde_json::from_str(&nodes)?;
        let node = nodes.get(0).context("there is no node")?;
        let address = node.get("ip_addresses").context("the node has no address")?;
        Ok([key, users, address.to_string()])
    }

    /// Stops the container. Its root directory is not used again.
    async fn down(&mut self) -> Result<()> {
        let status = self.process.terminate(STEP_LIMIT).await?;
        ensure!(status.success(), "the container exited with {status}");
        Ok(())
    }
}

/// Returns the entrypoint of the image.
fn entrypoint() -> Result<Vec<String>> {
    let mut lines = CONTAINERFILE.lines();
    let words = lines
        .find_map(|line| line.strip_prefix("ENTRYPOINT "))
        .context("there is no entrypoint")?;
    Ok(serde_json::from_str(words)?)
}

fn see(log: &Path) -> String {
    format!("see {}", log.display())
}
