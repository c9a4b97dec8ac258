package main

import (
	"math"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// withoutRules checks operations against a plain register.
func withoutRules(operations []operation) bool {
	plain := porcupine.Model{
		Init: func() any { return uint64(0) },
		Step: func(value, input, _ any) (bool, any) {
			op := input.(operation)
			if possible, next := op.apply(value.(uint64)); possible {
				return true, next
			}
			return op.unknown, value
		},
	}
	var history []porcupine.Operation
	for _, op := range operations {
		if op.unknown {
			op.end = math.MaxInt64
		}
		history = append(history, porcupine.Operation{Input: op, Call: op.call, Return: op.end})
	}
	return porcupine.CheckOperations(plain, history)
}

func TestTheRulesChangeNoResult(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	results := map[bool]int{}
	for range 20_000 {
		var operations []operation
		for index := range int64(8) {
			op := operation{from: uint64(random.Int63n(index + 1)), to: uint64(index + 1), call: 2 * index}
			op.kind = []kind{readValue, write, write, swap, mismatch, mismatch}[random.Intn(6)]
			op.unknown = (op.kind == write || op.kind == swap) && random.Intn(3) > 0
			op.end = op.call + random.Int63n(6)
			operations = append(operations, op)
		}
		expected := withoutRules(operations)
		if porcupine.CheckOperations(model, prepare(operations)) != expected {
			t.Fatalf("expected %v for %v", expected, operations)
		}
		results[expected]++
	}
	if min(results[true], results[false]) < 2000 {
		t.Fatalf("the histories are one-sided: %v", results)
	}
}

func TestOnlyOperationsWithoutEffectAndResultAreLeftOut(t *testing.T) {
	registers, err := read(strings.NewReader(`{"type":"invoke","at":1,"id":1,"op":{"op":"write","key":"k","value":5}}
{"type":"invoke","at":2,"id":2,"op":{"op":"write","key":"k","value":6}}
{"type":"complete","at":3,"id":2,"outcome":"failed","answer":{"answer":"nothing"}}
{"type":"invoke","at":4,"id":3,"op":{"op":"swap","key":"k","from":5,"to":7}}
{"type":"complete","at":5,"id":3,"outcome":"failed","answer":{"answer":"mismatch"}}
{"type":"invoke","at":6,"id":4,"op":{"op":"read","key":"k"}}
{"type":"complete","at":7,"id":4,"outcome":"ok","answer":{"answer":"value","value":5}}
{"type":"invoke","at":8,"id":5,"op":{"op":"list"}}
{"type":"invoke","at":9,"id":6,"op":{"op":"read","key":"k"}}
{"type":"compl`))
	expected := []operation{
		{kind: write, to: 5, unknown: true, call: 1},
		{kind: mismatch, from: 5, to: 7, call: 4, end: 5},
		{kind: readValue, from: 5, call: 6, end: 7},
	}
	if err != nil || len(registers) != 1 || !slices.Equal(registers["k"], expected) {
		t.Fatalf("read %v, error %v", registers, err)
	}
}
