"""The Helm chart, in a real API server with its controllers. `kubelet.py` runs the pods."""

import contextlib
import json
import os
from base64 import b64decode
from unittest.mock import patch

from host import DEPLOY, SUBNET, Test, run, until, voters
from kubelet import ADMIN_TOKEN, SERVER, Kubelet, api

CHART = DEPLOY / "helm/hydrascale"
VALUES = ["--set=serverUrl=https://hs.example.com,tlsSecret=tls", "--set-literal=relay.host=relay-{index}.example.com"]
CONTROLLERS = "statefulset,job,serviceaccount,garbagecollector,disruption,pvc-protection"


class Chart(Test):
    def test_the_manifests_match_the_schemas_of_kubernetes(self):
        run("helm", "lint", "--strict", CHART, *VALUES)
        manifests = self.directory / "manifests.yaml"
        manifests.write_text(run("helm", "template", "hs", CHART, *VALUES, "--set=replicas=5,secrets={oidc}"))
        run("kubernetes-validate", "--strict", manifests)
        self.assertIn("hs-relay-4", manifests.read_text())
        manifests.write_text(run("helm", "template", "hs", CHART, VALUES[0]))
        run("kubernetes-validate", "--strict", manifests)
        self.assertNotIn("hs-relay-", manifests.read_text())
        self.assertIsNone(run("helm", "template", "hs", CHART, *VALUES, "--set=replicas=4", check=False))

    def test_a_release_scales_up_and_down_and_restarts_with_its_tailnet(self):
        self.start_control_plane()
        kubelet = Kubelet(self)
        replica = lambda: kubelet.container("hs-0")

        def release(replicas, *flags):
            run("helm", "upgrade", "--install", "hs", CHART, *VALUES, f"--set=replicas={replicas}", *flags)
            # Helm would also wait for the addresses of the load balancers.
            run("kubectl", "rollout", "status", "statefulset/hs", "--timeout=5m")
            names = [f"hs-{index}" for index in range(replicas)]
            until(f"{replicas} replicas vote", lambda: voters(replica()) == names)
            until("the other pods are gone", lambda: len(api("GET", "persistentvolumeclaims")["items"]) == replicas)
            self.assertEqual(len(json.loads(replica().run("hydrascale cluster status -o json"))["members"]), replicas)

        release(3)
        replica().run("hydrascale users create alice")
        release(5)
        # As after a removal whose upgrade has failed.
        replica().run("hydrascale cluster remove --force hs-4")
        release(5)
        release(3)
        self.assertEqual([event for event in kubelet.events if event < "hs-3"], [])

        kubelet.events.clear()
        release(3, "--set=config.log.level=warn")
        self.assertEqual(kubelet.events, [f"hs-{index} stopped with 0" for index in (2, 1, 0)])
        self.assertIn("alice", replica().run("hydrascale users list"))
        allowed = lambda: run("kubectl", "get", "pdb", "hs", "-o", "jsonpath={.status.disruptionsAllowed}")
        until("one pod may be evicted", lambda: allowed() == "1")

    def test_a_release_is_restored_from_a_backup_and_recovered_from_one_replica(self):
        self.start_control_plane()
        kubelet = Kubelet(self)
        names = ["hs-0", "hs-1", "hs-2"]

        def delete(*objects):
            # A new pod has the name of the deleted one, so only the UID shows that it was replaced.
            uids = lambda *objects: set(run("kubectl", "get", *objects, "-o", "jsonpath={..metadata.uid}").split())
            deleted = uids(*objects)
            self.assertTrue(deleted)
            run("kubectl", "delete", "--wait=false", *objects)
            until("the objects are deleted", lambda: deleted.isdisjoint(uids("pod,pvc")))
            runs = lambda: [uid for uid, pod in kubelet.pods.items() if pod.container and pod.container.run("true", check=False) == ""]
            until("new pods run", lambda: len(set(runs()) - deleted) == 3)

        def rebuild(pod, lost, line, **options):
            """Follows KUBERNETES.md."""
            upgrade = ["helm", "upgrade", "--install", "hs", CHART, *VALUES, "--no-hooks"]
            set_tokens = lambda patch: run("kubectl", "patch", "secret", "hs-join-tokens", "--patch", json.dumps(patch))
            run(*upgrade, "--set=maintenance=true")
            set_tokens({"data": None})
            delete("pod", "--selector=app.kubernetes.io/instance=hs")
            for name in lost:
                delete(f"pvc/data-{name}", f"pod/{name}")
            kubelet.container(pod).run(line, **options)
            run(*upgrade)
            delete("pod", pod)
            for name in sorted(set(names) - {pod}):
                token = until("there is a token", lambda: kubelet.container(pod).run("hydrascale cluster join-token create", check=False))
                set_tokens({"stringData": {name: token.strip()}})
                delete("pod", name)
            until("all three vote", lambda: voters(kubelet.container("hs-0")) == names)
            self.assertIn("alice", kubelet.container("hs-2").run("hydrascale users list"))

        run("helm", "install", "hs", CHART, *VALUES)
        run("kubectl", "rollout", "status", "statefulset/hs", "--timeout=5m")
        kubelet.container("hs-0").run("hydrascale users create alice")
        until("there is a backup", lambda: "| ok" in kubelet.container("hs-0").run("hydrascale backup list"))
        backup = self.directory / "backup"
        backup.write_bytes(b64decode(kubelet.container("hs-0").run("hydrascale backup create - | base64")))
        with backup.open("rb") as file:
            rebuild("hs-0", names, "hydrascale backup restore -", stdin=file)
        rebuild("hs-1", ["hs-0", "hs-2"], "hydrascale cluster recover --unsafe --yes")

    def start_control_plane(self):
        self.enterContext(contextlib.chdir(self.directory))
        self.enterContext(patch.dict(os.environ, KUBECONFIG=f"{self.directory}/kubeconfig", HOME=str(self.directory), NO_PROXY="*"))
        config = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": ADMIN_TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.directory / "kubeconfig").write_text(json.dumps(config))
        (self.directory / "tokens").write_text(f"{ADMIN_TOKEN},admin,admin,system:masters\n")
        run(*"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=hs.example.com -keyout key -out certificate".split())
        self.start("etcd", ["etcd"])
        flags = f"""--etcd-servers=http://127.0.0.1:2379 --cert-dir=. --advertise-address={SUBNET}.1 --token-auth-file=tokens
            --authorization-mode=RBAC --service-account-issuer=test --service-account-key-file=key
            --service-account-signing-key-file=key --service-cluster-ip-range=10.96.0.0/24"""
        self.start("apiserver", ["kube-apiserver", *flags.split()])
        until("the API server answers", lambda: run("kubectl", "get", "namespace", "default", check=False))
        flags = f"--kubeconfig=kubeconfig --controllers={CONTROLLERS} --leader-elect=false --secure-port=0"
        self.start("controllers", ["kube-controller-manager", *flags.split()])
        run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        run("kubectl", "create", "secret", "tls", "tls", "--cert=certificate", "--key=key")
