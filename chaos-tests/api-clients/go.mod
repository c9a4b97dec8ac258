module hydrascale/api-clients

go 1.24.0

require (
	github.com/tailscale/hujson v0.0.0-20260302212456-ecc657c15afd
	tailscale.com/client/tailscale/v2 v2.12.0
)

require golang.org/x/oauth2 v0.34.0 // indirect
