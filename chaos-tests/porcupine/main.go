// Command porcupine checks with Porcupine that the registers of a fault run are linearizable.
// `chaos run` and `chaos check` call it (src/checker/porcupine.rs).
//
//	porcupine HISTORY
//
// It draws a violation in HISTORY.html. The exit codes are those of `chaos check`.
package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Time limit of the search per register. It also limits the memory.
const timeLimit = 30 * time.Second

// Exit codes.
const (
	green = iota
	red
	void
	unclear
	failed
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: porcupine HISTORY")
		os.Exit(failed)
	}
	code, verdict := check(os.Args[1])
	fmt.Println("porcupine:", verdict)
	os.Exit(code)
}

// check returns the exit code for a history file, and its explanation.
func check(history string) (int, string) {
	file, err := os.Open(history)
	if err != nil {
		return failed, err.Error()
	}
	defer file.Close()
	registers, err := read(file)
	if err != nil {
		return failed, fmt.Sprintf("read %s: %v", history, err)
	}
	var undecided []string
	count := 0
	for _, name := range slices.Sorted(maps.Keys(registers)) {
		count += len(registers[name])
		switch found, info := porcupine.CheckOperationsVerbose(model, prepare(registers[name]), timeLimit); found {
		case porcupine.Illegal:
			if err := porcupine.VisualizePath(model, info, history+".html"); err != nil {
				return red, fmt.Sprintf("%s is not linearizable; cannot draw it: %v", name, err)
			}
			return red, fmt.Sprintf("%s is not linearizable: see %s.html", name, history)
		case porcupine.Unknown:
			undecided = append(undecided, name)
		}
	}
	if len(undecided) > 0 {
		return unclear, fmt.Sprintf("no result for %v within %v", undecided, timeLimit)
	}
	if count == 0 {
		return void, "the history has nothing to check"
	}
	return green, fmt.Sprintf("%d operations on %d registers are linearizable", count, len(registers))
}
