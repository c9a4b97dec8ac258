#!/usr/bin/env bash
# Tailscale 1.102.5: a peer keeps a patched home relay although a later whole netmap has its earlier home.
#
# magicsock applies a patch to the peer's endpoint, but not to its copy of the peers. It skips a netmap whose peers equal
# that copy (`Conn.updateNodes`). The control server is Tailscale's own, from its integration tests.
#
# Output seen:
#   first netmap with region 1: relay r1
#   patch to region 2: relay r2
#   whole netmap with region 1: relay r2
#
# Needs Go, ip and unshare. The program runs in a network namespace of its own.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
export CGO_ENABLED=0

cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"time"

	"tailscale.com/net/netns"
	"tailscale.com/tailcfg"
	"tailscale.com/tsnet"
	"tailscale.com/tstest/integration/testcontrol"
	"tailscale.com/types/key"
	"tailscale.com/types/logger"
	"tailscale.com/util/must"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	netns.SetEnabled(false)
	control := &testcontrol.Server{Logf: logger.Discard}
	control.HTTPTestServer = httptest.NewServer(control)
	node := &tsnet.Server{Dir: "state", ControlURL: control.HTTPTestServer.URL, UserLogf: logger.Discard}
	client := must.Get(node.LocalClient())
	self := must.Get(client.Status(ctx)).Self
	for len(self.TailscaleIPs) == 0 {
		time.Sleep(3 * time.Second)
		self = must.Get(client.Status(ctx)).Self
	}

	regions := map[int]*tailcfg.DERPRegion{1: {RegionID: 1, RegionCode: "r1"}, 2: {RegionID: 2, RegionCode: "r2"}}
	addresses := []netip.Prefix{netip.MustParsePrefix("100.64.0.99/32")}
	peer := &tailcfg.Node{
		ID: 99, Name: "peer.", Key: key.NewNode().Public(), DiscoKey: key.NewDisco().Public(), HomeDERP: 1,
		Addresses: addresses, AllowedIPs: addresses, Hostinfo: (&tailcfg.Hostinfo{}).View(),
	}
	send := func(what string, message tailcfg.MapResponse) {
		control.AddRawMapResponse(self.PublicKey, &message)
		time.Sleep(3 * time.Second)
		fmt.Printf("%s: relay %s\n", what, must.Get(client.Status(ctx)).Peer[peer.Key].Relay)
	}
	whole := tailcfg.MapResponse{Peers: []*tailcfg.Node{peer}, DERPMap: &tailcfg.DERPMap{Regions: regions}}
	send("first netmap with region 1", whole)
	send("patch to region 2", tailcfg.MapResponse{PeersChangedPatch: []*tailcfg.PeerChange{{NodeID: 99, DERPRegion: 2}}})
	send("whole netmap with region 1", whole)
}
GO
go mod init finding 2>/dev/null
go get tailscale.com@v1.102.5
go build -mod=mod -o client .

# Without an address beside loopback, the client assumes that it is offline.
TS_NO_LOGS_NO_SUPPORT=true unshare --map-root-user --net sh -ec '
  ip link add a0 type veth peer name b0
  ip addr add 192.0.2.1/24 dev a0
  for link in lo a0 b0; do ip link set $link up; done
  ./client' | tee output
diff - output <<'TEXT'
first netmap with region 1: relay r1
patch to region 2: relay r2
whole netmap with region 1: relay r2
TEXT
