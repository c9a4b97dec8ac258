package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
)

type kind string

const (
	readValue kind = "read"
	write     kind = "write"
	swap      kind = "swap"
	// A swap that was refused because the register did not have the expected value.
	mismatch kind = "mismatch"
	// The end of the run, after which unknown operations have no effect.
	endOfRun kind = "end"
)

// An operation on one register, with its result.
type operation struct {
	kind kind
	// The value that a read returned or a swap expected, and the value that is written.
	from, to uint64
	// Unknown operations have no end.
	unknown   bool
	process   int
	call, end int64
}

// A line of the history (src/history/event.rs).
type event struct {
	Type, Outcome string
	At            int64
	ID            uint64
	Process       int
	Op, Answer    json.RawMessage
}

// An invocation of an operation on a register.
type invocation struct {
	key string
	operation
	// The operation had no effect and has no result.
	ignored bool
}

// read returns the operations of each register, in the order of their invocations.
func read(history io.Reader) (map[string][]operation, error) {
	var all []*invocation
	byID := map[uint64]*invocation{}
	lines := bufio.NewReader(history)
	for number := 1; ; number++ {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			// A last line without a line break was cut off by an interruption.
			break
		}
		var e event
		if err == nil {
			err = json.Unmarshal(line, &e)
		}
		if err == nil && e.Type == "invoke" {
			if byID[e.ID], err = invoke(e); byID[e.ID] != nil {
				all = append(all, byID[e.ID])
			}
		} else if err == nil && e.Type == "complete" && byID[e.ID] != nil {
			err = byID[e.ID].complete(e)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	registers := map[string][]operation{}
	for _, one := range all {
		if !one.ignored && !(one.unknown && one.kind == readValue) {
			registers[one.key] = append(registers[one.key], one.operation)
		}
	}
	return registers, nil
}

// invoke returns nil for an operation that is not on a register.
func invoke(e event) (*invocation, error) {
	var name struct{ Op kind }
	if err := json.Unmarshal(e.Op, &name); err != nil {
		return nil, err
	}
	if name.Op != readValue && name.Op != write && name.Op != swap {
		return nil, nil
	}
	var op struct {
		Key             string
		Value, From, To uint64
	}
	err := json.Unmarshal(e.Op, &op)
	if name.Op == write {
		op.To = op.Value
	}
	started := operation{kind: name.Op, from: op.From, to: op.To, unknown: true, process: e.Process, call: e.At}
	return &invocation{key: op.Key, operation: started}, err
}

func (one *invocation) complete(e event) error {
	var answer struct {
		Answer string
		Value  uint64
	}
	if err := json.Unmarshal(e.Answer, &answer); err != nil {
		return err
	}
	one.end, one.unknown = e.At, e.Outcome == "unknown"
	switch {
	case e.Outcome == "failed" && answer.Answer == "mismatch":
		one.kind = mismatch
	case e.Outcome == "failed":
		one.ignored = true
	case e.Outcome == "ok" && one.kind == readValue:
		one.from = answer.Value
	case e.Outcome != "ok" && !one.unknown:
		return fmt.Errorf("invalid outcome %q", e.Outcome)
	}
	return nil
}
