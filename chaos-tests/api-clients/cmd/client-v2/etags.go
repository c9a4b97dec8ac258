package main

import (
	"crypto/sha256"
	"fmt"
	"math/rand"
	"strings"

	"github.com/tailscale/hujson"
	"tailscale.com/client/tailscale/v2"
)

// Tokens of a policy, separated by spaces. A tilde is an optional trailing comma.
const policyTokens = `{ "groups" : { "group:a" : [ ] , "group:long\u0065r" : [ "alice@" ~ ] ~ } , "acls" : [
	{ "action" : "accept" , "src" : [ "*" ] , "dst" : [ "*:*" , "*:1-65535" ~ ] ~ } ~ ] ~ }`

var gaps = []string{
	" ", "\n    ", "\r\n\t", "\n\n\n", // The first four leave plain JSON.
	" // line \n", "/* block */", "/*\n   * stars\n   */", "/* a\n\t  b\n\n\t c */",
}

// etags sets one policy in many layouts, and expects the ETag that gitops-pusher computes for each.
func etags(api *tailscale.PolicyFileResource) {
	random := rand.New(rand.NewSource(1))
	for round := range 60 {
		text := layout(random, round%3 == 0, round%5)
		check(api.Set(ctx, text, ""))
		raw := must(api.Raw(ctx))
		hash := fmt.Sprintf(`"%x"`, sha256.Sum256(must(hujson.Format([]byte(text)))))
		equal([]string{raw.HuJSON, raw.ETag}, []string{text, hash})
	}
}

// layout joins the tokens, with a gap after about `density` of ten.
func layout(random *rand.Rand, plain bool, density int) string {
	var text strings.Builder
	allowed := gaps
	if plain {
		allowed = gaps[:4]
	}
	for _, token := range strings.Fields(policyTokens) {
		if token != "~" {
			text.WriteString(token)
		} else if !plain && random.Intn(2) == 0 {
			text.WriteString(",")
		}
		for random.Intn(10) < density {
			text.WriteString(allowed[random.Intn(len(allowed))])
		}
	}
	return text.String()
}
