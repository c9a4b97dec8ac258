package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// The model is a register with the initial value 0. Every operation keeps its recorded times. An
// unknown operation stays open beyond the end of the run; ordered after the end, it never happened.
//
// Porcupine would try every subset of the open operations. Two rules prevent that. They concern only
// "unseen" operations: unknown ones whose value no read returned and no swap expected.
//
//  1. An unseen operation is directly followed by a mismatch of the value that it replaced. Only
//     mismatches can follow it until the next write. If none of them names the replaced value, the
//     order is also valid without the operation. Otherwise the operation, which has no end, can be
//     delayed until the first such mismatch.
//  2. Unseen writes take effect in the order of their invocations. They differ only in their
//     invocation time, so the n-th one that takes effect can be replaced by the n-th one invoked.
//
// Both rules only forbid orders, so a mistake in them cannot hide a violation.
var model = porcupine.Model{
	Init:              func() any { return state{} },
	Step:              func(before, input, _ any) (bool, any) { return before.(state).step(input.(step)) },
	DescribeOperation: func(input, _ any) string { return input.(step).String() },
	DescribeState:     func(now any) string { return fmt.Sprint(now.(state).value) },
}

type state struct {
	value uint64
	ended bool
	// For rule 1: the last operation was unseen, and replaced this value.
	afterUnseen bool
	replaced    uint64
	// For rule 2: the number of unseen writes that have taken effect.
	unseenWrites int
}

type step struct {
	operation
	unseen bool
	// For an unseen write, the number of those that were invoked before it.
	rank int
}

// apply returns whether the operation is possible on a register with this value, and the next value.
func (op operation) apply(value uint64) (bool, uint64) {
	switch op.kind {
	case readValue:
		return value == op.from, value
	case write:
		return true, op.to
	case swap:
		return value == op.from, op.to
	case mismatch:
		return value != op.from, value
	}
	return true, value
}

func (s state) step(op step) (bool, state) {
	if s.ended {
		return op.unknown, s
	}
	if s.afterUnseen && (op.kind != mismatch || op.from != s.replaced) {
		return false, s
	}
	possible, value := op.apply(s.value)
	next := state{value: value, ended: op.kind == endOfRun, unseenWrites: s.unseenWrites}
	if op.unseen {
		next.afterUnseen, next.replaced = true, s.value
	}
	if op.unseen && op.kind == write {
		possible = op.rank == s.unseenWrites
		next.unseenWrites++
	}
	return possible, next
}

// prepare converts the operations of a register, which are in the order of their invocations.
func prepare(operations []operation) []porcupine.Operation {
	seen := map[uint64]bool{}
	var last int64
	for _, op := range operations {
		seen[op.from] = seen[op.from] || op.kind != write
		last = max(last, op.call, op.end)
	}
	end := step{operation: operation{kind: endOfRun}}
	history := []porcupine.Operation{{Input: end, Call: last + 1, Return: last + 1}}
	// The picture has a row for each client, and one for each open operation.
	rows := map[int]int{}
	rank := 0
	for index, op := range operations {
		one := step{operation: op, unseen: op.unknown && !seen[op.to], rank: rank}
		if one.unseen && op.kind == write {
			rank++
		}
		row := op.process
		if op.unknown {
			row, op.end = -1-index, last+2
		}
		if _, known := rows[row]; !known {
			rows[row] = len(rows)
		}
		history = append(history, porcupine.Operation{ClientId: rows[row], Input: one, Call: op.call, Return: op.end})
	}
	return history
}

func (op operation) String() string {
	text := map[kind]string{
		readValue: fmt.Sprintf("read %d", op.from),
		write:     fmt.Sprintf("write %d", op.to),
		swap:      fmt.Sprintf("swap %d to %d", op.from, op.to),
		mismatch:  fmt.Sprintf("not %d", op.from),
		endOfRun:  "end",
	}[op.kind]
	if op.unknown {
		return text + " (unknown)"
	}
	return text
}
