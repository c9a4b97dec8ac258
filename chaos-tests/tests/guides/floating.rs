//! `setup --floating-address` with keepalived, and the loss of the host that has the address.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::network::netns;
use hydrascale_kit::{Context, wait};

use super::first_cluster::{expect_refusal, retry};
use super::hosts::{self, Hosts, STEP_LIMIT};
use super::{expect_online, start_lets_encrypt};

const ADDRESS: &str = "10.0.0.100";
const REPLICAS: [&str; 3] = ["r1", "r2", "r3"];
const HOSTS: [&str; 5] = ["r1", "r2", "r3", "laptop", "other"];
/// The bound that `cluster status` promises.
const BOUND: Duration = Duration::from_secs(20);
const RUNS: usize = 5;
/// The firewall checks sequence numbers, as a NAT does.
const START_DATABASE: &str = "
    nft 'add table inet wall; add chain inet wall in { type filter hook input priority 0; }'
    nft add rule inet wall in ct state invalid drop
    tailscaled --tun=userspace-networking &>/var/log/tailscaled.log &
    python3 -m http.server --bind 127.0.0.1 5432 &>/var/log/database.log &";
const START_LAPTOP: &str = "
    tailscaled --tun=userspace-networking --socks5-server=localhost:1055 --state=mem: \
        &>>/var/log/tailscaled.log &
    echo $! >/run/tailscaled.pid";
/// A router of somebody else, with the ID that the floating address suggests.
const START_OTHER_ROUTER: &str = "cat >router.conf <<END
vrrp_instance other {
    interface $(ip -o route show 10.0.0.0/24 | cut -d' ' -f3)
    state MASTER
    priority 255
    virtual_router_id 100
    virtual_ipaddress {
        10.0.0.200/32
    }
}
END
/usr/sbin/keepalived --dont-fork --vrrp --use-file $PWD/router.conf --pid /run/router.pid \
    --vrrp_pid /run/router-vrrp.pid &>/var/log/router.log &";
/// A client without TCP keep-alives, like a phone: only the new holder can tell it of a takeover.
const START_SILENT_CLIENT: &str = r#"cat >client.py <<'END'
import http.client, os, sys, time
connection = http.client.HTTPConnection(sys.argv[1])
connection.connect()
print("%s:%d" % connection.sock.getsockname(), flush=True)
while not os.path.exists("be-silent"):
    connection.request("GET", "/health")
    connection.getresponse().read()
    time.sleep(0.1)
print("silent", flush=True)
connection.sock.recv(1)
END
python3 client.py 10.0.0.100 &>client.log &"#;

pub(super) async fn survive(context: Context) -> Result<()> {
    let hosts = Hosts::start(&context, &HOSTS).await?;
    for (address, reason) in [
        (hosts::address("laptop")?, "is in use by"),
        (hosts::address("other")?, "is in use by this host"),
        ("10.0.1.100", "need their own load balancer"),
    ] {
        let options = format!("--url http://{address} --floating-address {address}");
        expect_refusal(&hosts, &options, reason).await?;
    }
    hosts.run("other", START_OTHER_ROUTER).await?;
    retry(&hosts, "other", "ip address | grep 10.0.0.200").await?;
    let site = Site::set_up(hosts, format!("http://{ADDRESS}")).await?;
    let hosts = &site.hosts;
    for host in REPLICAS {
        hosts.run(host, "grep 'virtual_router_id 101$' /etc/hydrascale/keepalived.conf").await?;
    }
    let layout = format!("Layout: floating address {ADDRESS}; .* within {} s", BOUND.as_secs());
    hosts.run("r2", &format!("hydrascale cluster status | grep '{layout}'")).await?;
    site.add_laptop("laptop").await?;

    context.step("one keepalived stops, and the host with the address dies");
    let holder = site.holder(&REPLICAS).await?;
    let [heir, bystander] = others_than(holder)[..] else { unreachable!("there are three hosts") };
    hosts.run(bystander, "systemctl stop hydrascale-keepalived").await?;
    hosts.run("other", START_SILENT_CLIENT).await?;
    let client = retry(hosts, "other", "grep -x '10[0-9.:]*' client.log").await?;
    let is_listed = format!("grep -x {} /run/hydrascale/floating-clients", client.trim());
    retry(hosts, heir, &is_listed).await?;
    hosts
        .run("other", "touch be-silent; until grep -q silent client.log; do sleep 0.05; done")
        .await?;
    site.cut_off_and_revoke(&context, holder, "laptop").await?;
    retry(hosts, "other", "grep ConnectionResetError client.log").await?;
    let finding = format!("keepalived of replica {bystander}: it is not running");
    retry(hosts, heir, &format!("hydrascale cluster status | grep '{finding}'")).await.map(drop)
}

