"""Makes every call of the package `tailscale`: python_client.py HOST:PORT

API_KEY has the credential, and OPERATOR_KEY one with the scope tailnets.
The tailnet has the node "server" of the user "alice".
"""

import asyncio
import inspect
import os
import sys
from datetime import UTC, datetime, timedelta

from aiohttp import ClientSession, web
from aiohttp.test_utils import RawTestServer
from tailscale import Tailscale, models
from tailscale.exceptions import TailscaleResponseError

POLICY = """{
    "tagOwners": {"tag:server": ["alice@"]}, // Comments are kept.
    "acls": [{"action": "accept", "src": ["*"], "dst": ["*:*"]}],
}"""

# Parts of the names of the calls that must be refused as unsupported.
UNSUPPORTED = (
    "approve_user audit_logs aws contact flow_logs invite log_stream_status oauth_app "
    "posture_integration preview"
).split()

# Arguments of those calls by their names, if a text does not serve.
NOW = datetime.now(UTC).replace(microsecond=0)
ARGUMENTS = {
    "end": NOW,
    "log_type": "configuration",
    "start": NOW,
}


class Session:
    """Sends the requests to a replica: the package has no setting for the address."""

    def __init__(self, session):
        self.session = session

    def request(self, method, url, **options):
        return self.session.request(method, f"http://{sys.argv[1]}{url.raw_path_qs}", **options)


class Recorder:
    """Client that records the names of its calls."""

    def __init__(self, client):
        self.client, self.called = client, set()

    def __getattr__(self, name):
        self.called.add(name)
        return getattr(self.client, name)


def equal(got, wanted):
    assert got == wanted, f"got {got!r}, wanted {wanted!r}"


async def policy(api):
    stored = await api.set_policy_file(POLICY, etag=(await api.policy_file()).etag)
    equal((await api.policy_file(), stored.policy), (stored, POLICY))
    assert (await api.validate_policy_file(POLICY)).valid
    assert not (await api.validate_policy_file('{"acls": 1}')).valid
    assert (await api.test_policy_file([{"src": "alice@", "accept": ["100.64.0.1:22"]}])).valid


async def dns(api):
    configuration = await api.dns_configuration()
    configuration.split_dns = {"old.test": [models.DNSResolver("127.0.0.8", True)]}
    equal(await api.set_dns_configuration(configuration), configuration)
    servers = ["127.0.0.9", "127.0.0.2"]
    await api.set_dns_nameservers(dns=servers)
    equal((await api.dns_nameservers()).dns, servers)
    await api.set_dns_search_paths(search_paths=[])
    equal((await api.dns_search_paths()).search_paths, [])
    equal(await api.set_dns_preferences(magic_dns=True), await api.dns_preferences())
    await api.set_split_dns(split_dns={"a.test": servers})
    await api.update_split_dns(split_dns={"a.test": None, "b.test": servers})
    equal(await api.split_dns(), {"b.test": servers})


async def keys(api):
    key = await api.create_key(tags=["tag:server"], description="Build")
    equal((await api.key(key.key_id)).capabilities.devices.create.tags, ["tag:server"])
    client = await api.create_key(key_type="client", scopes=["dns"])
    changed = await api.set_key(client.key_id, key_type="client", scopes=["users:read"])
    assert changed in await api.keys()
    credentials = {"oauth_client_id": client.key_id, "oauth_client_secret": client.key}
    async with Tailscale(session=api.client.session, **credentials) as other:
        equal(len(await other.users()), 1)
    await api.delete_key(client.key_id)


async def webhooks(api):
    hook = await api.create_webhook(endpoint_url="http://127.0.0.1:9/", subscriptions=["nodeCreated"])
    await api.update_webhook(hook.endpoint_id, subscriptions=["userCreated"])
    equal((await api.webhook(hook.endpoint_id)).subscriptions, ["userCreated"])
    await api.test_webhook(hook.endpoint_id)
    assert (await api.rotate_webhook_secret(hook.endpoint_id)).secret not in (None, hook.secret)
    await api.delete_webhook(hook.endpoint_id)
    equal(await api.webhooks(), [])


async def log_streams(api):
    async def accept(request):
        await request.read()
        return web.Response()

    async with RawTestServer(accept) as receiver:
        wanted = models.LogStreamConfiguration(destination_type="splunk", url=str(receiver.make_url("/")), token="token")
        await api.set_log_stream_configuration("configuration", wanted)
        stored = await api.log_stream_configuration("configuration")
        equal((stored.destination_type, stored.url, stored.token), ("splunk", wanted.url, None))
        await api.disable_log_streaming("configuration")


