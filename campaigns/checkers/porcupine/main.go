// Checks histories of register operations for linearizability, using Porcupine.
//
// The input is one JSON operation per line on standard input. The output is one JSON line for each key whose
// history is not linearizable or whose check timed out, with the operations at which the search ended. If the
// first argument names a directory, the program writes an HTML view of each such history there.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	perKey = 30 * time.Second // how long the search may take for one key
	shown  = 4                // operations on each side of where it ended
)

// operation is one read or write. Value is nil for a read of a missing key.
//
// A write with Appends adds to the value. Length is then its reply, or 0 if the reply was lost. A Volatile key
// can expire or be evicted at any time, and must then stay missing until the next write.
type operation struct {
	Client   int     `json:"client"`
	Key      string  `json:"key"`
	Writes   bool    `json:"writes"`
	Appends  bool    `json:"appends"`
	Length   int     `json:"length"`
	Volatile bool    `json:"volatile"`
	Value    *string `json:"value"`
	Call     int64   `json:"call"`
	Return   int64   `json:"return"`
}

func (one operation) String() string {
	value := "nothing"
	if one.Value != nil {
		value = *one.Value
	}
	verb := "read"
	if one.Writes {
		verb = "wrote"
	}
	return fmt.Sprintf("client %d %s %s from %.6f to %.6f s", one.Client, verb, value, seconds(one.Call), seconds(one.Return))
}

func seconds(nanoseconds int64) float64 { return float64(nanoseconds) / 1e9 }

type finding struct {
	Key     string   `json:"key"`
	Verdict string   `json:"verdict"`
	Placed  []string `json:"placed"` // the last ones that fit
	Left    []string `json:"left"`   // the first ones that do not
}

// The state of a register is its last written value, or an empty string and false.
type register struct {
	value  string
	exists bool
}

func stateOf(value *string) register {
	if value == nil {
		return register{}
	}
	return register{*value, true}
}

var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		one := input.(operation)
		if one.Appends {
			value := state.(register).value + *one.Value
			return one.Length == 0 || one.Length == len(value), register{value, true}
		}
		if one.Writes || (one.Volatile && one.Value == nil) {
			return true, stateOf(one.Value)
		}
		return state == any(stateOf(one.Value)), state
	},
	DescribeOperation: func(input, _ any) string { return input.(operation).String() },
	DescribeState:     func(state any) string { return state.(register).value },
}

func main() {
	pictures := ""
	if len(os.Args) > 1 {
		pictures = os.Args[1]
	}
	if err := run(os.Stdin, os.Stdout, pictures); err != nil {
		fmt.Fprintln(os.Stderr, "linearizability:", err)
		os.Exit(2)
	}
}

func run(input io.Reader, output io.Writer, pictures string) error {
	histories := map[string][]porcupine.Operation{}
	decoder := json.NewDecoder(input)
	for {
		var one operation
		if err := decoder.Decode(&one); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		entry := porcupine.Operation{ClientId: one.Client, Input: one, Call: one.Call, Return: one.Return}
		histories[one.Key] = append(histories[one.Key], entry)
	}
	encoder := json.NewEncoder(output)
	for _, key := range slices.Sorted(maps.Keys(histories)) {
		verdict, info := porcupine.CheckOperationsVerbose(model, histories[key], perKey)
		if verdict == porcupine.Ok {
			continue
		}
		if err := encoder.Encode(explain(key, verdict, histories[key], info)); err != nil {
			return err
		}
		if pictures != "" {
			name := filepath.Join(pictures, fmt.Sprintf("%x.html", key))
			if err := porcupine.VisualizePath(model, info, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// explain names the operations at which the longest attempt to put the history in order ended.
func explain(key string, verdict porcupine.CheckResult, history []porcupine.Operation, info porcupine.LinearizationInfo) finding {
	var longest []porcupine.Operation
	for _, attempts := range info.PartialLinearizationsOperations() {
		for _, attempt := range attempts {
			if len(attempt) > len(longest) {
				longest = attempt
			}
		}
	}
	placed := map[operation]bool{}
	found := finding{Key: key, Verdict: string(verdict), Placed: []string{}, Left: []string{}}
	for place, one := range longest {
		placed[one.Input.(operation)] = true
		if place >= len(longest)-shown {
			found.Placed = append(found.Placed, one.Input.(operation).String())
		}
	}
	var left []operation
	for _, one := range history {
		if !placed[one.Input.(operation)] {
			left = append(left, one.Input.(operation))
		}
	}
	slices.SortFunc(left, func(a, b operation) int { return int(a.Return - b.Return) })
	for _, one := range left[:min(shown, len(left))] {
		found.Left = append(found.Left, one.String())
	}
	return found
}
