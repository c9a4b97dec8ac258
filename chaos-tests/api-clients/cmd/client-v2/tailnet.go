package main

import "tailscale.com/client/tailscale/v2"

const keyDays = 30

const policyText = `{
	// Comments are kept.
	"tagOwners": {"tag:server": ["alice@"]},
	"acls": [{"action": "accept", "src": ["*"], "dst": ["*:*"]},],
}`

func users(api *tailscale.UsersResource) {
	alice := must(api.Get(ctx, must(api.List(ctx, nil, nil))[0].ID))
	equal([]any{alice.LoginName, alice.DeviceCount}, []any{"alice", 2})
	equal(len(must(api.List(ctx, nil, tailscale.PointerTo(tailscale.UserRoleAdmin)))), 0)
}

func policy(api *tailscale.PolicyFileResource) {
	initial := must(api.Get(ctx))
	check(api.Validate(ctx, *initial))
	check(api.Set(ctx, policyText, "ts-default"))
	refused(api.Set(ctx, *initial, initial.ETag), 412)
	etags(api)
	check(api.Set(ctx, policyText, ""))
	raw := must(api.Raw(ctx))
	equal(raw.HuJSON, policyText)

	changed := must(api.Get(ctx))
	changed.Hosts = map[string]string{"first": "100.64.0.1"}
	stored := must(api.SetAndGet(ctx, *changed, raw.ETag))
	equal(stored.Hosts, changed.Hosts)
	equal(stored.ETag, must(api.Raw(ctx)).ETag)
	ssh := []string{"first:22"}
	check(api.Validate(ctx, []tailscale.ACLTest{{Source: "alice@", Accept: ssh}}))
	equal(api.Validate(ctx, []tailscale.ACLTest{{Source: "alice@", Deny: ssh}}) != nil, true)
}

func dns(api *tailscale.DNSResource) {
	equal(must(api.Nameservers(ctx)), []string{"127.0.0.1"})
	resolvers := []tailscale.DNSConfigurationResolver{{Address: "127.0.0.8", UseWithExitNode: true}}
	all := tailscale.DNSConfiguration{
		Nameservers: resolvers,
		SplitDNS:    map[string][]tailscale.DNSConfigurationResolver{"old.test": resolvers},
		SearchPaths: []string{"old.test"},
		Preferences: tailscale.DNSConfigurationPreferences{OverrideLocalDNS: true},
	}
	check(api.SetConfiguration(ctx, all))
	equal(*must(api.Configuration(ctx)), all)

	servers := []string{"127.0.0.9"}
	check(api.SetSplitDNS(ctx, tailscale.SplitDNSRequest{"a.test": servers, "b.test": servers}))
	split := must(api.UpdateSplitDNS(ctx, tailscale.SplitDNSRequest{"a.test": nil, "split.test": servers}))
	equal(split, tailscale.SplitDNSResponse{"b.test": servers, "split.test": servers})
	equal(must(api.SplitDNS(ctx)), split)
	check(api.SetNameservers(ctx, []string{"127.0.0.53"}))
	check(api.SetSearchPaths(ctx, []string{"search.test"}))
	equal(must(api.SearchPaths(ctx)), []string{"search.test"})
	check(api.SetPreferences(ctx, tailscale.DNSPreferences{MagicDNS: true}))
	equal(must(api.Preferences(ctx)).MagicDNS, true)
	pause("dns")
}

func settings(api *tailscale.TailnetSettingsResource) {
	on := tailscale.PointerTo(true)
	check(api.Update(ctx, tailscale.UpdateTailnetSettingsRequest{
		DevicesApprovalOn:      on,
		DevicesAutoUpdatesOn:   on,
		DevicesKeyDurationDays: tailscale.PointerTo(keyDays),
	}))
	got := must(api.Get(ctx))
	equal([]any{got.DevicesApprovalOn, got.DevicesKeyDurationDays}, []any{true, keyDays})
	refused(api.Update(ctx, tailscale.UpdateTailnetSettingsRequest{NetworkFlowLoggingOn: on}), 501)
}
