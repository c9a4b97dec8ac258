"""The deb and the rpm, in Debian with systemd."""

import json
import sqlite3

from host import DEPLOY, DIST, SUBNET, Machine, Test, run, until, voters

CONFIG = """server_url: http://127.0.0.1:8080
listen_addr: 127.0.0.1:8080
unix_socket: /run/hydrascale/hydrascale.sock
prefixes: {v4: 100.64.0.0/10}
dns: {base_domain: tailnet.internal, override_local_dns: false}
cluster: {peer_advertise_addr: "127.0.0.1:7443"}
"""
HEADSCALE_CONFIG = """server_url: http://127.0.0.1:8080
listen_addr: 127.0.0.1:8080
unix_socket: /var/run/headscale/headscale.sock
noise: {private_key_path: /var/lib/headscale/noise_private.key}
prefixes: {v4: 100.64.0.0/10, v6: "fd7a:115c:a1e0::/48"}
database: {type: sqlite, sqlite: {path: /var/lib/headscale/db.sqlite}}
dns: {base_domain: tailnet.internal, override_local_dns: false}
policy: {path: policy.hujson}
"""
STATE = "curl -sf '127.0.0.1:8080/key?v=130'; hydrascale users list -o json | grep '\"name\"'"


class Packages(Test):
    def test_lintian_finds_no_error_in_the_deb(self):
        print(run("lintian", "--allow-root", "--fail-on", "error", DIST / "hydrascale.deb"))

    def test_the_deb_keeps_state_and_configuration_from_the_previous_version_to_its_removal(self):
        machine = Machine(self, "deb", f"{SUBNET}.2")
        self.install_file(machine, self.previous_deb())
        self.start_replica(machine)
        state = machine.run(STATE)
        machine.run("apt-get install --yes /dist/hydrascale.deb")
        self.check_service(machine, state)
        machine.run("apt-get remove --yes hydrascale; not systemctl is-active hydrascale; not test -L /usr/bin/headscale")
        machine.run("apt-get install --yes /dist/hydrascale.deb; systemctl start hydrascale")
        self.check_service(machine, state)
        machine.run("apt-get purge --yes hydrascale; test ! -e /etc/hydrascale; ls -A /var/lib/hydrascale | grep .")

    def test_the_watchdog_restarts_a_replica_that_hangs(self):
        machine = Machine(self, "watchdog", f"{SUBNET}.2")
        machine.run("apt-get install --yes /dist/hydrascale.deb")
        shorter = "[Service]\nWatchdogSec=6\nTimeoutAbortSec=1\n"
        machine.run("install -D -m 644 /dev/stdin /etc/systemd/system/hydrascale.service.d/test.conf", input=shorter)
        machine.run("systemctl daemon-reload")
        self.start_replica(machine)
        show = lambda name: machine.run(f"systemctl show --value --property {name} hydrascale").strip()
        fed = lambda: int(show("WatchdogTimestampMonotonic")) - int(show("ActiveEnterTimestampMonotonic"))
        until("the replica has outlasted the limit", lambda: fed() > 7_000_000)
        self.assertEqual(show("NRestarts"), "0")
        machine.run("systemctl kill --signal STOP hydrascale")
        until("it is restarted", lambda: show("NRestarts") == "1" and show("ActiveState") == "active")

    def test_commands_of_root_do_not_lock_the_service_out(self):
        machine = Machine(self, "root", f"{SUBNET}.2")
        machine.run("apt-get install --yes /dist/hydrascale.deb")
        self.start_replica(machine)
        state, key = machine.run(STATE), "/etc/hydrascale/sealing.key"
        machine.run(f"hydrascale generate sealing-key --file {key}; chown hydrascale {key}")
        machine.run(f"sed -i 's|^cluster: {{|&sealing_key_file: {key}, |' /etc/hydrascale/config.yaml")
        machine.run(f"hydrascale generate sealing-key --file {key}; systemctl restart hydrascale")
        token = machine.run("hydrascale cluster join-token create").strip()
        machine.run("hydrascale backup create /root/backup; systemctl stop hydrascale; rm -r /var/lib/hydrascale/*")
        for line in "cluster init", f"cluster join {token}", "cluster recover --unsafe --yes", "backup restore /root/backup":
            self.assertIn("runuser", machine.run(f"not hydrascale {line} 2>&1"), line)
        machine.run("runuser -u hydrascale -- hydrascale backup restore - </root/backup; systemctl start hydrascale")
        until("it has its tailnet", lambda: machine.run(STATE, check=False) == state)

    def test_another_user_than_root_manages_a_cluster_with_a_key(self):
        machine = Machine(self, "user", f"{SUBNET}.2")
        machine.run("apt-get install --yes /dist/hydrascale.deb")
        self.start_replica(machine)
        key = machine.run("hydrascale apikeys create").strip()
        variables = f"HYDRASCALE_CLI_ADDRESS=http://127.0.0.1:8080 HYDRASCALE_CLI_API_KEY={key}"
        self.assertIn("alice", machine.run(f"runuser -u nobody -- env {variables} hydrascale users list"))

    def test_the_rpm_keeps_state_and_configuration(self):
        machine = Machine(self, "rpm", f"{SUBNET}.2")
        # The database of rpm is empty in Debian.
        machine.run("ln -s ../bin/update-alternatives /usr/sbin; rpm --install --nodeps /dist/hydrascale.rpm")
        self.start_replica(machine)
        state = machine.run(STATE)
        machine.run("rpm --upgrade --replacepkgs --nodeps /dist/hydrascale.rpm")
        self.check_service(machine, state)
        machine.run("rpm --erase --nodeps hydrascale; not systemctl is-active hydrascale; ls -A /var/lib/hydrascale | grep .")

    def test_the_deb_offers_the_import_from_a_headscale_package(self):
        machine = Machine(self, "import", f"{SUBNET}.2")
        self.install_file(machine, self.headscale_deb())
        machine.run("systemctl enable --now headscale")
        self.assertIn("hydrascale-import-headscale", machine.run("apt-get install --yes /dist/hydrascale.deb"))
        machine.run("not hydrascale-import-headscale; systemctl is-active headscale", input="n\n")
        # The service cannot read this directory.
        machine.run("mv /etc/headscale/policy.hujson /root; ln -s /root/policy.hujson /etc/headscale")
        machine.run("not hydrascale-import-headscale --yes; systemctl is-active headscale")
        machine.run("mv /root/policy.hujson /etc/headscale")
        machine.run("hydrascale-import-headscale; not systemctl is-active headscale", input="y\n")
        nodes = [node["name"] for node in json.loads(machine.run("hydrascale nodes list -o json"))]
        self.assertTrue(nodes)
        machine.run("apt-get purge --yes headscale; systemctl restart hydrascale")
        self.assertEqual([node["name"] for node in json.loads(machine.run("headscale nodes list -o json"))], nodes)

    def test_cloud_init_forms_a_cluster_of_three_machines(self):
        self.start("files", ["python3", "-m", "http.server", "--bind", f"{SUBNET}.1", "--directory", DIST, "80"])
        replacements = {
            "https://files.example.com": f"http://{SUBNET}.1",
            "CHECKSUM": run("sha256sum", DIST / "hydrascale.deb").split()[0],
            "SECRET": f"hssealkey:{'ab' * 32}",
            "10.0.0.": f"{SUBNET}.",
            # There is no mirror of Debian here.
            "package_update: true\npackages: [curl]": "",
        }
        text = (DEPLOY / "cloud-init.yaml").read_text()
        for old, new in replacements.items():
            text = text.replace(old, new)
        names = [f"replica-{number}" for number in (1, 2, 3)]
        for number, name in enumerate(names, 11):
            files = {
                "/var/lib/cloud/seed/nocloud/user-data": text,
                "/var/lib/cloud/seed/nocloud/meta-data": f"instance-id: {name}\nlocal-hostname: {name}\n",
                "/etc/cloud/cloud.cfg.d/test.cfg": "network: {config: disabled}\ndatasource_list: [NoCloud]\nlocale: false\n",
            }
            machine = Machine(self, name, f"{SUBNET}.{number}", files)
            # It ends although the other machines do not exist yet.
            machine.run("cloud-init status --wait || { tail -n 40 /var/log/cloud-init-output.log; exit 1; }")
            machine.run("hydrascale configtest")
        until("all three vote", lambda: voters(machine) == names)

    def start_replica(self, machine):
        """Follows FIRST-CLUSTER.md."""
        machine.run("cat >/etc/hydrascale/config.yaml", input=CONFIG)
        machine.run("runuser -u hydrascale -- hydrascale cluster init; systemctl enable --now hydrascale")
        until("it serves", lambda: machine.run("curl -sf 127.0.0.1:8080/health/ready", check=False))
        machine.run("hydrascale users create alice")

    def check_service(self, machine, state):
        until("it serves", lambda: machine.run("curl -sf 127.0.0.1:8080/health/ready", check=False))
        machine.run("curl -sf 127.0.0.1:8080/console; systemctl reload hydrascale; headscale version")
        self.assertEqual(machine.run("cat /etc/hydrascale/config.yaml"), CONFIG)
        self.assertEqual(machine.run(STATE), state)
        self.assertEqual(machine.run("systemctl show --value -p StatusText -p User hydrascale").split(), ["serving", "hydrascale"])

    def install_file(self, machine, deb):
        run("cp", deb, f"/proc/{machine.init}/root/root/other.deb")
        machine.run("apt-get install --yes /root/other.deb")

    def previous_deb(self):
        """Returns a package with the executable of an earlier commit (PREVIOUS of the Makefile)."""
        script = f"""dpkg-deb --raw-extract {DIST}/hydrascale.deb previous
            {DEPLOY}/../deploy/build/relocate $HYDRASCALE_PREDECESSOR previous/usr
            sed -i 's/^Version: .*/Version: 0.0.1/' previous/DEBIAN/control
            dpkg-deb -Znone --build previous"""
        run("sh", "-ec", script, cwd=self.directory)
        return self.directory / "previous.deb"

    def headscale_deb(self):
        """Returns a package with the paths of headscale's, and one of its databases. Its program only waits."""
        root = self.directory / "headscale"
        files = {
            "DEBIAN/control": "Package: headscale\nVersion: 0.25.1\nArchitecture: all\nMaintainer: test\nDescription: test\n",
            "usr/bin/headscale": "#!/bin/sh\nexec sleep infinity\n",
            "lib/systemd/system/headscale.service": "[Service]\nExecStart=/usr/bin/headscale\n[Install]\nWantedBy=multi-user.target\n",
            "etc/headscale/config.yaml": HEADSCALE_CONFIG,
            "etc/headscale/policy.hujson": '{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:*"]}]}',
            "var/lib/headscale/noise_private.key": f"privkey:{'40' * 32}",
        }
        for path, text in files.items():
            run("install", "-D", "-m", "700", "/dev/stdin", root / path, input=text)
        database = sqlite3.connect(root / "var/lib/headscale/db.sqlite")
        database.executescript((DEPLOY / "../src/migration/testdata/0.25.sql").read_text())
        database.close()
        run("dpkg-deb", "-Znone", "--build", root)
        return self.directory / "headscale.deb"
