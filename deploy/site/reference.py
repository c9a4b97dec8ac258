"""Generates the reference pages from an executable and from the example configuration."""

import json
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import defaultdict
from contextlib import ExitStack, contextmanager
from pathlib import Path

from pages import ROOT

START_LIMIT_S = 60
# A setting of the top level, active or commented out.
TOP_KEY = re.compile(r"^(?:# )?([a-z][a-z0-9_]*):(?: |$)", re.M)
# The head of a table of `metrics!`, and the row of a metric with labels.
METRIC_TABLE = re.compile(r'struct \w+(?:, prefix "(\w+)")? \{')
METRIC_ROW = re.compile(r': (?:Family|CounterBy)<(.*)> = "(\w+)",\s*"([^"]+)"')
# Sections of the page. A metric is in the one with its longest prefix.
METRIC_GROUPS = {
    "hydrascale_": "Replica",
    "hydrascale_raft_": "Raft",
    "derp_": "Relay",
    "stun_": "STUN",
    "process_": "Process",
    "": "Names from headscale",
    "hydrascale_ingress_": "Funnel ingress",
    "hydrascale_recorder_": "Recorder",
}
# Programs beside an official client, with the flags that confine them to loopback and to their directory. The agent
# is not started, because it would change the connection tracking of this host.
SIDECARS = {"ingress": ["--listen=127.0.0.1:0"], "recorder": ["--spool-dir=spool"]}
CONFIG = """\
server_url: http://127.0.0.1:{client}
listen_addr: 127.0.0.1:{client}
metrics_listen_addr: 127.0.0.1:{metrics}
unix_socket: replica.sock
prefixes: {{v4: 100.64.0.0/10}}
dns:
  base_domain: tailnet.example.com
  override_local_dns: false
  certificates: {{provider: builtin, builtin: {{listen_addr: "127.0.0.1:{dns}", nameservers: [ns.example.com]}}}}
derp: {{check_addresses: false, server: {{stun_listen_addr: "127.0.0.1:{stun}"}}}}
cluster: {{data_dir: data, peer_listen_addr: "127.0.0.1:{peer}", peer_advertise_addr: "127.0.0.1:{peer}"}}
"""


def generate(executable):
    """Returns the text of each page by its file name. Links are relative to this directory."""
    (v1, v2), metrics = observe(executable)
    return {
        "configuration.md": configuration((ROOT / "deploy/config-example.yaml").read_text()),
        "commands.md": commands(executable),
        "rest.md": routes(v1) + types(v1),
        "rest-v2.md": routes(v2) + types(v2),
        "metrics.md": metric_tables(exported_metrics(metrics)),
    }


