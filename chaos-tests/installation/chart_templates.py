"""The manifests that the Helm chart renders. These tests need no cluster."""

import json
import re
import shutil
import tempfile
import unittest
from pathlib import Path

import yaml

from host import DEPLOY, run

CHART = DEPLOY / "helm/hydrascale"
URL = "https://hs.example.com"
# Each word that starts with `my-` must reach the manifests.
PLATFORM = yaml.safe_load("""
    existingSecret: my-bootstrap
    tlsSecret: my-certificate
    secrets: [my-oidc]
    priorityClassName: my-priority
    serviceAccount: {name: my-account, annotations: {role: my-role}}
    service: {loadBalancerClass: my-class, labels: {a: my-service}, extraPorts: [{name: my-port, port: 50443}]}
    relay: {host: "relay-{index}.example.com", loadBalancerClass: my-relay}
    funnel: {replicas: 2, authKeySecret: my-key, service: {loadBalancerClass: my-funnel}}
    recorder: {enabled: true, authKeySecret: my-recorder, args: [my-flag], storage: {className: my-spool}}
    backup: {url: "s3://my-bucket", recoverySecret: my-recovery, envSecret: my-credentials}
    extraEnv: [{name: A, value: my-variable}]
    extraEnvFrom: [{configMapRef: {name: my-environment}}]
    extraVolumes: [{name: a, configMap: {name: my-volume}}]
    extraVolumeMounts: [{name: a, mountPath: /my-mount}]
    extraContainers: [{name: my-sidecar, image: a}]
    extraInitContainers: [{name: my-init, image: a}]
    commonLabels: {a: my-team}
    podLabels: {b: my-label}
    podAnnotations: {a: my-annotation}
    annotations: {a: my-statefulset}
    topologySpreadConstraints: [{topologyKey: my-rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}]
    affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: my-region}]}}
    readinessProbe: {httpGet: {path: /my-probe}}
    networkPolicy: {extraIngress: [{ports: [{port: my-dns}]}]}
    hook: {podLabels: {a: my-hook}, podAnnotations: {a: my-mesh}}
""")


def template(values, *flags):
    return run("helm", "template", "hs", CHART, "--namespace=vpn", "--values=-", *flags, input=json.dumps({"serverUrl": URL} | values))


def render(values):
    """Returns the objects by KIND/NAME."""
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in yaml.safe_load_all(template(values)) if item}


