package linearizability_test

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

type verb string

const (
	read  verb = "read"
	write verb = "write"
	cas   verb = "cas"
)

type outcome string

const (
	succeeded   outcome = "succeeded"
	unknown     outcome = "unknown"      // the command may have been executed, or still may be
	notExecuted outcome = "not executed" // the client says so, or a read has failed
)

// operation is one call of a client. No two operations have the same Value.
type operation struct {
	arguments
	verb      verb
	client    int
	servers   string        // the nodes that the client may call
	call, end time.Duration // since the history began, on the test's monotonic clock
	outcome   outcome
	found     string // the result, if the operation has succeeded
}

func (o operation) String() string {
	result := string(o.outcome)
	if o.outcome == succeeded {
		result = fmt.Sprintf("found %q", o.found)
	}
	switch o.verb {
	case write:
		return fmt.Sprintf("write %q: %s", o.Value, result)
	case cas:
		return fmt.Sprintf("cas %q to %q: %s", o.Expected, o.Value, result)
	}
	return "read: " + result
}

// register specifies one key. Its state is the key's value, and its inputs are operations, which include their results.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		o := input.(operation)
		possible := o.outcome == unknown || o.found == state
		if o.verb == write || (o.verb == cas && o.Expected == state) {
			return possible, o.Value
		}
		return possible, state
	},
	DescribeOperation:         func(input, _ any) string { return input.(operation).String() },
	DescribeOperationMetadata: func(servers any) string { return fmt.Sprint("sent to ", servers) },
}

// forPorcupine converts the operations on one key.
//
// A command that was not executed is left out, so nobody may find its value. One with an unknown outcome never returns, so it
// may take effect at any later time, even after all others. Each of those can double the search, so it is also left out if
// nobody has found its value. That hides no violation, because it could have come last.
func forPorcupine(operations []operation) (converted []porcupine.Operation) {
	found := make(map[string]bool)
	for _, o := range operations {
		found[o.found] = true
	}
	for _, o := range operations {
		op := porcupine.Operation{ClientId: o.client, Input: o, Call: int64(o.call), Return: int64(o.end), Metadata: o.servers}
		switch {
		case o.outcome == succeeded:
			converted = append(converted, op)
		case o.outcome == unknown && found[o.Value]:
			op.Return = math.MaxInt64
			converted = append(converted, op)
		}
	}
	return converted
}

// history records operations. It is safe for concurrent use.
type history struct {
	began time.Time

	mu         sync.Mutex
	operations []operation
}

func (h *history) now() time.Duration { return time.Since(h.began) }

func (h *history) add(o operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.operations = append(h.operations, o)
}

// recorded returns the operations that have ended so far. A later call returns the same ones first.
func (h *history) recorded() []operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.operations
}

// check fails the test unless Porcupine finds the operations on each key linearizable. For the first key that fails, it
// leaves Porcupine's visualization and a list of all operations in dir.
func (h *history) check(t *testing.T, dir string) {
	var keys []string // in the order of their first use
	byKey := make(map[string][]operation)
	outcomes := make(map[outcome]int)
	for _, o := range h.recorded() {
		if byKey[o.Key] == nil {
			keys = append(keys, o.Key)
		}
		byKey[o.Key] = append(byKey[o.Key], o)
		outcomes[o.outcome]++
	}
	t.Logf("checking the operations on %d keys: %v", len(byKey), outcomes)
	for _, key := range keys {
		operations := forPorcupine(byKey[key])
		result, info := porcupine.CheckOperationsVerbose(register, operations, patience)
		switch {
		case result == porcupine.Ok:
			continue
		case result == porcupine.Unknown:
			t.Errorf("check failed: Porcupine has not decided the history of key %s within %v", key, patience)
		case commandsAreLinearizable(operations):
			t.Errorf("check failed: the reads of key %s are not linearizable", key)
		default:
			t.Errorf("check failed: the history of key %s is not linearizable", key)
		}
		path := filepath.Join(dir, "key-"+key)
		assert.NoError(t, porcupine.VisualizePath(register, info, path+".html"))
		assert.NoError(t, os.WriteFile(path+".txt", []byte(h.list(byKey[key])), 0o600))
		t.Logf("see %s.html, and the operations in %[1]s.txt", path)
		return
	}
}

// commandsAreLinearizable reports whether the operations are linearizable without the reads.
func commandsAreLinearizable(operations []porcupine.Operation) bool {
	commands := slices.DeleteFunc(slices.Clone(operations), func(op porcupine.Operation) bool { return op.Input.(operation).verb == read })
	return porcupine.CheckOperationsTimeout(register, commands, patience) == porcupine.Ok
}

// list returns a line for each operation, with times of day as in the nodes' logs.
func (h *history) list(operations []operation) string {
	const layout = "15:04:05.000000"
	var text strings.Builder
	for _, o := range slices.SortedFunc(slices.Values(operations), func(a, b operation) int { return cmp.Compare(a.call, b.call) }) {
		call, end := h.began.Add(o.call).Format(layout), h.began.Add(o.end).Format(layout)
		fmt.Fprintf(&text, "%s to %s, client %d at %s: %s\n", call, end, o.client, o.servers, o)
	}
	return text.String()
}

func TestTheModelAllowsOnlyLinearizableHistories(t *testing.T) {
	reads := func(found string) operation { return operation{verb: read, outcome: succeeded, found: found} }
	writes := func(value, found string) operation {
		return operation{verb: write, arguments: arguments{Value: value}, outcome: succeeded, found: found}
	}
	swaps := func(expected, value, found string) operation {
		return operation{verb: cas, arguments: arguments{Expected: expected, Value: value}, outcome: succeeded, found: found}
	}
	with := func(outcome outcome, o operation) operation {
		o.outcome = outcome
		return o
	}
	for name, c := range map[string]struct {
		operations []operation // one after another
		want       bool
	}{
		"a current read":               {[]operation{writes("a", ""), writes("b", "a"), reads("b")}, true},
		"a stale read":                 {[]operation{writes("a", ""), writes("b", "a"), reads("a")}, false},
		"a failed read":                {[]operation{writes("a", ""), with(notExecuted, reads(""))}, true},
		"a lost write":                 {[]operation{writes("a", ""), writes("b", "")}, false},
		"a swap":                       {[]operation{writes("a", ""), swaps("a", "b", "a"), reads("b")}, true},
		"a mismatch":                   {[]operation{writes("a", ""), swaps("x", "b", "a"), reads("a")}, true},
		"a swap despite a mismatch":    {[]operation{writes("a", ""), swaps("x", "b", "a"), reads("b")}, false},
		"unknown, and never executed":  {[]operation{with(unknown, writes("a", "")), reads("")}, true},
		"unknown, and executed late":   {[]operation{with(unknown, writes("a", "")), writes("b", ""), reads("a")}, true},
		"unknown, and executed twice":  {[]operation{with(unknown, writes("a", "")), writes("b", "a"), reads("a")}, false},
		"unknown, and executed early":  {[]operation{reads("a"), with(unknown, writes("a", ""))}, false},
		"unknown, despite a mismatch":  {[]operation{with(unknown, swaps("x", "a", "")), reads("a")}, false},
		"not executed":                 {[]operation{with(notExecuted, writes("a", "")), reads("")}, true},
		"not executed, but then found": {[]operation{with(notExecuted, writes("a", "")), reads("a")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for i := range c.operations {
				c.operations[i].call, c.operations[i].end = time.Duration(2*i), time.Duration(2*i+1)
			}
			assert.Equal(t, "linearizable", porcupine.CheckOperations(register, forPorcupine(c.operations)), c.want)
		})
	}
}