def observe(executable):
    """Starts a replica and the sidecars on loopback. Returns the OpenAPI documents, and the metrics of all."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(6)]
        names = ("client", "metrics", "dns", "stun", "peer", "sidecar")
        ports = {name: listener.getsockname()[1] for name, listener in zip(names, listeners)}
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "config.yaml").write_text(CONFIG.format(**ports))
        replica = [executable, "--config", "config.yaml"]
        subprocess.run([*replica, "cluster", "init"], cwd=directory, env={}, check=True, stdout=subprocess.DEVNULL)
        with running([*replica, "serve"], directory) as get:
            get(ports["client"], "/health/ready")
            openapi = [json.loads(get(ports["client"], f"/api/{version}/openapi.json")) for version in ("v1", "v2")]
            metrics = get(ports["metrics"], "/metrics")
        for name, flags in SIDECARS.items():
            common = ["--tailscaled-socket=none.sock", f"--metrics-listen=127.0.0.1:{ports['sidecar']}"]
            with running([executable, name, *common, *flags], directory) as get:
                metrics += get(ports["sidecar"], "/metrics")
        return openapi, metrics


@contextmanager
def running(command, directory):
    """Runs a server, and yields a function that requests a path from it as soon as it answers."""
    log = Path(directory, "log")
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=directory, env={}, stdout=output, stderr=output)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(port, path):
        deadline = time.monotonic() + START_LIMIT_S
        while True:
            try:
                with direct.open(f"http://127.0.0.1:{port}{path}", timeout=START_LIMIT_S) as response:
                    return response.read().decode()
            except OSError as error:
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"cannot get {path}: {error}\n{log.read_text()}")
                time.sleep(0.1)

    try:
        yield get
    finally:
        process.kill()
        process.wait()


def prose(text):
    """Returns text of the code as one line of Markdown, without anything that would be read as HTML."""
    parts = " ".join(text.split()).split("`")
    parts[::2] = [re.sub(r"([<*\[])", r"\\\1", part) for part in parts[::2]]
    return "`".join(parts)


def table(header, rows):
    lines = [header, ["---"] * len(header), *rows]
    return "".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |\n" for line in lines) + "\n"


def configuration(example):
    introduction, *blocks = re.split(r"\n\n(?=\S)", example.strip())
    page = "# Configuration\n\n"
    page += "This page is generated from [config-example.yaml](../config-example.yaml), which the packages install.\n"
    page += "A setting that is commented out is optional, and its value may be an example instead of the default.\n\n"
    page += re.sub(r"^# ?", "", introduction, flags=re.M) + "\n\n"
    for block in blocks:
        # A comment such as "# true: ..." looks like a setting.
        keys = [key for key in TOP_KEY.findall(block) if key not in ("true", "false")]
        title = ", ".join(f"`{key}`" for key in keys[:3]) + (", ..." if keys[3:] else "")
        page += f"## {title}\n\n" if keys else ""
        if comment := re.match(r"(?:# (?!\w+:(?: |$)).*\n)+", block, re.M):
            text = prose(re.sub(r"^# ", "", comment[0], flags=re.M))
            page += re.sub(r"\b[a-z-]+/[a-z-]+\.md\b", r"[\g<0>](../docs/\g<0>)", text) + "\n\n"
            block = block[comment.end() :]
        page += f"```yaml\n{block}\n```\n\n"
    return page


def commands(executable):
    def run(*words):
        return subprocess.check_output(["hydrascale", *words], executable=executable, env={}, text=True)

    def describe(words):
        about, usage = run(*words, "--help").split("Usage:", 1)
        listed = "".join(re.findall(r"^Commands:\n((?:  .*\n)+)", usage, re.M)) if words else run("help", "--all")
        children = [child for child in re.findall(r"^  (\S+)", listed, re.M) if child != "help"]
        if words:
            yield f"{'#' * min(len(words) + 1, 4)} {' '.join(words)}\n\n"
            yield "".join(prose(paragraph) + "\n\n" for paragraph in about.strip().split("\n\n"))
        yield f"```text\nUsage:{usage.rstrip()}\n```\n\n"
        for child in children:
            yield from describe([*words, child])

    page = "# Command line\n\nThis page is generated from `hydrascale --help`.\n"
    page += "[The headscale reference](../docs/reference/headscale.md#command-line) lists the differences from headscale's command line.\n\n"
    return page + "".join(describe([]))


def type_name(schema):
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](#type-{name.lower()})"
    if "oneOf" in schema:
        return " or ".join(map(type_name, schema["oneOf"]))
    if "enum" in schema:
        return " or ".join(f"`{value}`" for value in schema["enum"])
    kinds = schema.get("type", "any")
    names = {}
    if "items" in schema:
        names["array"] = f"array of {type_name(schema['items'])}"
    if isinstance(schema.get("additionalProperties"), dict):
        names["object"] = f"map to {type_name(schema['additionalProperties'])}"
    return " or ".join(names.get(kind, kind) for kind in (kinds if isinstance(kinds, list) else [kinds]))


def description(item):
    return prose(" ".join(variant.get("description", "") for variant in [item, *item.get("oneOf", [])]))


def content_type(kind, schema):
    if not schema:
        return f"`{kind}`"
    return type_name(schema) + ("" if kind == "application/json" else f" as `{kind}`")


def content_types(item):
    bodies = item.get("content", {}).items()
    return ", ".join(content_type(kind, body.get("schema")) for kind, body in bodies)


def routes(openapi):
    def resolved(item):
        return openapi["components"][item["$ref"].split("/")[2]][item["$ref"].split("/")[3]] if "$ref" in item else item

    groups, errors = defaultdict(str), {}
    for path, operations in openapi["paths"].items():
        for method, operation in operations.items():
            text = f"### `{method.upper()} {path}`\n\n" + ("**Deprecated.** " if operation.get("deprecated") else "")
            text += f"{prose(operation['summary'])}. {description(operation)}\n\n"
            rows = [
                [f"`{parameter['name']}`", parameter["in"], type_name(parameter["schema"]), "yes" if parameter.get("required") else "", description(parameter)]
                for parameter in map(resolved, operation.get("parameters", []))
            ]
            text += table(["Parameter", "In", "Type", "Required", "Description"], rows) if rows else ""
            if "requestBody" in operation:
                text += f"- Request: {content_types(operation['requestBody'])}\n"
            failures = {status: response for status, response in operation["responses"].items() if "$ref" in response}
            errors.update(failures)
            for status, response in operation["responses"].items():
                if status not in failures:
                    text += f"- Response {status}: {content_types(response) or description(response)}\n"
            groups[operation["tags"][0]] += text + (f"- [Errors](#errors): {', '.join(failures)}\n\n" if failures else "\n")
    version = openapi["info"]["version"]
    page = f"# REST API {version}\n\n{description(openapi['info'])}\n\n"
    page += f"This page is generated from `/api/{version}/openapi.json`, which every replica serves. [The API guide](../docs/how-to/use-the-api.md) has\n"
    page += "examples, and describes webhooks.\n\n"
    page += "".join(f"## {tag}\n\n{text}" for tag, text in sorted(groups.items()))
    rows = [[status, description(resolved(response)), content_types(resolved(response))] for status, response in sorted(errors.items())]
    return page + "## Errors\n\n" + table(["Status", "Meaning", "Body"], rows)


def types(openapi):
    page = "## Types\n\n"
    for name, schema in openapi["components"]["schemas"].items():
        page += f"### Type {name}\n\n{description(schema)}\n\n"
        rows = [
            [f"`{field}`", type_name(definition), "yes" if field in schema.get("required", []) else "", description(definition)]
            for field, definition in schema.get("properties", {}).items()
        ]
        page += table(["Field", "Type", "Required", "Description"], rows) if rows else f"Type: {type_name(schema)}\n\n"
    return page


def exported_metrics(text):
    """Returns the type, the labels and the help of each metric in a response of /metrics, by its name."""
    metrics = {}
    for name, help_text, kind, samples in re.findall(r"^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)\n((?:[^#].*\n)*)", text, re.M):
        # OpenMetrics names a counter without the suffix of its samples.
        name = name.removesuffix("_total") + "_total" if kind == "counter" else name
        labels = sorted(set(re.findall(r'[{,](\w+)="', samples)) - {"le"})
        metrics[name] = kind, labels, help_text
    return metrics


def registered_metrics():
    """Returns the type and the help of the metrics with labels, by name. /metrics omits them while they have no series."""
    metrics = {}
    for file in sorted((ROOT / "src").rglob("*.rs")):
        # Leaves out the example in the documentation of the macro.
        code = re.sub(r"^ *//.*\n", "", file.read_text(), flags=re.M)
        for row in METRIC_ROW.finditer(code):
            kind = next((suffix for suffix in ("Gauge", "Histogram") if row[1].endswith(suffix)), "Counter").lower()
            prefix = METRIC_TABLE.findall(code, 0, row.start())[-1]
            name = "_".join(filter(None, [prefix, row[2]])) + ("_total" if kind == "counter" else "")
            metrics[name] = kind, row[3] + "."
    return metrics


def metric_tables(metrics):
    for name, (kind, help_text) in registered_metrics().items():
        name = name if name in metrics or name.startswith("hydrascale_") else f"hydrascale_{name}"
        metrics.setdefault(name, (kind, None, help_text))
    groups = {title: [] for title in METRIC_GROUPS.values()}
    for name, (kind, labels, help_text) in sorted(metrics.items()):
        title = METRIC_GROUPS[max(filter(name.startswith, METRIC_GROUPS), key=len)]
        labels = "†" if labels is None else ", ".join(f"`{label}`" for label in labels)
        groups[title].append([f"`{name}`", kind, labels, prose(help_text)])
    page = "# Metrics\n\nA replica serves `/metrics` at `metrics_listen_addr`, and an ingress or a recorder at `--metrics-listen`.\n"
    page += "[Monitoring](../monitoring/README.md) has dashboards and alert rules. This page is generated from the metrics of the\n"
    page += "running programs. A metric with † has labels, and appears only after its first event; its row\n"
    page += "comes from the source code.\n\n"
    return page + "".join(f"## {title}\n\n" + table(["Metric", "Type", "Labels", "Meaning"], rows) for title, rows in groups.items())