/// Each host that was cut off returns while it still has the address.
pub(super) async fn measure(context: Context) -> Result<()> {
    let mut hosts = Hosts::start(&context, &HOSTS).await?;
    hosts.point("hs.example.com", ADDRESS)?;
    let _authority = start_lets_encrypt(&context, &mut hosts).await?;
    let site = Site::set_up(hosts, "https://hs.example.com".to_owned()).await?;
    for run in 1..=RUNS {
        let name = format!("laptop{run}");
        site.add_laptop(&name).await?;
        let holder = site.holder(&REPLICAS).await?;
        site.cut_off_and_revoke(&context, holder, &name).await?;
        netns::ip(&format!("link set {holder} master hub"))?;
        let stop =
            format!("ip route del blackhole {ADDRESS}; kill -KILL $(cat /run/tailscaled.pid)");
        site.hosts.run("laptop", &stop).await?;
        expect_online(&site.hosts, holder).await?;
    }
    retry(&site.hosts, "r1", "hydrascale doctor").await?;

    let holder = site.holder(&REPLICAS).await?;
    site.hosts.run(holder, "systemctl stop hydrascale-balancer").await?;
    let begin = Instant::now();
    site.holder(&others_than(holder)).await?;
    context.check_time("takeover after HAProxy has stopped", begin.elapsed(), BOUND)?;
    let finding = "hydrascale cluster status | grep balancer_failing";
    retry(&site.hosts, holder, finding).await.map(drop)
}

fn others_than(host: &str) -> Vec<&'static str> {
    REPLICAS.into_iter().filter(|other| *other != host).collect()
}

/// Three replicas, and the node `db` on the host `other`.
struct Site {
    hosts: Hosts,
    url: String,
    key: String,
}

impl Site {
    async fn set_up(hosts: Hosts, url: String) -> Result<Self> {
        for host in REPLICAS {
            hosts.run(host, "apt-get install haproxy keepalived ./hydrascale.deb").await?;
        }
        let create = format!("hydrascale setup --url {url} --floating-address {ADDRESS} 2>&1");
        let output = hosts.run("r1", &create).await?;
        ensure!(!output.contains("warning") && !output.contains("may not be issued"), "{output}");
        let mut lines = output.lines().filter(|line| line.contains("setup --join"));
        for host in others_than("r1") {
            hosts.run(host, lines.next().context("too few tokens were printed")?).await?;
        }
        let create_key = "hydrascale users create alice >&2
            hydrascale preauthkeys create --user alice --reusable | grep -o 'hskey-auth-[^ ]*'";
        let key = hosts.run("r1", create_key).await?.trim().to_owned();
        let site = Self { hosts, url, key };
        site.hosts.run("other", START_DATABASE).await?;
        site.log_in("other", "db").await?;
        Ok(site)
    }

    async fn log_in(&self, host: &str, name: &str) -> Result<()> {
        let Self { hosts, url, key } = self;
        let up = format!("tailscale up --login-server {url} --auth-key {key} --hostname {name}");
        retry(hosts, host, &up).await.map(drop)
    }

    /// Adds a node that uses the database directly. It then stops listening to the cluster, as a
    /// stolen device would, so only `db` can enforce a revocation.
    async fn add_laptop(&self, name: &str) -> Result<()> {
        self.hosts.run("laptop", START_LAPTOP).await?;
        self.log_in("laptop", name).await?;
        retry(&self.hosts, "laptop", "tailscale ping db").await?;
        self.hosts.run("laptop", &format!("ip route add blackhole {ADDRESS}")).await?;
        wait::until_ok("the database answers", STEP_LIMIT, async || self.query().await).await
    }

    async fn query(&self) -> Result<()> {
        let query = "curl --silent --fail --max-time 0.5 --socks5-hostname localhost:1055 db:5432";
        self.hosts.run("laptop", query).await.map(drop)
    }

    /// Waits until exactly one of these hosts has the address, and returns it.
    async fn holder(&self, among: &[&'static str]) -> Result<&'static str> {
        let look = async || {
            let mut holders = Vec::new();
            for host in among {
                let found = self.hosts.run(host, &format!("ip address show to {ADDRESS}")).await;
                holders.extend((!found.ok()?.is_empty()).then_some(*host));
            }
            holders.pop().filter(|_| holders.is_empty())
        };
        Ok(wait::until("one host has the address", STEP_LIMIT, look).await?.0)
    }

    /// Drops all packets of a host, deletes a node, and waits until `db` refuses that node.
    async fn cut_off_and_revoke(&self, context: &Context, host: &str, node: &str) -> Result<()> {
        netns::ip(&format!("link set {host} nomaster"))?;
        let cut = Instant::now();
        let delete = format!("hydrascale nodes delete --force {node}");
        retry(&self.hosts, others_than(host)[0], &delete).await?;
        let acknowledged = cut.elapsed();
        // A query can also fail on a busy machine.
        let is_forgotten = format!("tailscale status >peers && ! grep {node} peers");
        let is_refused = async || {
            self.query().await.err()?;
            self.hosts.run("other", &is_forgotten).await.ok()
        };
        let (_, took) = wait::until("db refuses the node", STEP_LIMIT, is_refused).await?;
        let what = format!(
            "{host} cut off, revocation acknowledged after {acknowledged:.2?}, refused after a further"
        );
        context.check_time(&what, took, BOUND)
    }
}
