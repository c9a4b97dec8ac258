#!/usr/bin/env bash
# Tailscale 1.102.5: after a logout and a login in the same process, a client keeps sending to a peer's former relay.
#
# It concerns peers that it had contacted before the logout. The netmap and `tailscale status` show the new home
# relay of the peer, but packets still go to the old one. This has no effect while the old
# relay forwards them. The control server and the relays are Tailscale's own, from its integration tests.
#
# Output seen:
#   peer moves: status is current: true, peer answers: true
#   logout: status is current: true, peer answers: true
#   logout, peer moves: status is current: true, peer answers: false
#
# Needs Go, ip and unshare. The program runs in a network namespace of its own.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
export CGO_ENABLED=0

cat >main_test.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"tailscale.com/client/local"
	"tailscale.com/ipn"
	"tailscale.com/net/netns"
	"tailscale.com/tailcfg"
	"tailscale.com/tsnet"
	"tailscale.com/tstest/integration"
	"tailscale.com/tstest/integration/testcontrol"
	"tailscale.com/types/logger"
	"tailscale.com/util/must"
)

var ctx = context.Background()

func address(c *local.Client) netip.Addr {
	for {
		if s := must.Get(c.Status(ctx)); s.BackendState == "Running" && len(s.TailscaleIPs) > 0 {
			return s.TailscaleIPs[0]
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func reaches(from, to *local.Client) bool {
	for range 20 {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		result, err := from.Ping(attempt, address(to), tailcfg.PingTSMP)
		if err == nil && result.Err == "" {
			cancel()
			return true
		}
		<-attempt.Done()
		cancel()
	}
	return false
}

func setHome(c *local.Client, region int) {
	must.Do(c.DebugActionBody(ctx, "force-prefer-derp", strings.NewReader(strconv.Itoa(region))))
	must.Do(c.DebugAction(ctx, "restun"))
	time.Sleep(5 * time.Second)
}

func run(t *testing.T, name string, logout bool, home int) {
	relays := &tailcfg.DERPMap{Regions: map[int]*tailcfg.DERPRegion{}}
	for id := 1; id <= 3; id++ {
		region := integration.RunDERPAndSTUN(t, logger.Discard, "127.0.0.1").Regions[1]
		region.RegionID, region.RegionCode = id, strconv.Itoa(id)
		region.Nodes[0].RegionID, region.Nodes[0].Name = id, strconv.Itoa(id)
		relays.Regions[id] = region
	}
	control := &testcontrol.Server{DERPMap: relays, Logf: logger.Discard}
	control.HTTPTestServer = httptest.NewServer(control)
	start := func(host string, home int) *local.Client {
		node := &tsnet.Server{Dir: t.TempDir(), Hostname: host, ControlURL: control.HTTPTestServer.URL, UserLogf: logger.Discard}
		t.Cleanup(func() { node.Close() })
		client := must.Get(node.LocalClient())
		address(client)
		setHome(client, home)
		return client
	}
	server, laptop := start("server", 1), start("laptop", 3)
	if !reaches(laptop, server) {
		t.Fatal("no first contact")
	}
	if logout {
		must.Do(laptop.Logout(ctx))
		prefs := must.Get(laptop.GetPrefs(ctx))
		prefs.ControlURL, prefs.Hostname, prefs.WantRunning, prefs.LoggedOut = control.HTTPTestServer.URL, "laptop", true, false
		must.Do(laptop.Start(ctx, ipn.Options{UpdatePrefs: prefs}))
		must.Do(laptop.StartLoginInteractive(ctx))
		address(laptop)
	}
	setHome(server, home)
	// Closes the connection to the old home, as the death of that relay would.
	must.Do(server.DebugAction(ctx, "break-derp-conns"))
	time.Sleep(3 * time.Second)
	peer := must.Get(laptop.Status(ctx)).Peer[must.Get(server.Status(ctx)).Self.PublicKey]
	fmt.Printf("%s: status is current: %v, peer answers: %v\n", name, peer.Relay == strconv.Itoa(home), reaches(laptop, server))
}

func TestRelay(t *testing.T) {
	netns.SetEnabled(false)
	run(t, "peer moves", false, 2)
	run(t, "logout", true, 1)
	run(t, "logout, peer moves", true, 2)
}
GO
go mod init finding 2>/dev/null
go get tailscale.com@v1.102.5
go test -mod=mod -c -o client .

# Without an address beside loopback, the client assumes that it is offline.
TS_NO_LOGS_NO_SUPPORT=true TS_DEBUG_ALWAYS_USE_DERP=true unshare --map-root-user --net sh -ec '
  ip link add a0 type veth peer name b0
  ip addr add 192.0.2.1/24 dev a0
  for link in lo a0 b0; do ip link set $link up; done
  ./client -test.timeout 5m' | tee output
grep 'peer answers' output >seen
diff - seen <<'TEXT'
peer moves: status is current: true, peer answers: true
logout: status is current: true, peer answers: true
logout, peer moves: status is current: true, peer answers: false
TEXT
