package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

func TestTheEventsOfADriverEndWithIt(t *testing.T) {
	const (
		live, ended = `{"id":"d"}`, `{"id":"d",` + finishedFields + `}`
		launch      = `"type":"driver","id":"d","event":"launch"`
		end         = `"type":"driver","id":"d","event":"end","driver":` + ended
		other       = `"type":"driver","id":"x","event":"foreign"`
		late        = `"type":"driver","id":"d","event":"late"`
	)
	// The driver is in the first state when the command starts, and then in the second. The cluster's latest change is 2.
	// A command that reads beyond the events fails.
	node := func(first, second string, events ...string) replies {
		var stream strings.Builder
		for i, fields := range events {
			fmt.Fprintf(&stream, "id: %d\ndata: {\"change\":%[1]d,%s}\n\n", i+1, fields)
		}
		return replies{
			"GET /v1/drivers/d": strings.Join(texts{first, first, second}, then),
			"GET /v1/drivers":   `{"change":2}`,
			"GET /v1/events":    stream.String() + then + refusal,
		}
	}
	const line = "events d"
	checkExchanges(t, exchanges{
		"it is live": {
			Line: line, Replies: node(live, live, launch, other, end, late), Says: texts{"launch", " end "}, Omits: texts{"foreign", "late"},
		},
		"it has ended":           {Line: line, Replies: node(ended, ended, end, late), Says: texts{"late"}},
		"others have come since": {Line: line, Replies: node(ended, ended, end, other)},
		"as JSON":                {Line: line + " --json", Replies: node(live, live, end), Says: texts{`"event":"end"`}},
		"its end was missed":     {Line: line, Replies: node(live, ended, `"type":"reset"`)},
		"other events were lost": {Line: line, Replies: node(live, live, `"type":"reset"`, end), Says: texts{" end "}},
		"a policy hides it":      {Line: line, Replies: node(live, "", `"type":"policy"`, end), Code: cli.ExitFailed},
		"a token hides it":       {Line: line, Replies: node(live, "", `"type":"cluster"`, end), Code: cli.ExitFailed},
		"it stays visible":       {Line: line, Replies: node(live, live, `"type":"policy"`, end), Says: texts{" end "}},
		"its events are gone":    {Line: line, Replies: node(ended, ended, other, other), Code: cli.ExitFailed, Says: texts{"no longer have"}},
		"--since is too late": {
			Line: line + " --since 2", Replies: node(ended, ended), Code: cli.ExitFailed, Says: texts{"leave out --since"},
		},
	})
}