async def devices(api):
    [node] = await api.devices()
    await api.authorize_device(node, authorized=True)
    await api.rename_device(node, name="db")
    await api.set_device_ipv4_address(node, ipv4_address="100.64.7.7")
    await api.set_device_tags(node, tags=["tag:server"])
    await api.set_device_key_expiry(node, key_expiry_disabled=True)
    device = await api.device(node)
    equal((device.name, device.addresses[0], device.tags), ("db.tail.test", "100.64.7.7", ["tag:server"]))
    await api.set_device_routes(node, routes=["0.0.0.0/0"])
    equal(await api.device_routes(node), models.DeviceRoutes(["0.0.0.0/0", "::/0"], ["0.0.0.0/0"]))
    expiry = NOW + timedelta(hours=1)
    posture = await api.set_device_posture_attribute(node, "custom:tier", value=3, expiry=expiry)
    equal((posture.attributes["custom:tier"], posture.expiries), (3, {"custom:tier": expiry}))
    await api.delete_device_posture_attribute(node, "custom:tier")
    equal((await api.device_posture_attributes(node)).expiries, {})
    await api.update_device_posture_attributes({node: {"custom:tier": models.DevicePostureAttributeUpdate(4)}})
    equal((await api.device_posture_attributes(node)).attributes["custom:tier"], 4)
    await services(api, node)
    await api.expire_device_key(node)
    await api.delete_device(node)


async def services(api, node):
    created = await api.set_service(models.TailscaleService(name="svc:web", ports=["tcp:443"]))
    equal(await api.service("svc:web"), created)
    assert (await api.set_service_approval("svc:web", node, approved=True)).approved
    equal(await api.service_approval("svc:web", node), models.ServiceApproval(approved=True))
    equal([host.approval_level for host in await api.service_hosts("svc:web")], ["approved:manual"])
    await api.delete_service("svc:web")
    equal(await api.services(), [])


async def users(api):
    [alice] = await api.users(user_type="member")
    await api.set_user_role(alice.user_id, role="auditor")
    await api.suspend_user(alice.user_id)
    alice = await api.user(alice.user_id)
    equal((alice.role, alice.status), ("auditor", "suspended"))
    await api.restore_user(alice.user_id)
    await api.delete_user(alice.user_id)


async def settings(api):
    await api.update_tailnet_settings(devices_key_duration_days=30)
    equal((await api.tailnet_settings()).devices_key_duration_days, 30)


async def tailnets(session):
    """Returns the names of the calls that it has made."""
    operator = Recorder(Tailscale(api_key=os.environ["OPERATOR_KEY"], session=session))
    created = await operator.create_organization_tailnet("Test run")
    equal([tailnet.display_name for tailnet in (await operator.organization_tailnets()).tailnets], ["default", "Test run"])
    client = created.oauth_client
    own = Recorder(Tailscale(oauth_client_id=client.client_id, oauth_client_secret=client.secret, session=session))
    await own.delete_tailnet()
    await own.close()
    equal(len((await operator.organization_tailnets()).tailnets), 1)
    return operator.called | own.called


async def expect_unsupported(name, call):
    assert any(part in name for part in UNSUPPORTED), f"{name} has no test"
    required = [parameter.name for parameter in inspect.signature(call).parameters.values() if parameter.default is parameter.empty]
    try:
        await call(**{argument: ARGUMENTS.get(argument, "1") for argument in required})
    except TailscaleResponseError as error:
        assert "does not support" in str(error), f"{name}: {error}"
    else:
        raise AssertionError(f"{name} is not refused")


async def main():
    async with ClientSession() as session:
        api = Recorder(Tailscale(api_key=os.environ["API_KEY"], session=Session(session), request_timeout=30))
        for group in (policy, dns, settings, keys, webhooks, log_streams, devices, users):
            await group(api)
        api.called |= await tailnets(Session(session))
        calls = dict(inspect.getmembers(api.client, inspect.iscoroutinefunction))
        others = [method for method in calls if method[0] != "_" and method != "close" and method not in api.called]
        for name in others:
            await expect_unsupported(name, calls[name])
        print(f"{len(api.called)} served, {len(others)} unsupported")


asyncio.run(main())
