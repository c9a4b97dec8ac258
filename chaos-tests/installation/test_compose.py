"""The image of the Containerfile, and the containers of compose.yaml as Docker Compose reads it."""

import json
import os
import shutil

from host import DEPLOY, ROOTS, SUBNET, Container, Test, run, until, voters

USER = 999
URL = f"http://{SUBNET}.10:8080"
HEADSCALE_CONFIG = f"""
server_url: {URL}
listen_addr: 0.0.0.0:8080
prefixes: {{v4: 100.64.0.0/10}}
dns: {{base_domain: example.com, override_local_dns: false}}
database: {{type: sqlite, sqlite: {{path: /var/lib/headscale/db.sqlite}}}}
unix_socket: /var/run/headscale/headscale.sock
"""


def image_config():
    return json.loads((ROOTS / "image.json").read_text())["OCIv1"]["config"]


class Image(Test):
    def test_both_commands_of_headscale_run_without_root(self):
        self.assertEqual(image_config()["User"], f"{USER}:{USER}")
        config = self.directory / "config.yaml"
        config.write_text(HEADSCALE_CONFIG)
        mounts = {"/etc/headscale/config.yaml": config}
        for target in "/var/lib/headscale", "/run/headscale":
            mounts[target] = self.directory / target.replace("/", "-")
            run("install", "--directory", f"--owner={USER}", mounts[target])
        network = self.network(f"{SUBNET}.10")
        for users, command in enumerate([["serve"], ["headscale", "serve"]], start=1):
            command = image_config()["Entrypoint"] + command
            replica = Container(self, "headscale", command, network=network, user=USER, mounts=mounts)
            until("the replica is ready", lambda: run("curl", "-sf", "--noproxy", "*", f"{URL}/health/ready", check=False))
            replica.run(f"headscale users create user{users}")
            self.assertEqual(len(json.loads(replica.run("headscale users list -o json"))), users)
            replica.process.terminate()
            self.assertEqual(replica.process.wait(60), 0)


class Compose(Test):
    def test_three_replicas_behind_haproxy_keep_their_tailnet(self):
        environment = {**os.environ, "HOST": f"{SUBNET}.10"}
        self.project = json.loads(run("docker-compose", "-f", DEPLOY / "compose.yaml", "config", "--format=json", env=environment))
        services = self.project["services"]
        addresses = {name: service["networks"]["default"]["ipv4_address"] for name, service in services.items() if "networks" in service}
        self.networks = {name: self.network(addresses.get(name, f"{SUBNET}.2")) for name in services}
        haproxy = ["nsenter", f"--net={self.networks['haproxy']}", shutil.which("haproxy"), "-f"]
        variables = {**services["haproxy"]["environment"], "HYDRASCALE_HAPROXY_SOCKET": f"{self.directory}/admin.sock"}
        self.start("haproxy", [*haproxy, services["haproxy"]["volumes"][0]["source"]], env=variables)

        replicas = self.up()
        replicas["a"].run("hydrascale users create alice")
        until("there is a backup", lambda: "| ok" in replicas["a"].run("hydrascale backup list"))
        key = replicas["a"].run("hydrascale apikeys create").strip()
        request = ["curl", "-sf", "--noproxy", "*", "-H", f"Authorization: Bearer {key}", f"{URL}/api/v1/user"]
        has_user = lambda: "alice" in (run(*request, check=False) or "")
        replicas.pop("a").process.kill()
        until("the balancer answers without a replica", has_user)
        for replica in replicas.values():
            replica.process.terminate()
            self.assertEqual(replica.process.wait(60), 0)
        self.up()
        until("the balancer answers after a restart", has_user)

    def up(self):
        self.assertEqual(self.container("secret").process.wait(60), 0)
        replicas = {name: self.container(name) for name in "abc"}
        until("all three vote", lambda: voters(replicas["a"]) == list("abc"))
        return replicas

    def container(self, name):
        service = self.project["services"][name]
        image = image_config()
        self.assertIn(f"{service['user']}:x:{USER}:{USER}:", (ROOTS / "image/etc/passwd").read_text())
        # A new volume gets the content and the owner of the image's directory. The image's directory of the socket is
        # writable.
        volumes = {mount["target"]: mount["source"] for mount in service["volumes"]} | {"/run/hydrascale": f"run-{name}"}
        mounts = {target: self.directory / source for target, source in volumes.items()}
        for target, source in mounts.items():
            if not source.exists():
                run("cp", "-a", f"{ROOTS}/image{target}", source)
        for config in service.get("configs", []):
            mounts[config["target"]] = self.directory / f"{name}.yaml"
            mounts[config["target"]].write_text(self.project["configs"][config["source"]]["content"])
        return Container(
            self,
            service.get("hostname", name),
            service.get("entrypoint") or image["Entrypoint"] + image["Cmd"],
            network=self.networks[name],
            user=USER,
            mounts=mounts,
            environment=service.get("environment"),
            directory=service.get("working_dir", "/"),
        )
