"""Stand-in for a node of Kubernetes. It runs the pods that the real controllers create, as their specification says."""

import base64
import itertools
import json
import os
import re
import shlex
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request

from host import SUBNET, Container, run

SERVER = f"https://{SUBNET}.1:6443"
ADMIN_TOKEN = "admin"
opener = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
)
addresses = (f"{SUBNET}.{number}" for number in itertools.count(10))

# `kubectl exec` needs the streaming API of a real node. This checks the permission and enters the container.
KUBECTL = """#!/bin/sh -e
[ "$1" = exec ] || exec {kubectl} --token={token} "$@"
{kubectl} --token={token} auth can-i --quiet create "pods/$2" --subresource=exec
pod=$2
shift 3
exec sh "{directory}/$pod.exec" "$@"
"""


def api(method, path, body=None):
    """Sends a request about the default namespace. Returns None if the object does not exist."""
    kind = "merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": f"application/{kind}"}
    data = body and json.dumps(body).encode()
    try:
        return json.load(opener.open(urllib.request.Request(f"{SERVER}/api/v1/namespaces/default/{path}", data, headers, method=method)))
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise


class Kubelet:
    def __init__(self, test):
        self.test, self.pods, self.events, self.is_stopped = test, {}, [], threading.Event()
        self.hosts = test.directory / "hosts"
        thread = threading.Thread(target=self.watch)
        thread.start()
        test.addCleanup(lambda: (self.is_stopped.set(), thread.join()))

    def watch(self):
        while not self.is_stopped.wait(0.5):
            listed = {pod["metadata"]["uid"]: pod for pod in api("GET", "pods")["items"]}
            self.pods = {uid: self.pods.get(uid) or Pod(self, pod) for uid, pod in listed.items()}
            self.publish_names()
            for uid, pod in listed.items():
                self.pods[uid].update(pod)

    def publish_names(self):
        lines = []
        for service in api("GET", "services")["items"]:
            name, spec = service["metadata"]["name"], service["spec"]
            for pod in self.pods.values():
                if pod.spec.get("subdomain") == name and (pod.is_ready or spec.get("publishNotReadyAddresses")):
                    lines.append(f"{pod.address} {pod.name}.{name}.default.svc\n")
        if not self.hosts.exists() or self.hosts.read_text() != "".join(lines):
            self.hosts.write_text("".join(lines))

    def container(self, name):
        return next(pod.container for pod in self.pods.values() if pod.name == name)


class Pod:
    def __init__(self, kubelet, pod):
        self.kubelet, self.test, self.name, self.spec = kubelet, kubelet.test, pod["metadata"]["name"], pod["spec"]
        [self.own] = self.spec["containers"]
        self.address, self.uid = next(addresses), pod["metadata"]["uid"]
        self.process = self.container = self.stopping = None
        self.is_ready = self.has_started = False
        self.restart_at = 0
        self.network = self.test.network(self.address)
        api("POST", f"pods/{self.name}/binding", {"metadata": {"name": self.name}, "target": {"name": "node"}})

    def update(self, pod):
        if "deletionTimestamp" in pod["metadata"]:
            self.stopping = self.stopping or threading.Thread(target=self.stop)
            return self.stopping.ident or self.stopping.start()
        if self.process is None:
            self.start()
        code = self.process.poll()
        if code is not None and self.spec["restartPolicy"] == "Never":
            return self.set_status({"phase": "Succeeded" if code == 0 else "Failed"})
        if code is not None and time.monotonic() > self.restart_at:
            self.kubelet.events.append(f"{self.name} exited with {code}")
            self.start()
        if self.container:
            self.probe()

    def start(self):
        # $$ is the escape for $, and the commands use no $(VARIABLE).
        command = [word.replace("$$", "$") for word in self.own["command"]]
        environment = {}
        for variable in self.own["env"]:
            environment[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda used: environment[used[1]], variable.get("value", self.name))
        self.restart_at, self.has_started = time.monotonic() + 10, False
        if self.spec["restartPolicy"] == "Never":
            self.process = self.test.start(self.name, command, env={**os.environ, **environment, "PATH": self.job_path()})
            return
        volumes = {volume["name"]: self.volume(volume) for volume in self.spec["volumes"]}
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in self.own["volumeMounts"]} | {"/etc/hosts": self.kubelet.hosts}
        user = self.spec["securityContext"]["runAsUser"]
        self.container = Container(self.test, self.name, command, network=self.network, user=user, mounts=mounts, environment=environment)
        self.process = self.container.process
        (self.test.directory / f"{self.name}.exec").write_text(f'exec {shlex.join(self.container.exec_command())} "$@"')

    def job_path(self):
        """Returns a search path whose kubectl has the rights of the pod's service account."""
        token = api("POST", f"serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})["status"]["token"]
        text = KUBECTL.format(kubectl=run("which", "kubectl").strip(), token=token, directory=self.test.directory)
        run("install", "-D", "/dev/stdin", self.test.directory / "bin/kubectl", input=text)
        return f"{self.test.directory}/bin:{os.environ['PATH']}"

    def volume(self, volume):
        name, files = f"{self.uid}-{volume['name']}", {}
        if "persistentVolumeClaim" in volume:
            name = api("GET", f"persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")["metadata"]["uid"]
        elif "configMap" in volume:
            files = api("GET", f"configmaps/{volume['configMap']['name']}")["data"]
        elif "secret" in volume:
            data = api("GET", f"secrets/{volume['secret']['secretName']}").get("data", {})
            files = {key: base64.b64decode(value).decode() for key, value in data.items()}
        directory = self.test.directory / name
        run("install", "-d", "-m", "2775", "-g", self.spec["securityContext"]["fsGroup"], directory)
        for key, text in files.items():
            (directory / key).write_text(text)
        return directory

    def probe(self):
        self.has_started = self.has_started or self.passes("startupProbe")
        is_ready = self.has_started and self.passes("readinessProbe")
        if is_ready and not self.passes("livenessProbe") and self.process.poll() is None and self.passes("readinessProbe"):
            self.kubelet.events.append(f"{self.name} is not alive")
        if is_ready != self.is_ready:
            self.is_ready = is_ready
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            self.set_status({"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]})

    def passes(self, probe):
        request = self.own[probe]["httpGet"]
        [port] = [declared["containerPort"] for declared in self.own["ports"] if declared["name"] == request["port"]]
        try:
            return bool(opener.open(f"{request['scheme'].lower()}://{self.address}:{port}{request['path']}", timeout=5))
        except OSError:
            return False

    def set_status(self, status):
        api("PATCH", f"pods/{self.name}/status", {"status": status})

    def stop(self):
        if self.container and self.process.poll() is None:
            self.container.run(shlex.join(self.own["lifecycle"]["preStop"]["exec"]["command"]), check=False)
            self.process.terminate()
            try:
                self.kubelet.events.append(f"{self.name} stopped with {self.process.wait(self.spec['terminationGracePeriodSeconds'])}")
            except subprocess.TimeoutExpired:
                self.kubelet.events.append(f"{self.name} did not stop")
        api("DELETE", f"pods/{self.name}", {"gracePeriodSeconds": 0})
