#!/usr/bin/env bash
# Pebble 2.10.3 and golang.org/x/crypto/acme 0.54.0: a valid order ends without a certificate.
#
# Pebble answers the finalize request with the status "processing" and no Location header, which RFC 8555 section 7.4
# does not require there. CreateOrderCert takes the URL to poll from that header, and so posts to an empty URL.
# The certificate is issued all the same: polling the URL of the original order finds it.
#
# Output seen:
#   CreateOrderCert: Post "": unsupported protocol scheme ""
#   order at its original URL: valid
#
# Needs Go, openssl, ip and unshare. The servers run in a network namespace of their own.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
export CGO_ENABLED=0

cat >main.go <<'GO'
package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"time"

	"golang.org/x/crypto/acme"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	newKey := func() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }
	client := acme.Client{Key: newKey(), DirectoryURL: "https://127.0.0.1:14000/dir"}
	for _, err := client.Discover(ctx); err != nil && ctx.Err() == nil; _, err = client.Discover(ctx) {
		time.Sleep(100 * time.Millisecond)
	}
	must(client.Register(ctx, &acme.Account{}, acme.AcceptTOS))
	names := []string{"web.example.com"}
	order := must(client.AuthorizeOrder(ctx, acme.DomainIDs(names...)))
	must(client.Accept(ctx, must(client.GetAuthorization(ctx, order.AuthzURLs[0])).Challenges[0]))
	must(client.WaitOrder(ctx, order.URI))
	request := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, newKey()))
	_, _, err := client.CreateOrderCert(ctx, order.FinalizeURL, request, true)
	fmt.Println("CreateOrderCert:", err)
	fmt.Println("order at its original URL:", must(client.WaitOrder(ctx, order.URI)).Status)
}
GO
go mod init finding 2>/dev/null
go get golang.org/x/crypto@v0.54.0
go build -o client .
GOBIN=$work go install github.com/letsencrypt/pebble/v2/cmd/pebble@v2.10.3

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1 \
  -keyout tls.key -out tls.crt 2>/dev/null
echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "certificate": "tls.crt", "privateKey": "tls.key"}}' >pebble.json
export PEBBLE_VA_ALWAYS_VALID=1 PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0
SSL_CERT_FILE=tls.crt unshare --map-root-user --net --pid --fork sh -c \
  'ip link set lo up; ./pebble -config pebble.json >pebble.log 2>&1 & ./client' | tee output
diff - output <<'TEXT'
CreateOrderCert: Post "": unsupported protocol scheme ""
order at its original URL: valid
TEXT
