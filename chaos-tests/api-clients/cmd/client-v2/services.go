package main

import "tailscale.com/client/tailscale/v2"

// services makes the calls of the Terraform resource tailscale_service.
func services(resource *tailscale.ServicesResource) {
	want := tailscale.Service{
		Name:        "svc:web",
		DisplayName: "Web",
		Comment:     "the site",
		Annotations: map[string]string{"owner": "terraform"},
		Ports:       []string{"tcp:443"},
		Tags:        []string{},
	}
	check(resource.CreateOrUpdate(ctx, want))
	want.Addrs = must(resource.Get(ctx, want.Name)).Addrs
	equal(len(want.Addrs), 2)
	want.Ports = []string{"do-not-validate"}
	check(resource.CreateOrUpdate(ctx, want))
	equal(must(resource.List(ctx)), []tailscale.Service{want})
	refused(resource.CreateOrUpdate(ctx, tailscale.Service{Name: "svc:WEB"}), 400)
	check(resource.Delete(ctx, want.Name))
	refused(errorOf(resource.Get(ctx, want.Name)), 404)
}
