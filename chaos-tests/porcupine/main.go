// Command porcupine checks with Porcupine that the registers of a fault run are linearizable. It
// reads the history file itself and shares no code with the checkers in Rust.
//
//	porcupine HISTORY PICTURE
//
// It prints one JSON object per register. PICTURE is written if a register is not linearizable.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Time limit of the search per register. It also limits the memory.
const timeLimit = 10 * time.Second

type result struct {
	Register   string                `json:"register"`
	Operations int                   `json:"operations"`
	Result     porcupine.CheckResult `json:"result"`
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: porcupine HISTORY PICTURE")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(history, picture string) error {
	file, err := os.Open(history)
	if err != nil {
		return err
	}
	defer file.Close()
	registers, err := read(file)
	if err != nil {
		return fmt.Errorf("read %s: %w", history, err)
	}
	drawn := false
	for _, name := range slices.Sorted(maps.Keys(registers)) {
		found, info := porcupine.CheckOperationsVerbose(model, prepare(registers[name]), timeLimit)
		if found == porcupine.Illegal && !drawn {
			if err := porcupine.VisualizePath(model, info, picture); err != nil {
				return err
			}
			drawn = true
		}
		if err := json.NewEncoder(os.Stdout).Encode(result{name, len(registers[name]), found}); err != nil {
			return err
		}
	}
	return nil
}