class Templates(unittest.TestCase):
    def test_the_manifests_match_the_schemas_of_kubernetes(self):
        run("helm", "lint", "--strict", CHART, f"--set=serverUrl={URL}")
        for values in {}, PLATFORM:
            with tempfile.NamedTemporaryFile("w", suffix=".yaml", buffering=1) as file:
                file.write(template(values))
                run("kubernetes-validate", "--strict", file.name)

    def test_the_manifests_are_the_same_each_time(self):
        self.assertEqual(template({}), template({}))

    def test_no_value_is_ignored(self):
        words = lambda text: set(re.findall(r"my-\w+", text))
        self.assertEqual(words(template(PLATFORM)), words(str(PLATFORM)))

    def test_unknown_values_fail_only_an_installation(self):
        values = {"persistence": {"size": "1Gi"}, "funnel": {"service": {"tpye": "NodePort"}}, "global": {"a": 1}}
        with self.assertRaisesRegex(AssertionError, r"unknown values:\s+funnel.service.tpye\s+persistence\sCorrect"):
            template(values)
        self.assertEqual(template(values, "--is-upgrade"), template({}))

    def test_values_that_cannot_work_are_refused(self):
        for values, error in [
            ({"replicas": 4}, "replicas"),
            ({"recorder": {"enabled": True}}, "set recorder.authKeySecret"),
            ({"hook": {"enabled": False}}, "set existingSecret"),
            ({"image": {"tag": "0.1.0"}}, "0.2.0 or newer"),
            ({"tlsSecret": "a", "config": {"tls_letsencrypt_hostname": "a"}}, "not both"),
        ]:
            with self.assertRaisesRegex(AssertionError, error):
                template(values)

    def test_another_anti_affinity_does_not_let_replicas_share_a_node(self):
        required = "requiredDuringSchedulingIgnoredDuringExecution"
        objects = render({"affinity": {"podAntiAffinity": {required: [{"topologyKey": "rack"}]}}})
        terms = objects["StatefulSet/hs"]["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"][required]
        self.assertEqual([term["topologyKey"] for term in terms], ["rack", "kubernetes.io/hostname"])

    def test_the_service_has_the_port_of_the_url_once(self):
        for values, expected in [
            ({"serverUrl": f"{URL}:8443/"}, [80, 443, 8443, 3478]),
            ({"serverUrl": f"{URL}:443"}, [80, 443, 3478]),
            ({"serverUrl": "http://[fd00::1]"}, [80, 3478]),
            ({"serverUrl": f"{URL}:8443", "service": {"extraPorts": [{"name": "a", "port": 8443}]}}, [80, 443, 3478, 8443]),
        ]:
            self.assertEqual([port["port"] for port in render(values)["Service/hs"]["spec"]["ports"]], expected)

    def test_a_namespace_of_digits_is_not_a_number(self):
        self.assertEqual(set(re.findall(r"namespace: (.?1234.?)", template(PLATFORM, "--namespace=1234"))), {'"1234"'})

    def test_a_release_name_that_no_service_can_have_is_refused(self):
        with self.assertRaisesRegex(AssertionError, "has no dots"):
            run("helm", "template", "hs.prod", CHART, f"--set=serverUrl={URL}")

    def test_optional_objects_can_be_turned_off(self):
        off = {"enabled": False}
        objects = render({"existingSecret": "a", "hook": off, "networkPolicy": off, "serviceAccount": {"create": False}})
        self.assertEqual({item["kind"] for item in objects.values()}, {"ConfigMap", "PodDisruptionBudget", "Secret", "Service", "StatefulSet"})

    def test_openshift_can_choose_the_user(self):
        manifests = template(PLATFORM | {"podSecurityContext": dict.fromkeys(["runAsUser", "runAsGroup", "fsGroup"])})
        self.assertNotRegex(manifests, r"\b999\b")

    def test_a_recorder_can_drain_while_its_tailscaled_runs(self):
        sysctl = {"name": "net.ipv4.tcp_syncookies", "value": "1"}
        objects = render({"recorder": {"enabled": True, "authKeySecret": "a"}, "podSecurityContext": {"sysctls": [sysctl]}})
        recorders = objects["StatefulSet/hs-recorder"]["spec"]
        pod = recorders["template"]["spec"]
        self.assertEqual(recorders["replicas"], 2)
        self.assertIn("--drain-timeout=3600s", pod["containers"][0]["args"])
        self.assertGreater(pod["terminationGracePeriodSeconds"], 3630)
        self.assertEqual([(item["name"], item["restartPolicy"]) for item in pod["initContainers"]], [("tailscaled", "Always")])
        self.assertEqual(pod["securityContext"]["sysctls"], [sysctl, {"name": "net.ipv4.ip_unprivileged_port_start", "value": "80"}])
        self.assertEqual(objects["StatefulSet/hs"]["spec"]["template"]["spec"]["securityContext"]["sysctls"], [sysctl])

    def test_a_release_with_the_values_of_an_older_chart_can_add_recorders(self):
        values = {"recorder": {"enabled": True, "authKeySecret": "a"}}
        with tempfile.TemporaryDirectory() as directory:
            chart = shutil.copytree(CHART, Path(directory, "chart"))
            older = yaml.safe_load((CHART / "values.yaml").read_text()) | {"serverUrl": URL} | values
            (chart / "values.yaml").write_text(json.dumps(older))
            manifests = run("helm", "template", "hs", chart, "--namespace=vpn")
        self.assertIn(render(values)["StatefulSet/hs-recorder"], list(yaml.safe_load_all(manifests)))

    def test_the_alerts_select_the_job_of_the_pod_monitor(self):
        objects = render({"podMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}})
        job = objects["PodMonitor/hs"]["spec"]["podMetricsEndpoints"][0]["relabelings"][0]["replacement"]
        rules = objects["PrometheusRule/hs"]["spec"]
        run("promtool", "check", "rules", "/dev/stdin", input=yaml.dump(rules))
        self.assertIn(f'absent_over_time(hydrascale_raft_term{{job="{job}"}}', str(rules))
