"""Adds valid examples, and keeps the cluster and the API key usable."""

import atexit
import collections
import http.client
import json
import os
import socket

import schemathesis

# These get the id of no replica.
DISRUPTIVE = {"demoteReplica", "drainReplica", "removeReplica", "replaceReplica"}
REVOKING = {"deleteApiKey", "deleteSession", "expireApiKey", "revokeStolenCredential"}
LOGINS = [f"hskey-authreq-{number:024}" for number in range(3)]
POLICY = {"policy": '{"tagOwners": {"tag:server": []}}'}
# Valid values that random generation does not find.
EXAMPLES = {
    "authRegister": {"user": "bob", "authId": LOGINS[0]},
    "authReject": {"authId": LOGINS[1]},
    "checkPolicy": POLICY,
    "createDnsRecord": {"name": "db.example", "value": "10.1.0.2"},
    "createPreAuthKey": {"user": "1", "aclTags": ["tag:server"]},
    "createScopedApiKey": {"scopes": ["all:read"]},
    "createUser": {"name": "carol"},
    "debugCreateNode": {"user": "bob", "key": "hskey-authreq-" + "a" * 24, "name": "new"},
    "expirePreAuthKey": {"id": "2"},
    "explainPolicy": {"src": "alice-3", "dst": "bob-3:22"},
    "moveNode": {"nodeId": "5", "user": "2"},
    "registerNode": {"user": "bob", "key": LOGINS[2]},
    "renameNode": {"newName": "renamed"},
    "renameUser": {"newName": "alice"},
    "setPolicy": POLICY,
    "setTags": {"tags": ["tag:server"]},
}


def post_locally(path, body):
    connection = http.client.HTTPConnection("local")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect(os.environ["LOCAL_SOCKET"])
        connection.request("POST", f"/api/v1{path}", json.dumps(body))
        return json.load(connection.getresponse())


def new_key():
    body = {"expiration": "2999-01-01T00:00:00Z", "scopes": ["all", "cluster:secrets"]}
    return post_locally("/apikey/scoped", body)["apiKey"]


def name_of(case):
    return case.operation.definition.raw["operationId"]


key = new_key()
statuses = collections.defaultdict(collections.Counter)
for login in LOGINS:
    post_locally("/debug/node", {"user": "bob", "key": login, "name": "pending"})


@schemathesis.hook
def before_load_schema(context, document):
    # The correct answer to an index that the log has not reached is 503, after five seconds.
    reference = {"$ref": "#/components/parameters/MinIndex"}
    # The key is not generated, so that no request ends at the authentication.
    del document["security"]
    for methods in document["paths"].values():
        for operation in methods.values():
            operation["parameters"] = [parameter for parameter in operation["parameters"] if parameter != reference]
            example = EXAMPLES.get(operation["operationId"], {})
            if example and "requestBody" in operation:
                operation["requestBody"]["content"]["application/json"]["example"] = example
            for parameter in operation["parameters"]:
                if parameter.get("name") in example:
                    parameter["example"] = example[parameter["name"]]


@schemathesis.hook
def before_call(context, case, kwargs):
    # The balancer chooses a replica for each connection.
    case.headers["Connection"] = "close"
    case.headers["Authorization"] = f"Bearer {key}"
    if name_of(case) in DISRUPTIVE:
        case.path_parameters["id"] = "999"
    # Node 1 is the node of the examples.
    if case.method == "DELETE" and case.path_parameters.get("nodeId") == "1":
        case.path_parameters["nodeId"] = "20"


@schemathesis.hook
def after_call(context, case, response):
    global key
    assert response.status_code != 401, "the test has lost its key"
    statuses[name_of(case)][response.status_code] += 1
    if name_of(case) in REVOKING and response.status_code == 200:
        key = new_key()


@atexit.register
def report():
    print("statuses:", dict(sum(statuses.values(), collections.Counter())))
    print("never succeeded:", *sorted(name for name, seen in statuses.items() if not seen[200]))
