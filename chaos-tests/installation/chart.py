"""The Helm chart on a real kubelet, with official clients. .ci/chart runs these tests."""

import json
from base64 import b64decode
from pathlib import Path

from chart_templates import CHART, URL, render
from guest import EMULATED
from host import Test, run, until, voters
from kubernetes import FILES, HOST, PODS, Kubernetes, Pod, apply, get, kubectl

# Address of the Service's load balancer.
ADDRESS = "203.0.113.10"
# Seconds for a step, with a margin for emulation.
LIMIT = 840
CONFIG = {"cluster": {"raft": {"timing_multiplier": 10 if EMULATED else 3}}}
VALUES = {
    "serverUrl": URL,
    "image": {"tag": "current"},
    "kubectlImage": "kubectl:test",
    "antiAffinityKey": "",
    "resources": {"requests": {"cpu": "150m"}},
    "config": CONFIG,
}
if EMULATED:
    VALUES |= {f"{kind}Probe": {"periodSeconds": 10, "timeoutSeconds": 30} for kind in ["startup", "liveness", "readiness"]}
NAMES = ["hs-0", "hs-1", "hs-2"]
FIRST = Pod("hs-0")


class Chart(Test):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Kubernetes()
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.start()
        cls.cluster.load_image("current")

    def setUp(self):
        self.cluster.enter(self)
        self.cluster.set_hosts(f"{ADDRESS} hs.example.com\n{HOST} acme.example.com")
        extensions = "-addext subjectAltName=DNS:*.example.com -addext basicConstraints=CA:false"
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key"
        run(*f"openssl req -x509 -subj /CN=test -out tls.crt {key} {extensions}".split())
        run("cp", "tls.crt", "trusted.crt")

    def test_a_gitops_release_gets_a_certificate_restarts_and_relays_without_a_quorum(self):
        values = VALUES | self.start_pebble()
        self.sync(values)
        self.wait_for_voters(3)
        until("the certificate is trusted", lambda: curl("--fail", f"{URL}/health"), LIMIT)
        laptop, server = self.log_in("laptop", "server")
        laptop.reach(server)
        self.assertEqual(laptop.public_address(), HOST)
        until("there is a backup", lambda: "| ok" in FIRST.run("hydrascale backup list"), LIMIT)

        secret, pods = bootstrap_secret(), uids("pod", *NAMES)
        self.sync(values | {"podAnnotations": {"revision": "2"}})
        self.wait_for_rollout(pods)
        self.assertEqual(bootstrap_secret(), secret)
        laptop.reach(server)

        kubectl("cordon", "node")
        self.addCleanup(kubectl, "uncordon", "node")
        delete("pod/hs-1", "pod/hs-2")
        until("the quorum is lost", lambda: "no leader" in (curl(f"{URL}/health/ready") or ""), LIMIT)
        # The hook refuses, and meanwhile the kubelet has run several probes.
        with self.assertRaisesRegex(AssertionError, "no replica has a quorum"):
            self.sync(values)
        self.assertEqual(ready_pods(), ["hs-0"])
        laptop.restart()
        laptop.reach(server)
        kubectl("uncordon", "node")
        self.wait_for_voters(3)

    def test_the_previous_release_upgrades_with_its_values(self):
        self.cluster.load_image("previous")
        kubectl("create", "secret", "tls", "tls", "--cert=tls.crt", "--key=tls.key")
        helm("--set=image.tag=previous,tlsSecret=tls", chart=FILES / "previous-chart")
        self.cluster.assign_address("hs", ADDRESS)
        self.wait_for_voters(3)
        laptop, server = self.log_in("laptop", "server")
        laptop.reach(server)

        secret, pods = bootstrap_secret(), uids("pod", *NAMES)
        self.assertNotIn("WARNING", helm("--reuse-values"))
        self.wait_for_rollout(pods)
        self.assertEqual(bootstrap_secret(), secret)
        laptop.restart()
        laptop.reach(server)
        until("there is a backup", lambda: "| ok" in FIRST.run("hydrascale backup list"), LIMIT)
        delete("pvc/data-hs-2", "pod/hs-2")
        self.wait_for_voters(3)
        self.assertIn("laptop", Pod("hs-2").run("hydrascale nodes list"))

    def test_a_release_behind_a_tls_balancer_scales_up_and_down(self):
        self.cluster.set_hosts(f"{HOST} hs.example.com")
        self.start_balancer()
        # The probes come from a listed address too. The user is one that OpenShift could choose.
        flags = [f"--set=service.redirectHttp=true,config.proxy_protocol.client={{{HOST},{PODS}}}"]
        flags += [f"--set=podSecurityContext.{key}=1000650000" for key in ["runAsUser", "fsGroup"]]
        helm(*flags)
        self.cluster.assign_address("hs", ADDRESS)
        self.wait_for_voters(3)
        laptop, server = self.log_in("laptop", "server")
        laptop.reach(server)
        self.assertEqual(curl("--haproxy-protocol", "--write-out", "%{redirect_url}", f"{ADDRESS}/console"), f"{URL}/console")

        pods = uids("pod", *NAMES)
        helm(*flags, "--set=replicas=5")
        self.wait_for_voters(5)
        # As after a removal whose upgrade has failed.
        FIRST.run("hydrascale cluster remove --force hs-4")
        helm(*flags, "--set=replicas=5")
        self.wait_for_voters(5)
        run("helm", "rollback", "hs", "1", f"--timeout={LIMIT}s")
        self.wait_for_voters(3)
        self.assertEqual(len(json.loads(FIRST.run("hydrascale cluster status -o json"))["members"]), 3)
        until("the other volumes are deleted", lambda: len(uids("pvc")) == 3, LIMIT)

        kubectl("delete", "statefulset", "hs", "--cascade=orphan")
        helm(*flags, "--set=storage.size=20Gi")
        self.wait_for_voters(3)
        until("one pod may be evicted", lambda: get("pdb/hs")["status"]["disruptionsAllowed"] == 1)
        self.assertEqual(uids("pod", *NAMES), pods)

    def test_a_release_is_restored_from_a_backup_and_recovered_from_one_replica(self):
        helm()
        self.wait_for_voters(3)
        FIRST.run("hydrascale users create alice")
        Path("backup").write_bytes(b64decode(FIRST.run("hydrascale backup create - | base64")))
        with open("backup", "rb") as backup:
            self.rebuild(FIRST, NAMES, "hydrascale backup restore -", stdin=backup)
        self.rebuild(Pod("hs-1"), ["hs-0", "hs-2"], "hydrascale cluster recover --unsafe --yes")

    def rebuild(self, pod, lost, line, **options):
        """Follows how-to/run-on-kubernetes.md."""
        set_tokens = lambda patch: kubectl("patch", "secret", "hs-join-tokens", "--patch", json.dumps(patch))
        helm("--set=maintenance=true")
        set_tokens({"data": None})
        delete(*(f"pvc/data-{name}" for name in lost), *(f"pod/{name}" for name in NAMES))
        for name in NAMES:
            until(f"{name} waits", lambda: "maintenance" in (kubectl("logs", name, check=False) or ""), LIMIT)
        pod.run(line, **options)
        helm()
        delete(f"pod/{pod.name}")
        until("the first replica is ready", ready_pods, LIMIT)
        for name in sorted(set(NAMES) - {pod.name}):
            set_tokens({"stringData": {name: pod.run("hydrascale cluster join-token create").strip()}})
            delete(f"pod/{name}")
        self.wait_for_voters(3)
        self.assertIn("alice", Pod("hs-2").run("hydrascale users list"))

    def start_pebble(self):
        """Starts an ACME authority, which clients then trust instead of tls.crt. Returns the values that use it."""
        config = {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80}
        Path("pebble.json").write_text(json.dumps({"pebble": config | {"certificate": "tls.crt", "privateKey": "tls.key"}}))
        self.start("pebble", ["env", "PEBBLE_VA_NOSLEEP=1", "pebble", "-config=pebble.json"])
        Path("trusted.crt").write_text(until("Pebble answers", lambda: curl("https://acme.example.com:15000/roots/0")))
        kubectl("create", "configmap", "authority", "--from-file=tls.crt")
        return {
            "config": CONFIG | {"tls_letsencrypt_hostname": "hs.example.com", "acme_url": "https://acme.example.com:14000/dir"},
            "extraEnv": [{"name": "SSL_CERT_FILE", "value": "/authority/tls.crt"}],
            "extraVolumes": [{"name": "authority", "configMap": {"name": "authority"}}],
            "extraVolumeMounts": [{"name": "authority", "mountPath": "/authority"}],
        }

    def start_balancer(self):
        Path("tls.pem").write_text(Path("tls.crt").read_text() + Path("tls.key").read_text())
        Path("haproxy.cfg").write_text(f"listen tls\n bind :443 ssl crt tls.pem\n server service {ADDRESS}:443 send-proxy-v2\n")
        self.start("haproxy", ["haproxy", "-db", "-n", "200", "-f", "haproxy.cfg"])

    def sync(self, values):
        """Applies the chart in Argo CD's order: it renders without a cluster, and runs the upgrade hooks every time."""
        objects = render(values).values()
        annotation = lambda item, name: item["metadata"].get("annotations", {}).get(f"helm.sh/{name}", "")
        hooks = [item for item in objects if {"pre-install", "pre-upgrade"} & set(annotation(item, "hook").split(","))]
        # The only node may be cordoned.
        [job] = [item for item in hooks if item["kind"] == "Job"]
        job["spec"]["template"]["spec"]["nodeName"] = "node"
        apply(sorted(hooks, key=lambda item: int(annotation(item, "hook-weight") or 0)))
        conditions = until("the hook ends", lambda: get("job/hs-prepare")["status"].get("conditions"), LIMIT)
        log = kubectl("logs", "job/hs-prepare")
        kubectl("delete", *(f"{item['kind']}/{item['metadata']['name']}" for item in hooks))
        self.assertEqual(conditions[0]["type"], "SuccessCriteriaMet", log)
        apply([item for item in objects if not annotation(item, "hook")])
        self.cluster.assign_address("hs", ADDRESS)

    def wait_for_voters(self, count):
        names = [f"hs-{index}" for index in range(count)]
        until(f"{count} pods are ready", lambda: ready_pods() == names, LIMIT)
        until(f"{count} replicas vote", lambda: voters(FIRST) == names, LIMIT)

    def wait_for_rollout(self, old_pods):
        def is_complete():
            is_replaced = old_pods.isdisjoint(uids("pod"))
            ready = ready_pods()
            self.assertGreaterEqual(len(ready), 2)
            return is_replaced and ready == NAMES

        until("all pods are replaced", is_complete, LIMIT)
        self.wait_for_voters(3)

    def log_in(self, *names):
        FIRST.run("hydrascale users create alice")
        key = json.loads(FIRST.run("hydrascale preauthkeys create --user 1 --reusable -o json"))["key"]
        return [Client(self, name, key) for name in names]


