// Command tsnet is a node that is embedded in a program. It logs in by itself, answers HTTP requests at port 80, and
// offers its LocalAPI at the socket tailscaled.sock, so that the tests observe it as they observe tailscaled.
// It reads TS_CONTROL_URL, TS_HOSTNAME and TS_AUTH_KEY.
package main

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"os"

	"tailscale.com/client/local"
	"tailscale.com/tsnet"
)

func main() {
	node := &tsnet.Server{
		Dir:        "state",
		ControlURL: os.Getenv("TS_CONTROL_URL"),
		Hostname:   os.Getenv("TS_HOSTNAME"),
		AuthKey:    os.Getenv("TS_AUTH_KEY"),
		Logf:       log.Printf,
	}
	web := must(node.Listen("tcp", ":80"))
	go http.Serve(web, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "ok")
	}))
	api := must(node.LocalClient())
	socket := must(net.Listen("unix", "tailscaled.sock"))
	for {
		go forward(must(socket.Accept()), api)
	}
}

// forward connects a caller to the LocalAPI until one of them closes the connection.
func forward(caller net.Conn, api *local.Client) {
	defer caller.Close()
	inner := must(api.Dial(context.Background(), "tcp", "local-tailscaled.sock:80"))
	go func() {
		defer inner.Close()
		io.Copy(inner, caller)
	}()
	io.Copy(caller, inner)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
