package main

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"time"

	"tailscale.com/client/tailscale/v2"
)

type object = map[string]any

// federation makes the calls of Terraform's tailscale_federated_identity, and uses the identity.
func federation(admin *tailscale.Client) {
	issuer, sign := startIssuer()
	defer issuer.Close()
	api := admin.Keys()
	request := tailscale.CreateFederatedIdentityRequest{
		Scopes: []string{"dns:read"}, Issuer: issuer.URL, Subject: "job:*", Description: "jobs",
	}
	made := must(api.CreateFederatedIdentity(ctx, request))
	equal([]any{made.KeyType, made.Key, made.Issuer, made.Subject}, []any{"federated", "", issuer.URL, "job:*"})
	equal(must(api.Get(ctx, made.ID)), made)

	workload := &tailscale.Client{BaseURL: admin.BaseURL, Auth: &tailscale.IdentityFederation{
		ClientID: made.ID,
		IDTokenFunc: func() (string, error) {
			expiry := time.Now().Add(time.Hour).Unix()
			return sign(object{"iss": issuer.URL, "aud": made.Audience, "sub": "job:1", "exp": expiry}), nil
		},
	}}
	must(workload.DNS().Nameservers(ctx))
	refused(errorOf(workload.Devices().List(ctx)), 403)

	request.Audience, request.Tags = "tailnet", []string{"tag:server"}
	request.CustomClaimRules = map[string]string{"ref": "refs/heads/*"}
	changed := must(api.SetFederatedIdentity(ctx, made.ID, tailscale.SetFederatedIdentityRequest(request)))
	equal([]any{changed.Audience, changed.Tags, changed.CustomClaimRules, changed.Created},
		[]any{request.Audience, request.Tags, request.CustomClaimRules, made.Created})
	refused(errorOf(workload.DNS().Nameservers(ctx)), 401)

	check(api.Delete(ctx, made.ID))
	equal(tailscale.IsNotFound(errorOf(api.Get(ctx, made.ID))), true)
}

// startIssuer returns an issuer of ID tokens, and a function that signs claims with its key.
func startIssuer() (*httptest.Server, func(object) string) {
	public, private, err := ed25519.GenerateKey(nil)
	check(err)
	encode := base64.RawURLEncoding.EncodeToString
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		document := object{"issuer": "http://" + r.Host, "jwks_uri": "http://" + r.Host + "/keys"}
		if r.URL.Path == "/keys" {
			document = object{"keys": []object{{"kty": "OKP", "crv": "Ed25519", "x": encode(public)}}}
		}
		check(json.NewEncoder(w).Encode(document))
	}))
	return server, func(claims object) string {
		signed := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(must(json.Marshal(claims)))
		return signed + "." + encode(ed25519.Sign(private, []byte(signed)))
	}
}