class Client:
    """Official client outside Kubernetes, whose packets must pass a relay."""

    def __init__(self, test, name, key):
        self.test, self.name = test, name
        self.start()
        self.run("up", f"--login-server={URL}", f"--auth-key={key}", f"--hostname={name}")

    def start(self):
        flags = ["--tun=userspace-networking", "--no-logs-no-support", f"--statedir={self.name}", f"--socket=/run/{self.name}"]
        variables = ["SSL_CERT_FILE=trusted.crt", "TS_DEBUG_ALWAYS_USE_DERP=1"]
        self.process = self.test.start(self.name, ["env", *variables, "tailscaled", *flags])
        until(f"{self.name} runs", lambda: self.run("status", "--json", check=False))

    def restart(self):
        self.process.terminate()
        self.process.wait()
        self.start()

    def run(self, *arguments, **options):
        return run("tailscale", f"--socket=/run/{self.name}", *arguments, **options)

    def reach(self, other):
        until(f"{self.name} reaches {other.name}", lambda: self.run("ping", "--tsmp", "-c=1", other.name, check=False))

    def public_address(self):
        return until("STUN answers", lambda: json.loads(self.run("netcheck", "--format=json"))["GlobalV4"]).split(":")[0]


def helm(*flags, chart=CHART):
    return run("helm", "upgrade", "--install", "hs", chart, "--values=-", f"--timeout={LIMIT}s", *flags, input=json.dumps(VALUES))


def curl(*arguments):
    return run("curl", "--noproxy", "*", "--max-time", "20", "--cacert", "trusted.crt", *arguments, check=False)


def bootstrap_secret():
    return get("secret/hs-bootstrap")["data"]["key"]


def ready_pods():
    """Returns the pods to which the Service sends connections."""
    slices = get("endpointslices", "--selector=kubernetes.io/service-name=hs")["items"]
    endpoints = [endpoint for item in slices for endpoint in item["endpoints"] or []]
    return sorted(endpoint["targetRef"]["name"] for endpoint in endpoints if endpoint["conditions"]["ready"])


def uids(*objects):
    return set(kubectl("get", *objects, "--output=jsonpath={..metadata.uid}").split())


def delete(*objects):
    # A new pod has the name of the deleted one, so only the UID shows that it was replaced.
    deleted = uids(*objects)
    kubectl("delete", "--wait=false", *objects)
    until("the objects are deleted", lambda: deleted.isdisjoint(uids("pod,pvc")), LIMIT)
