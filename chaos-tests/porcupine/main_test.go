package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestStaleAnswersAreRejected(t *testing.T) {
	type call struct{ op, outcome, answer string }
	const nothing = `"nothing"`
	set := func(value int) call {
		return call{fmt.Sprintf(`"write","key":"k","value":%d`, value), "ok", nothing}
	}
	get := func(value int) call {
		return call{`"read","key":"k"`, "ok", fmt.Sprintf(`"value","value":%d`, value)}
	}
	notOne := call{`"swap","key":"k","from":1,"to":2`, "failed", `"mismatch"`}

	for name, test := range map[string]struct {
		calls []call
		code  int
	}{
		"current answers":          {[]call{notOne, set(1), set(1), get(1)}, green},
		"stale read":               {[]call{set(1), get(0)}, red},
		"stale refusal of a swap":  {[]call{set(1), notOne}, red},
		"write skipped as a no-op": {[]call{set(1), set(0), get(1)}, red},
		"no operations":            {nil, void},
	} {
		var lines []byte
		for id, one := range test.calls {
			lines = fmt.Appendf(lines, `{"type":"invoke","at":%d,"id":%d,"op":{"op":%s}}`+"\n", 2*id, id, one.op)
			lines = fmt.Appendf(lines, `{"type":"complete","at":%d,"id":%d,"outcome":%q,"answer":{"answer":%s}}`+"\n",
				2*id+1, id, one.outcome, one.answer)
		}
		history := filepath.Join(t.TempDir(), "history.jsonl")
		if err := os.WriteFile(history, lines, 0o600); err != nil {
			t.Fatal(err)
		}
		if code, verdict := check(history); code != test.code {
			t.Errorf("%s: exit code %d, expected %d: %s", name, code, test.code, verdict)
		}
	}
}
