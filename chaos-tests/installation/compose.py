"""The image and compose.yaml on Podman. `.ci/compose` builds the image, and runs this file in its own namespaces."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

from host import DEPLOY, run, until

HOST = "10.99.0.1"
URL = f"http://{HOST}:8080"
REPLICAS = ["a", "b", "c"]
# The tests may not have the right to raise the limit of open files.
OVERRIDE = "services: {haproxy: {ulimits: {nofile: 4096, nproc: 4096}}}"
HEADSCALE_CONFIG = f"""
server_url: {URL}
listen_addr: 0.0.0.0:8080
noise: {{private_key_path: /var/lib/headscale/noise_private.key}}
prefixes: {{v4: 100.64.0.0/10}}
dns: {{base_domain: example.com, override_local_dns: false}}
cli: {{timeout: 60s}}
database: {{type: sqlite, sqlite: {{path: /var/lib/headscale/db.sqlite}}}}
unix_socket: /var/run/headscale/headscale.sock
"""
slow = unittest.skipUnless(os.environ.get("ALL"), "runs with ALL=1")


def setUpModule():
    for name in [name for name in os.environ if name.upper().endswith("_PROXY") or name == "HOST"]:
        del os.environ[name]
    os.environ.update(DOCKER_HOST="unix:///run/podman.sock", DISABLE_HC_SYSTEMD="true")
    # On the containers' host, clients would reconnect whenever the interface of a container comes or goes.
    script = f"""ip link set lo up
        ip netns add clients
        ip link add lan up type veth peer name eth0 netns clients
        ip address add {HOST}/24 dev lan
        ip -n clients address add 10.99.0.2/24 dev eth0
        ip -n clients link set eth0 up
        ip -n clients link set lo up"""
    run("sh", "-ec", script)


def get(url):
    """Returns the body of a response, or None if the request fails."""
    try:
        with urlopen(url, timeout=10) as response:
            return response.read().decode()
    except OSError:
        return None


def server_key():
    return get(f"{URL}/key?v=130")


def succeeds(*command):
    return run(*command, check=False) is not None


def pin_bridge_address():
    """Fixes the MAC address of the containers' gateway, as udev does. A bridge otherwise follows its lowest port."""
    for bridge in json.loads(run("ip", "-json", "link", "show", "type", "bridge")):
        # Some kernels ignore a request for the current address.
        for address in "02:00:00:00:00:01", bridge["address"]:
            run("ip", "link", "set", bridge["ifname"], "address", address)


def container(replica):
    return f"hydrascale-{replica}-1"


def is_healthy(replica):
    """Runs the health check of compose.yaml, which Podman schedules only under systemd."""
    return succeeds("podman", "healthcheck", "run", container(replica))


