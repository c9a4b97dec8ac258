"""The deb and the rpm on one host, under systemd."""

import json
import sqlite3

from guest import Guest
from host import DEPLOY, DIST, SUBNET, Test, run, until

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
INSTALL = "apt-get install --yes --reinstall /share/hydrascale.deb 2>&1"


def show(guest, name):
    """Returns a property of the replica's unit."""
    return guest.run(f"systemctl show --value --property {name} hydrascale").strip()


class Packages(Test):
    def test_lintian_finds_no_error_in_the_deb(self):
        print(run("lintian", "--allow-root", "--fail-on", "error", DIST / "hydrascale.deb"))

    def test_the_deb_keeps_state_and_configuration_from_an_upgrade_to_its_removal(self):
        guest = self.boot()
        guest.run(INSTALL)
        state = self.start_replica(guest)
        self.check_restart(guest, INSTALL)
        self.check_service(guest, state)
        guest.run("apt-get remove --yes hydrascale; not systemctl is-active hydrascale; not test -L /usr/bin/headscale")
        guest.run(f"{INSTALL}; systemctl start hydrascale")
        self.check_service(guest, state)
        guest.run("apt-get purge --yes hydrascale; test ! -e /etc/hydrascale; ls -A /var/lib/hydrascale | grep .")

    def test_an_upgrade_restarts_an_idle_recorder_and_a_removal_stops_it(self):
        guest = self.boot()
        guest.run(f"{INSTALL}; systemctl enable --now hydrascale-recorder")
        waits = lambda: "start tailscaled" in guest.run("curl -s 127.0.0.1:9092/health || true")
        restarts = lambda: guest.run("systemctl show --value --property NRestarts hydrascale-recorder").strip()
        until("it waits for tailscaled", waits)
        self.assertIn("as soon as no session is open", guest.run(INSTALL))
        until("it is restarted", lambda: restarts() == "1" and waits())
        guest.run("apt-get remove --yes hydrascale; not systemctl is-active hydrascale-recorder")

    def test_the_rpm_keeps_state_and_configuration_from_an_upgrade_to_its_removal(self):
        guest = self.boot(DIST / "hydrascale.rpm")
        # The database of rpm is empty in Debian.
        guest.run("ln -s ../bin/update-alternatives /usr/sbin; rpm --install --nodeps /share/hydrascale.rpm")
        state = self.start_replica(guest)
        self.check_restart(guest, "rpm --upgrade --replacepkgs --nodeps /share/hydrascale.rpm 2>&1")
        self.check_service(guest, state)
        guest.run("rpm --erase --nodeps hydrascale; not systemctl is-active hydrascale; ls -A /var/lib/hydrascale | grep .")

    def test_setup_starts_the_services_and_a_reload_works_with_a_systemd_credential(self):
        guest = self.boot()
        guest.run(f"{INSTALL}; hydrascale setup --url http://{guest.address}; systemctl is-active hydrascale-balancer")
        until("HAProxy serves", lambda: guest.run(f"curl -sf {guest.address}/health/ready", check=False))
        guest.run("systemd-creds encrypt --name seal /etc/hydrascale/sealing.key /etc/hydrascale/seal; rm /etc/hydrascale/sealing.key")
        guest.write("/etc/systemd/system/hydrascale.service.d/seal.conf", "[Service]\nLoadCredentialEncrypted=seal:/etc/hydrascale/seal\n")
        guest.run("sed -i 's/sealing_key_file:.*/sealing_key_credential: seal/' /etc/hydrascale/config.yaml")
        guest.run("systemctl daemon-reload; systemctl restart hydrascale; hydrascale configtest")
        guest.run("sed -i s/180d/77d/ /etc/hydrascale/config.yaml; systemctl reload hydrascale")
        until("the change applies", lambda: guest.run("hydrascale settings get node.expiry | grep 77d", check=False))
        guest.run("echo '[' >>/etc/hydrascale/config.yaml; not systemctl reload hydrascale; systemctl is-active hydrascale")
        guest.run("apt-get purge --yes hydrascale; not systemctl is-active hydrascale hydrascale-balancer")
        self.assertEqual(guest.run("ls /etc/hydrascale"), "haproxy.cfg\nseal\n")

    def test_the_deb_runs_beside_a_headscale_package_and_offers_the_import(self):
        guest = self.boot(self.headscale_deb())
        guest.run("apt-get install --yes /share/headscale.deb; systemctl enable --now headscale; touch /run/headscale/file")
        self.assertIn("hydrascale-import-headscale", guest.run(INSTALL))
        self.start_replica(guest)
        guest.run("systemctl disable --now hydrascale; find /var/lib/hydrascale /run/hydrascale /etc/hydrascale -mindepth 1 -delete")
        self.assertEqual(guest.run("stat --format %U /run/headscale /run/headscale/file").split(), ["root", "root"])
        guest.run("not hydrascale-import-headscale; systemctl is-active headscale", input="n\n")
        # The service cannot read this directory.
        guest.run("mv /etc/headscale/policy.hujson /root; ln -s /root/policy.hujson /etc/headscale")
        guest.run("not hydrascale-import-headscale --yes; systemctl is-active headscale")
        guest.run("mv /root/policy.hujson /etc/headscale")
        guest.run("hydrascale-import-headscale; not systemctl is-active headscale", input="y\n")
        nodes = [node["name"] for node in json.loads(guest.run("hydrascale nodes list -o json"))]
        self.assertTrue(nodes)
        guest.run("apt-get purge --yes headscale; systemctl restart hydrascale")
        self.assertEqual([node["name"] for node in json.loads(guest.run("headscale nodes list -o json"))], nodes)

    def test_a_replica_in_daily_operation(self):
        # The checks share a guest, because a boot and an installation take minutes under emulation.
        guest = self.boot()
        guest.run(INSTALL)
        self.start_replica(guest)
        self.check_the_watchdog_restarts_a_replica_that_hangs(guest)
        self.check_another_user_manages_the_cluster_with_a_key(guest)
        self.check_commands_of_root_do_not_lock_the_service_out(guest)
        self.check_the_deb_obeys_policy_rc_d(guest)

    def check_the_watchdog_restarts_a_replica_that_hangs(self, guest):
        fed = lambda: int(show(guest, "WatchdogTimestampMonotonic")) - int(show(guest, "ActiveEnterTimestampMonotonic"))
        until("the replica has outlasted WatchdogSec", lambda: fed() > 31_000_000)
        self.assertEqual(show(guest, "NRestarts"), "0")
        guest.run("systemctl kill --signal STOP hydrascale")
        until("it is restarted", lambda: show(guest, "NRestarts") == "1" and show(guest, "ActiveState") == "active")

    def check_another_user_manages_the_cluster_with_a_key(self, guest):
        key = guest.run("hydrascale apikeys create").strip()
        variables = f"HYDRASCALE_CLI_ADDRESS=http://127.0.0.1:8080 HYDRASCALE_CLI_API_KEY={key}"
        self.assertIn("alice", guest.run(f"runuser -u nobody -- env {variables} hydrascale users list"))

    def check_commands_of_root_do_not_lock_the_service_out(self, guest):
        state = guest.run(STATE)
        key = "/etc/hydrascale/sealing.key"
        guest.run(f"hydrascale generate sealing-key --file {key}; chown hydrascale {key}")
        guest.run(f"sed -i 's|^cluster: {{|&sealing_key_file: {key}, |' /etc/hydrascale/config.yaml")
        guest.run(f"hydrascale generate sealing-key --file {key}; systemctl restart hydrascale")
        token = guest.run("hydrascale cluster join-token create").strip()
        guest.run("hydrascale backup create /root/backup; systemctl stop hydrascale; rm -r /var/lib/hydrascale/*")
        for line in "cluster init", f"cluster join {token}", "cluster recover --unsafe --yes", "backup restore /root/backup":
            self.assertIn("runuser", guest.run(f"not hydrascale {line} 2>&1"), line)
        guest.run("runuser -u hydrascale -- hydrascale backup restore - </root/backup; systemctl start hydrascale")
        until("it has its tailnet", lambda: guest.run(STATE, check=False) == state)

    def check_the_deb_obeys_policy_rc_d(self, guest):
        guest.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", mode="755")
        self.check_no_restart(guest, INSTALL, "policy-rc.d")
        guest.run("apt-get remove --yes hydrascale; systemctl is-active hydrascale")

    def boot(self, *files):
        """Returns a guest that has the deb and these files in /share."""
        share = self.directory / "share"
        run("install", "-D", "--target-directory", share, DIST / "hydrascale.deb", *files)
        return Guest(self, "host", f"{SUBNET}.2", share=share)

    def start_replica(self, guest):
        """Follows how-to/set-up-manually.md, and returns the output of STATE."""
        guest.run("cat >/etc/hydrascale/config.yaml", input=CONFIG)
        guest.run("runuser -u hydrascale -- hydrascale cluster init; systemctl enable --now hydrascale")
        until("it serves", lambda: guest.run("curl -sf 127.0.0.1:8080/health/ready", check=False))
        guest.run("hydrascale users create alice")
        return guest.run(STATE)

    def check_restart(self, guest, upgrade):
        process = show(guest, "MainPID")
        output = guest.run(upgrade)
        self.assertNotEqual(show(guest, "MainPID"), process, output)

    def check_no_restart(self, guest, upgrade, reason):
        process = show(guest, "MainPID")
        self.assertRegex(guest.run(upgrade), f"hydrascale.service was not restarted.*{reason}")
        self.assertEqual(show(guest, "MainPID"), process)

    def check_service(self, guest, state):
        until("it serves", lambda: guest.run("curl -sf 127.0.0.1:8080/health/ready", check=False))
        guest.run("curl -sf 127.0.0.1:8080/console; systemctl reload hydrascale; headscale version")
        self.assertEqual(guest.run("cat /etc/hydrascale/config.yaml"), CONFIG)
        self.assertEqual(guest.run(STATE), state)
        self.assertEqual(guest.run("ls /etc/hydrascale"), "config.yaml\n")
        self.assertEqual([show(guest, "StatusText"), show(guest, "User")], ["serving", "hydrascale"])

    def headscale_deb(self):
        """Returns a package with the paths of headscale's, and one of its databases. Its program only waits."""
        root = self.directory / "headscale"
        files = {
            "DEBIAN/control": "Package: headscale\nVersion: 0.25.1\nArchitecture: all\nMaintainer: test\nDescription: test\n",
            "usr/bin/headscale": "#!/bin/sh\nexec sleep infinity\n",
            "lib/systemd/system/headscale.service": "[Service]\nType=exec\nExecStart=/usr/bin/headscale\nRuntimeDirectory=headscale\n"
            "[Install]\nWantedBy=multi-user.target\n",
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
