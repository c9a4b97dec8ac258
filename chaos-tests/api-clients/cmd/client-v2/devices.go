package main

import (
	"time"

	"tailscale.com/client/tailscale/v2"
)

func devices(api *tailscale.DevicesResource) {
	found := must(api.List(ctx, tailscale.WithFilter("hostname", []string{"server"})))
	equal(len(found), 1)
	equal([]string{found[0].Name, found[0].User}, []string{"server.tail.test", "alice"})
	equal(len(must(api.ListWithAllFields(ctx))), 2)
	id := found[0].NodeID

	check(api.SetAuthorized(ctx, id, false))
	equal(must(api.Get(ctx, found[0].ID)).Authorized, false)
	pause("unauthorized")
	check(api.SetAuthorized(ctx, id, true))
	pause("authorized")

	tags, routes := []string{"tag:server"}, []string{"10.7.0.0/24"}
	check(api.SetName(ctx, id, "db.tail.test"))
	check(api.SetIPv4Address(ctx, id, "100.64.7.7"))
	refused(api.SetTags(ctx, id, []string{"tag:unknown"}), 400)
	check(api.SetTags(ctx, id, tags))
	check(api.SetSubnetRoutes(ctx, id, routes))
	equal(*must(api.SubnetRoutes(ctx, id)), tailscale.DeviceRoutes{Advertised: routes, Enabled: routes})
	device := must(api.GetWithAllFields(ctx, id))
	equal([][]string{device.Tags, device.EnabledRoutes}, [][]string{tags, routes})
	equal(device.Addresses[0], "100.64.7.7")
	keyExpiry(api, id)
	posture(api, id)
	pause("changed")

	check(api.Delete(ctx, id))
	refused(api.Delete(ctx, id), 404)
}

func keyExpiry(api *tailscale.DevicesResource, id string) {
	check(api.SetKey(ctx, id, tailscale.DeviceKey{}))
	equal(time.Until(must(api.Get(ctx, id)).Expires.Time).Round(time.Hour), keyDays*24*time.Hour)
	check(api.SetKey(ctx, id, tailscale.DeviceKey{KeyExpiryDisabled: true}))
	equal(must(api.Get(ctx, id)).KeyExpiryDisabled, true)
}

func posture(api *tailscale.DevicesResource, id string) {
	request := tailscale.DevicePostureAttributeRequest{Value: "prod"}
	check(api.SetPostureAttribute(ctx, id, "custom:tier", request))
	request.Expiry.Time = time.Now().Add(time.Hour)
	check(api.SetPostureAttribute(ctx, id, "custom:access", request))
	got := must(api.GetPostureAttributes(ctx, id))
	equal([]any{got.Attributes["node:os"], got.Attributes["custom:tier"]}, []any{"linux", "prod"})
	equal(got.Expiries["custom:access"].Unix(), request.Expiry.Unix())
	check(api.DeletePostureAttribute(ctx, id, "custom:tier"))
	equal(must(api.GetPostureAttributes(ctx, id)).Attributes["custom:tier"], nil)
}