def guide(heading):
    """Returns the code blocks of a section of the guide, with the names of the programs that the tests use."""
    section = (DEPLOY / "docs/how-to/run-with-compose.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"(?:^    .*\n)+", section.replace("docker compose", "docker-compose").replace("docker ", "podman "), re.M)


class Test(unittest.TestCase):
    """Test with a directory. A failed one prints the end of each log."""

    def setUp(self):
        self.directory = Path(tempfile.mkdtemp(dir="/run"))

    def run(self, result):
        failures = len(result.failures + result.errors)
        super().run(result)
        if len(result.failures + result.errors) > failures:
            for name in run("podman", "ps", "--all", "--format={{.Names}}").split():
                run("sh", "-c", f"podman logs {name} >{name}.log 2>&1", cwd=self.directory, check=False)
            print(run("sh", "-c", "tail --verbose --lines 40 *.log", cwd=self.directory, check=False))
        run("podman", "rm", "--all", "--force", "--time=0", check=False)
        run("podman", "volume", "rm", "--all", check=False)

    def start(self, name, *command):
        with open(self.directory / f"{name}.log", "w") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.addCleanup(lambda: (process.kill(), process.wait()))


class Compose(Test):
    def setUp(self):
        super().setUp()
        run("sh", "-c", f"cp -r compose.yaml compose-* haproxy.cfg {self.directory}; chmod -R a+rX {self.directory}", cwd=DEPLOY)
        (self.directory / "compose.override.yaml").write_text(OVERRIDE)
        (self.directory / "backup.env").write_text("HYDRASCALE_CLI_TIMEOUT=60s")
        self.select_image("hydrascale")
        self.import_haproxy()
        self.start("podman", "podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"])
        until("Podman answers", lambda: succeeds("docker-compose", "ls"))
        self.compose("up --detach --no-build")
        pin_bridge_address()
        self.wait_until_healthy()
        self.hydrascale("a", "users create alice")

    def test_clients_stay_connected_through_an_upgrade_and_a_lost_volume(self):
        self.connect("one")
        address = self.connect("two")
        until("there is a direct path", lambda: succeeds(*self.client("one"), "ping", "--until-direct", address))
        with self.pinging("--icmp", address):
            self.check_upgrade()
            self.check_lost_volume()
        until("there is a backup", self.has_backup)
        for host, metric in ("172.30.0.11", "hydrascale_raft_term"), ("172.30.0.14", "stun_requests"):
            self.assertIn(metric, until(f"{host} serves metrics", lambda: get(f"http://{host}:9090/metrics")))

    @slow
    def test_relayed_clients_stay_connected_through_an_upgrade(self):
        self.connect("one")
        # A relay that stops can lose a packet, so this ping is the kind that uses TCP.
        with self.pinging("--peerapi", self.connect("two", "TS_DEBUG_ALWAYS_USE_DERP=1")):
            self.check_upgrade()

    @slow
    def test_a_wrong_change_stops_at_most_one_replica_and_can_be_undone(self):
        earlier = len(self.starts_and_stops())
        self.edit_config("100.64.0.0/10", "invalid")
        self.assertRaisesRegex(AssertionError, "do not restart a replica now.*prefixes.v4", self.upgrade, timeout=5)
        self.assertEqual(self.starts_and_stops()[earlier:], [])

        self.edit_config("invalid", "100.64.0.0/10")
        self.select_new_image("broken", 'CMD ["unknown-command"]')
        self.assertRaisesRegex(AssertionError, "replica a is not healthy", self.upgrade, timeout=20)
        self.assertEqual({event.split()[0] for event in self.starts_and_stops()[earlier:]}, {"a"})
        self.hydrascale("b", "users create bob")

        self.select_image("hydrascale")
        self.upgrade()
        self.assertIn("bob", self.hydrascale("a", "users list"))

    @slow
    def test_the_guide_restores_a_backup_after_the_loss_of_all_data(self):
        key = until("HAProxy answers", server_key)
        until("there is a backup", self.has_backup)
        restore, join = guide("Back up and restore")
        self.shell(restore)
        until("a is healthy", lambda: is_healthy("a"))
        for replica in "b", "c":
            self.shell(re.sub(r"\bb\b", replica, join))
            until(f"{replica} is healthy", lambda: is_healthy(replica))
        self.wait_until_healthy()
        self.assertEqual(until("HAProxy answers", server_key), key)

    def check_upgrade(self):
        """A new image and an edit reach all replicas, of which only one is down at a time."""
        image = self.select_new_image("next", "LABEL version=next")
        self.edit_config("tailnet.internal", "edited.internal")
        earlier = len(self.starts_and_stops())
        self.upgrade()
        self.assertEqual(self.starts_and_stops()[earlier:], ["a died", "a start", "b died", "b start", "c died", "c start"])
        self.assertEqual(run("podman", "inspect", "--format={{.Image}}", *map(container, REPLICAS)).split(), [image] * 3)
        until("clients have the new domain", lambda: "edited.internal" in run(*self.client("one"), "status", "--json"))

    def check_lost_volume(self):
        """The replica rejoins by itself, and the others keep running."""
        earlier = len(self.starts_and_stops())
        self.compose("stop --timeout 0 c")
        self.shell(*guide("Repair a replica"))
        self.wait_until_healthy()
        self.assertEqual({event.split()[0] for event in self.starts_and_stops()[earlier:]}, {"c"})
        nodes = json.loads(until("c lists the nodes", lambda: self.hydrascale("c", "nodes list --output json", check=False)))
        self.assertEqual([node["name"] for node in nodes], ["one", "two"])

    def select_image(self, name):
        (self.directory / ".env").write_text(f"HOST={HOST}\nHYDRASCALE_IMAGE={name}\n")

    def select_new_image(self, tag, instruction):
        """Builds a variant of the image, selects it, and returns its id."""
        self.select_image(f"hydrascale:{tag}")
        options = ["--quiet", f"--tag=docker.io/library/hydrascale:{tag}"]
        return run("podman", "build", *options, "-", input=f"FROM hydrascale\n{instruction}").strip()

    def edit_config(self, old, new):
        run("sed", "--in-place", f"s|{old}|{new}|", self.directory / "compose-config/config.yaml")

    def upgrade(self, timeout=300):
        self.shell(f"COMPOSE=docker-compose TIMEOUT={timeout} ./compose-upgrade.sh")

    def import_haproxy(self):
        """Creates the image of HAProxy from Debian's program, with the user and the command of the official image."""
        program = shutil.which("haproxy")
        archive = self.directory / "haproxy.tar"
        # The loader needs its cache for libraries outside the standard directories.
        files = ["/tmp", "/etc/ld.so.cache", program, *re.findall(r"/\S+", run("ldd", program))]
        run("tar", "--create", "--dereference", "--no-recursion", "--file", archive, *files)
        command = json.dumps([program, "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"])
        run("podman", "import", f"--change=CMD {command}", "--change=USER 99", archive, self.compose("config --images haproxy").strip())

    def shell(self, script):
        return run("sh", "-ec", script, cwd=self.directory, stdin=subprocess.DEVNULL)

    def compose(self, line):
        return self.shell(f"docker-compose {line}")

    def hydrascale(self, replica, line, **options):
        return run("podman", "exec", container(replica), "hydrascale", *line.split(), **options)

    def has_backup(self):
        return "| ok" in (self.hydrascale("c", "backup list", check=False) or "")

    def starts_and_stops(self):
        events = run("podman", "events", "--stream=false", "--format={{.Name}} {{.Status}}")
        return [" ".join(event) for event in re.findall(r"hydrascale-([abc])-1 (start|died)$", events, re.M)]

    def wait_until_healthy(self):
        for replica in REPLICAS:
            until(f"{replica} is healthy", lambda: is_healthy(replica))
        until("all three vote", lambda: "tolerates 1 failure" in (self.hydrascale("c", "cluster status", check=False) or ""))

    def client(self, name):
        return ["tailscale", f"--socket={self.directory / name}.sock"]

    def connect(self, name, *variables):
        """Starts an official client, and returns its address in the tailnet."""
        state = self.directory / name
        state.mkdir()
        options = ["--tun=userspace-networking", "--no-logs-no-support", f"--statedir={state}", f"--socket={state}.sock"]
        self.start(name, "nsenter", "--net=/run/netns/clients", "env", f"TS_LOGS_DIR={state}", *variables, "tailscaled", *options)
        until(f"{name} has started", state.with_suffix(".sock").exists)
        key = until("there is a key", lambda: self.hydrascale("a", "preauthkeys create --user 1", check=False)).strip()
        until("HAProxy has a ready replica", lambda: get(f"{URL}/health/ready"))
        run(*self.client(name), "up", f"--login-server={URL}", f"--auth-key={key}", f"--hostname={name}", "--timeout=3m")
        return until(f"{name} has an address", lambda: run(*self.client(name), "ip", "-4", check=False)).strip()

    @contextmanager
    def pinging(self, kind, address):
        """Repeats a ping from the client `one` during the block, and fails if any gets no answer."""
        ping = [*self.client("one"), "ping", "--c=1", kind]
        finished = threading.Event()

        def repeat():
            while not finished.wait(0.2):
                run(*ping, "--timeout=60s", address)

        until("the first ping is answered", lambda: succeeds(*ping, address))
        with ThreadPoolExecutor() as pool:
            pings = pool.submit(repeat)
            try:
                yield
            finally:
                finished.set()
        pings.result()


