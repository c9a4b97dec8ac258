package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"

	"tailscale.com/client/tailscale/v2"
)

func webhooks(api *tailscale.WebhooksResource) {
	received := make(chan string, 100)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		var events []struct{ Type string }
		check(json.NewDecoder(request.Body).Decode(&events))
		for _, event := range events {
			received <- event.Type
		}
	}))
	defer endpoint.Close()

	created := must(api.Create(ctx, tailscale.CreateWebhookRequest{
		EndpointURL:   endpoint.URL,
		Subscriptions: []tailscale.WebhookSubscriptionType{tailscale.WebhookNodeCreated},
	}))
	id := created.EndpointID
	check(api.Test(ctx, id))
	equal(<-received, "test")
	subscriptions := []tailscale.WebhookSubscriptionType{tailscale.WebhookPolicyUpdate}
	must(api.Update(ctx, id, subscriptions))
	equal(must(api.Get(ctx, id)).Subscriptions, subscriptions)
	equal(*must(api.RotateSecret(ctx, id)).Secret != *created.Secret, true)
	equal(must(api.List(ctx))[0].Secret, nil)
	check(api.Delete(ctx, id))
	refused(errorOf(api.Get(ctx, id)), 404)
}
