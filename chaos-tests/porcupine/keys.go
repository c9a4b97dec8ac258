package main

import (
	"encoding/json"
	"slices"
)

// A key is a register that its revocation sets to this value. A successful use reads 0, and a refusal
// reads this value.
const revoked = 1

// The kinds of credentials that are never restored or consumed.
var keyKinds = []string{"api-key", "oauth-client", "oauth-token", "pre-auth-key"}

// invokeOnKey returns nil for an operation on a credential that is not part of the model.
func invokeOnKey(e event) (*invocation, error) {
	var op struct{ Kind, Credential, Effect, Action string }
	if err := json.Unmarshal(e.Op, &op); err != nil || !slices.Contains(keyKinds, op.Kind) {
		return nil, err
	}
	started := operation{unknown: true, process: e.Process, call: e.At}
	switch {
	case op.Effect == "revoke" || op.Action == "user.delete":
		started.kind, started.to = write, revoked
	case op.Effect == "use" && op.Action != "stale-read":
		started.kind = readValue
	default:
		return nil, nil
	}
	return &invocation{key: op.Kind + " " + op.Credential, operation: started, isRevocation: started.kind == write}, nil
}
