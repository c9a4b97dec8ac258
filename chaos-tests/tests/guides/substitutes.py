#!/usr/bin/python3
"""Substitutes for programs that cannot run on the hosts of the guides. The name of the file selects one.

Each accepts only the forms that it implements. `make test-packages` tests the real package under the real systemd.
"""

import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

REPOSITORY = Path("/opt/repository")
BYPASS = "--bypass-grpc-and-access-database-directly"
# The files of deploy/package/Cargo.toml that the guides use, and the package's own script.
INSTALL = r"""cd /opt/repository/deploy
touch /usr/bin/hydrascale
mount --bind /opt/hydrascale /usr/bin/hydrascale
install package/import-headscale /usr/sbin/hydrascale-import-headscale
install -D --mode 644 --target-directory /usr/share/doc/hydrascale config-example.yaml haproxy.cfg nginx.conf Caddyfile traefik.yaml
mkdir -p /etc/systemd/substitute
for unit in *.service; do sed 's|/usr/local/bin|/usr/bin|' $unit >/etc/systemd/substitute/$unit; done
sh package/set-up"""


def apt_get(action, *packages):
    scripts = {("install", "./hydrascale.deb"): INSTALL, ("install", "haproxy"): "mkdir -p /run/haproxy"}
    scripts["install", "keepalived"] = "true"
    for package in packages:
        subprocess.run(["sh", "-ec", scripts[action, package]], check=True)


def make(*arguments):
    """Runs the real recipe, with the server that is already built."""
    options = ["--silent", "--old-file=setup-build", "--old-file=build", "SERVER=/opt/hydrascale"]
    os.execv("/usr/bin/make", ["make", f"--directory={REPOSITORY}", *options, *arguments])


def scp(*arguments):
    """As with the real program, the copy belongs to root, and has the mode of the original."""

    def local(word):
        host, colon, path = word.partition(":")
        return f"/proc/{Path('/opt/shared', host).read_text()}/root{path}" if colon else word

    options = {"-p": "-L", "-r": "-LR", "-pr": "-LR"}
    os.execvp("cp", ["cp", "--preserve=mode", *(options.get(word) or local(word) for word in arguments)])


def headscale(*arguments):
    """Follows cmd/headscale/cli/policy.go of 0.29: only the flag keeps the command from asking the running server."""
    match arguments:
        case ("serve",):
            signal.pause()
        case ("policy", "check", *flags) if BYPASS in flags and "--force" in flags:
            import sqlite3

            Path(flags[flags.index("--file") + 1]).read_text()
            database = sqlite3.connect("file:/var/lib/headscale/db.sqlite?mode=rw", uri=True)
            [(version,)] = database.execute("UPDATE database_versions SET id = id RETURNING version")
            print("Policy is valid" if "0.29" in version else f"the database is not the exported one: {version}")
        case _:
            sys.exit(f"headscale {arguments} would ask the server on the socket, which is Hydrascale")


class Service:
    """Runs the commands of a unit file with its user, environment and directories, but without its sandbox."""

    def __init__(self, name):
        self.name, self.pid_file = name, Path(f"/run/{name}.main-pid")
        units = [Path(directory, f"{name}.service") for directory in ("/etc/systemd/substitute", "/lib/systemd/system")]
        self.unit = next(unit for unit in units if unit.exists()).read_text()

    def values(self, key):
        return re.findall(rf"^{key}=(.*)$", self.unit, re.M)

    def pid(self):
        try:
            pid = int(self.pid_file.read_text())
            status = Path(f"/proc/{pid}/status").read_text()
        except OSError:
            return None
        return None if "State:\tZ" in status and "Threads:\t1\n" in status else pid

    def spawn(self, line, variables):
        files = [Path(path.lstrip("-")) for path in self.values("EnvironmentFile")]
        texts = self.values("Environment") + [file.read_text() for file in files if file.exists()]
        variables |= dict(word.split("=", 1) for text in texts for word in shlex.split(text, comments=True))
        user = (self.values("User") or ["root"])[0]
        for key, parent in ("StateDirectory", "/var/lib"), ("RuntimeDirectory", "/run"):
            for name in " ".join(self.values(key)).split():
                subprocess.run(["install", "--directory", "--owner", user, f"{parent}/{name}"], check=True)
        variables |= {"STATE_DIRECTORY": f"/var/lib/{name}" for name in self.values("StateDirectory")}
        variables |= {"RUNTIME_DIRECTORY": f"/run/{name}" for name in self.values("RuntimeDirectory")}
        capabilities = ["--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service"]
        if user == "root":
            for names in self.values("CapabilityBoundingSet"):
                kept = "".join(f",+{name.removeprefix('CAP_').lower()}" for name in names.split())
                capabilities = [f"--bounding-set=-all{kept}"]
        command = ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", *capabilities]
        with open(f"/var/log/{self.name}.log", "a") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "cwd": "/"}
            return subprocess.Popen([*command, "sh", "-c", f"exec {line}"], env=os.environ | variables, **options)

    def start(self):
        if self.pid():
            return
        for line in self.values("ExecStartPre"):
            if line.startswith("+"):
                subprocess.run(shlex.split(line[1:]), check=True)
        address = Path(f"/run/{self.name}.notify")
        address.unlink(missing_ok=True)
        notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        notices.bind(str(address))
        address.chmod(0o666)
        notices.settimeout(0.1)
        process = self.spawn(self.values("ExecStart")[0], {"NOTIFY_SOCKET": str(address)})
        self.pid_file.write_text(str(process.pid))
        while self.values("Type") == ["notify"]:
            if process.poll() is not None:
                sys.exit(f"{self.name} has failed:\n" + Path(f"/var/log/{self.name}.log").read_text()[-2000:])
            try:
                if b"READY=1" in notices.recv(4096):
                    break
            except TimeoutError:
                pass
        for line in self.values("ExecStartPost"):
            subprocess.run(shlex.split(line.lstrip("-+")), check=not line.startswith("-"))

    def stop(self):
        if pid := self.pid():
            os.kill(pid, signal.SIGTERM)
        while self.pid():
            time.sleep(0.05)

    def reload(self):
        for line in self.values("ExecReload"):
            if self.spawn(line, {"MAINPID": str(self.pid())}).wait():
                sys.exit(f"{line} has failed")


def systemctl(*arguments):
    service = Service(arguments[-1].removesuffix(".service"))
    match arguments[:-1]:
        case ("start",) | ("enable", "--now"):
            service.start()
        case ("stop",) | ("disable", "--now"):
            service.stop()
        case ("restart",):
            service.stop()
            service.start()
        case ("reload",):
            service.reload()
        case ("show", "--property=LoadState", "--value"):
            print("loaded")
        case ("is-active",):
            sys.exit(not service.pid())
        case _:
            sys.exit(f"no substitute for systemctl {arguments}")


programs = {"apt-get": apt_get, "make": make, "scp": scp, "headscale": headscale, "systemctl": systemctl}
programs[Path(sys.argv[0]).name](*sys.argv[1:])
