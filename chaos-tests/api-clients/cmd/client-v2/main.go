// Command client-v2 calls every method of Tailscale's Go client: client-v2 [-tailnets] REPLICA...
//
// API_KEY has the credential. The tailnet has the nodes "laptop" and "server" of the user "alice".
// After a change that nodes must see, the command prints a line and waits for a line of input.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"reflect"

	"tailscale.com/client/tailscale/v2"
)

var ctx = context.Background()

func main() {
	onlyTailnets := flag.Bool("tailnets", false, "work only in a new tailnet, and need no nodes in the first one")
	flag.Parse()
	transport := &recorder{replicas: flag.Args(), called: map[string]bool{}}
	// The client fetches OAuth tokens through the default transport.
	http.DefaultTransport = transport
	client := &tailscale.Client{
		BaseURL: &url.URL{Scheme: "http", Host: flag.Arg(0)},
		APIKey:  os.Getenv("API_KEY"),
	}
	if *onlyTailnets {
		tailnets(client, provision)
		return
	}
	users(client.Users())
	policy(client.PolicyFile())
	dns(client.DNS())
	settings(client.TailnetSettings())
	pause("settings")
	keys(client)
	federation(client)
	webhooks(client.Webhooks())
	logging(client.Logging())
	devices(client.Devices())
	services(client.Services())
	tailnets(client, func(*tailscale.Client) {})
	fmt.Println(checkMethods(client, transport.called))
}

func pause(step string) {
	fmt.Println(step)
	must(fmt.Scanln())
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %#v, want %#v", got, want))
	}
}

func errorOf[T any](_ T, err error) error {
	return err
}

func refused(err error, status int) {
	var answer tailscale.APIError
	if !errors.As(err, &answer) || answer.Status != status || answer.Message == "" {
		panic(fmt.Sprintf("got %v, want status %d with a message", err, status))
	}
}
