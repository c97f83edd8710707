package main

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

func TestKillSelectsOnlyLiveDriversThatMatchAndAreConfirmed(t *testing.T) {
	node := replies{
		"GET /v1/drivers":             `{"drivers":[{"id":"a"},{"id":"b",` + failedFields + `}]}`,
		"POST /v1/submissions/kill/a": `{"success":true}`,
	}
	killsA := texts{"POST /v1/submissions/kill/a"}
	checkExchanges(t, exchanges{
		"--queue":             {Line: "kill -y --queue q", Replies: node, Changes: killsA, Reads: texts{"queue=q"}},
		"--label":             {Line: "kill -y --label l", Replies: node, Changes: killsA, Reads: texts{"label=l"}},
		"--cause":             {Line: "kill -y --cause c", Replies: node, Changes: killsA, Reads: texts{"cause=c"}},
		"--since":             {Line: "kill -y --since 1h", Replies: node, Changes: killsA, Reads: texts{"since="}},
		"a name and a filter": {Line: "kill a --queue q", Replies: node, Code: cli.ExitUsage},
		"--latest":            {Line: "kill -y --queue q --latest", Replies: node, Code: cli.ExitUsage},
		"confirmed":           {Line: "kill --queue q", Input: "Yes\n", Replies: node, Changes: killsA, Says: texts{"Kill 1 driver?"}},
		"declined":            {Line: "kill --queue q", Input: "n\n", Replies: node, Code: cli.ExitFailed},
		"no match": {
			Line: "kill -y --queue q", Replies: replies{"GET /v1/drivers": `{"drivers":[]}`}, Code: cli.ExitFailed, Says: texts{"none matches"},
		},
		"more than the prompt shows": {
			Line: "kill --queue q", Replies: replies{"GET /v1/drivers": `{"drivers":[` + strings.Repeat(`{"id":"a"},`, 30) + `{"id":"z"}]}`},
			Code: cli.ExitFailed, Says: texts{"and 1 other driver\n", "Kill 31 drivers?"},
		},
		"it had ended, without --wait": {
			Line:    "kill b",
			Replies: replies{"GET /v1/drivers/b": `{"id":"b",` + failedFields + `}`, "POST /v1/submissions/kill/b": `{"success":false}`},
			Code:    cli.ExitFailed, Changes: texts{"POST"},
		},
		"it had ended, but is somebody else's": {
			Line:    "kill b --wait",
			Replies: replies{"GET /v1/drivers/b": `{"id":"b",` + failedFields + `}`, "POST /v1/submissions/kill/b": refusal},
			Code:    cli.ExitFailed, Changes: texts{"POST"},
		},
	})
}

// The end of the driver old cannot be read, so a wait for it fails.
func TestKillWaitsOnlyForDriversThatTheKilledOneMayHaveReplaced(t *testing.T) {
	kill := func(killed, old string, code int) exchange {
		return exchange{Line: "kill --wait new", Code: code, Changes: texts{"POST /v1/submissions/kill/new"}, Replies: replies{
			"POST /v1/submissions/kill/new": `{"success":true}`,
			"GET /v1/drivers/new":           `{"id":"new",` + killed + `,` + failedFields + `}`,
			"GET /v1/drivers":               `{"drivers":[{"id":"old",` + old + `}]}`,
			"GET /v1/drivers/old":           refusal,
		}}
	}
	const named, scheduled = `"name":"n"`, `"name":"n","schedule":"s"`
	unlisted := kill(named, named, cli.ExitUnknown)
	unlisted.Replies["GET /v1/drivers"] = refusal
	checkExchanges(t, exchanges{
		"a replacement":           kill(named, named, cli.ExitUnknown),
		"the list is refused":     unlisted,
		"the killed one is a run": kill(scheduled, named, cli.ExitOK),
		"the other one is a run":  kill(named, scheduled, cli.ExitOK),
		"it was launched":         kill(named+`,"attemptCount":1`, named, cli.ExitOK),
		"neither has a name":      kill(`"name":""`, `"name":""`, cli.ExitOK),
	})
}