class Image(Test):
    def test_the_compiler_gets_its_inputs_but_no_file_of_compose(self):
        stage = (DEPLOY / "Containerfile").read_text().split("\nFROM ")[1]
        copied = [DEPLOY.parent / source for line in re.findall(r"^COPY (?!--from)(.*)", stage, re.M) for source in line.split()[:-1]]
        is_copied = lambda file: any(file.resolve().is_relative_to(source) for source in copied)
        self.assertEqual(list(filter(is_copied, DEPLOY.glob("compose*"))), [])
        for file in DEPLOY.parent.glob("src/**/*.rs"):
            if "test" not in str(file.relative_to(DEPLOY.parent)):
                code = file.read_text().split("\nmod tests {")[0]
                for name in re.findall(r'include_(?:str|bytes)!\("([^"]+)"', code):
                    self.assertTrue(is_copied(file.parent / name), f"the Containerfile does not copy {name}, which {file} includes")

    @slow
    def test_the_image_keeps_a_tailnet_in_the_volumes_of_headscale(self):
        for name in "config", "lib":
            (self.directory / name).mkdir()
        (self.directory / "config/config.yaml").write_text(HEADSCALE_CONFIG)
        with self.serving("--user=root hydrascale serve", process="headscale 0"):
            run("podman", "exec", "headscale", "headscale", "users", "create", "alice")
            tailnet = self.tailnet()
            log = run("sh", "-c", "podman logs headscale 2>&1")
            for warning in "new cluster created", "/var/lib/headscale/noise_private.key does not exist":
                self.assertRegex(log, f"WARN.*{warning}")

        # With a `cluster:` block, the state is in /var/lib/hydrascale. Its owner decides who runs the replica.
        state = (self.directory / "lib/hydrascale").rename(self.directory / "state")
        for owner, process in (0, "headscale 0"), (999, "hydrascale 999"):
            run("chown", "--recursive", owner, self.directory)
            with self.serving(f"--user=root --volume={state}:/var/lib/hydrascale hydrascale serve", process):
                self.assertEqual(self.tailnet(), tailnet)

        # The image's own user, and the command of headscale's older Compose files.
        state.rename(self.directory / "lib/hydrascale")
        with self.serving("hydrascale headscale serve", process="headscale 999"):
            self.assertEqual(self.tailnet(), tailnet)

    def tailnet(self):
        return server_key(), run("podman", "exec", "headscale", "/ko-app/headscale", "users", "list", "--output=json")

    @contextmanager
    def serving(self, arguments, process):
        """Runs a new container during the block. `process` is its expected name, by which Headplane finds it, and user."""
        volumes = [f"--volume={self.directory}/config:/etc/headscale", f"--volume={self.directory}/lib:/var/lib/headscale"]
        run("podman", "run", "--detach", "--replace", "--name=headscale", "--network=host", *volumes, *arguments.split())
        until("the replica is ready", lambda: get(f"{URL}/health/ready"))
        pid = run("podman", "inspect", "--format={{.State.Pid}}", "headscale").strip()
        self.assertEqual(run("ps", "--no-headers", "--format=comm,uid", pid).split(), process.split())
        yield
        run("podman", "stop", "--time=60", "headscale")
        self.assertEqual(run("podman", "wait", "headscale"), "0\n")


if __name__ == "__main__":
    unittest.main()
