"""Calls every method of headscale.v1 with a generated client, each call at the next target.

Arguments: API key, certificate file ("" without TLS), name in the certificate, targets.
"""

import itertools
import secrets
import sys

import grpc
from grpc import StatusCode as Code
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from headscale.v1 import headscale_pb2 as pb
from headscale.v1.headscale_pb2_grpc import HeadscaleServiceStub

KEY, CERTIFICATE, SERVER_NAME, *TARGETS = sys.argv[1:]
SERVICE = pb.DESCRIPTOR.services_by_name["HeadscaleService"]
LATER = {"seconds": 4_000_000_000}
POLICY = '{"tagOwners": {"tag:web": []}} // ' + "long " * 420_000 + "\n"


def connect(target):
    if target.startswith("unix:") or not CERTIFICATE:
        return grpc.insecure_channel(target)
    with open(CERTIFICATE, "rb") as file:
        trust = grpc.ssl_channel_credentials(file.read())
    return grpc.secure_channel(target, trust, [("grpc.ssl_target_name_override", SERVER_NAME)])


channels = {target: connect(target) for target in TARGETS}
turns = itertools.cycle(TARGETS)
succeeded = set()


def call(method, at=None, bearer=KEY, **fields):
    at = at or next(turns)
    metadata = [("authorization", f"Bearer {bearer}")] if bearer and not at.startswith("unix:") else []
    send = getattr(HeadscaleServiceStub(channels[at]), method)
    response = send(getattr(pb, method + "Request")(**fields), metadata=metadata, timeout=30, wait_for_ready=True)
    succeeded.add(method)
    return response


def refused(code, method, **fields):
    try:
        call(method, **fields)
    except grpc.RpcError as error:
        assert error.code() == code and error.details(), f"{method}: {error}"
    else:
        raise AssertionError(f"{method} succeeded with {fields}")


def listeners():
    for target, channel in channels.items():
        assert call("Health", at=target).database_connectivity
        try:
            services = ProtoReflectionDescriptorDatabase(channel).get_services()
        except grpc.RpcError:
            services = []
        assert (SERVICE.full_name in services) == target.startswith("unix:"), target
        if not services:
            refused(Code.UNAUTHENTICATED, "ListUsers", at=target, bearer=None)
            refused(Code.UNAUTHENTICATED, "ListUsers", at=target, bearer="wrong")


def create_user():
    user = call("CreateUser", name="ann", display_name="Änn", email="a+b@example.com", picture_url="http://p/").user
    assert (user.display_name, user.profile_pic_url) == ("Änn", "http://p/") and user.created_at.seconds
    refused(Code.ALREADY_EXISTS, "CreateUser", name="ann")
    user = call("RenameUser", old_id=user.id, new_name="anna").user
    for selection in ({"id": user.id}, {"name": "anna"}, {"email": "a+b@example.com"}):
        assert list(call("ListUsers", **selection).users) == [user]
    assert not call("ListUsers", name="ann").users
    return user


def policy():
    call("CheckPolicy", policy=POLICY)
    refused(Code.INVALID_ARGUMENT, "CheckPolicy", policy="{")
    refused(Code.RESOURCE_EXHAUSTED, "SetPolicy", policy=POLICY * 2)
    assert call("SetPolicy", policy=POLICY).updated_at.seconds
    assert call("GetPolicy").policy == POLICY


def pre_auth_keys(user):
    key = call("CreatePreAuthKey", user=user.id, reusable=True, expiration=LATER, acl_tags=["tag:web"]).pre_auth_key
    assert key.reusable and key.acl_tags == ["tag:web"] and key.expiration.seconds == LATER["seconds"]
    call("ExpirePreAuthKey", id=key.id)
    [listed] = call("ListPreAuthKeys").pre_auth_keys
    assert listed.key != key.key and listed.expiration.seconds < LATER["seconds"]
    call("DeletePreAuthKey", id=key.id)
    assert not call("ListPreAuthKeys").pre_auth_keys


def api_keys():
    for method, field in itertools.product(("ExpireApiKey", "DeleteApiKey"), ("id", "prefix")):
        secret = call("CreateApiKey", expiration=LATER).api_key
        call("Health", at=TARGETS[0], bearer=secret)
        call(method, **{field: getattr(call("ListApiKeys").api_keys[-1], field)})
        refused(Code.UNAUTHENTICATED, "Health", at=TARGETS[0], bearer=secret)


def start_login():
    auth_id = "hskey-authreq-" + secrets.token_hex(12)
    call("DebugCreateNode", user="anna", key=auth_id, name="laptop", routes=["10.1.0.0/24"])
    return auth_id


def nodes(user):
    node = call("RegisterNode", user="anna", key=start_login()).node
    assert node.user == user and node.register_method == pb.REGISTER_METHOD_CLI and len(node.ip_addresses) == 2
    assert call("GetNode", node_id=node.id).node == node
    other = call("AuthRegister", user="anna", auth_id=start_login()).node
    assert [listed.id for listed in call("ListNodes", user="anna").nodes] == [node.id, other.id]
    call("AuthReject", auth_id=start_login())
    # Only an SSH login can be approved; a registration is found, but needs an owner.
    refused(Code.INVALID_ARGUMENT, "AuthApprove", auth_id=start_login())
    refused(Code.NOT_FOUND, "AuthApprove", auth_id="hskey-authreq-" + "0" * 24)
    assert call("RenameNode", node_id=node.id, new_name="desk").node.given_name == "desk"
    for routes in (["10.1.0.0/24"], []):
        assert call("SetApprovedRoutes", node_id=node.id, routes=routes).node.approved_routes == routes
    assert call("ExpireNode", node_id=node.id, expiry=LATER).node.expiry.seconds == LATER["seconds"]
    assert not call("ExpireNode", node_id=node.id, disable_expiry=True).node.HasField("expiry")
    assert call("SetTags", node_id=node.id, tags=["tag:web"]).node.tags == ["tag:web"]
    refused(Code.INVALID_ARGUMENT, "BackfillNodeIPs")
    assert not call("BackfillNodeIPs", confirmed=True).changes
    for listed in call("ListNodes").nodes:
        call("DeleteNode", node_id=listed.id)
    refused(Code.NOT_FOUND, "GetNode", node_id=node.id)


listeners()
anna = create_user()
policy()
pre_auth_keys(anna)
api_keys()
nodes(anna)
call("DeleteUser", id=anna.id)
assert set(SERVICE.methods_by_name) - succeeded == {"AuthApprove"}, succeeded
