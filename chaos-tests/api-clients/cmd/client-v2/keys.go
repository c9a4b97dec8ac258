package main

import (
	"slices"

	"tailscale.com/client/tailscale/v2"
)

func keys(admin *tailscale.Client) {
	tags := []string{"tag:server"}
	oauth := must(admin.Keys().CreateOAuthClient(ctx, tailscale.CreateOAuthClientRequest{Scopes: []string{"dns"}}))
	changed := tailscale.SetOAuthClientRequest{Scopes: []string{"auth_keys"}, Tags: tags}
	equal(must(admin.Keys().SetOAuthClient(ctx, oauth.ID, changed)).Scopes, changed.Scopes)
	client := &tailscale.Client{
		BaseURL: admin.BaseURL,
		Auth:    &tailscale.OAuth{ClientID: oauth.ID, ClientSecret: oauth.Key},
	}
	refused(errorOf(client.DNS().Nameservers(ctx)), 403)

	api := client.Keys()
	request := tailscale.CreateKeyRequest{ExpirySeconds: 3600, Description: "servers"}
	request.Capabilities.Devices.Create.Tags = tags
	id := must(api.CreateAuthKey(ctx, request)).ID
	key := must(api.Get(ctx, id))
	equal([]any{key.Capabilities, key.Description, key.Key}, []any{request.Capabilities, "servers", ""})
	isOurs := func(key tailscale.Key) bool { return key.ID == id }
	equal(slices.ContainsFunc(must(api.List(ctx, true)), isOurs), true)
	check(api.Delete(ctx, id))
	equal(must(api.Get(ctx, id)).Invalid, true)

	check(admin.Keys().Delete(ctx, oauth.ID))
	refused(errorOf(api.Get(ctx, id)), 401)
}
