package main

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestSubmitSendsNothingForAMistakenCommandLine(t *testing.T) {
	mistakes := exchanges{}
	for _, args := range []string{
		"--command date /a.jar", "''", "--executor-memory 0 /a.jar", "--stderr /a.jar",
		"--conf spark.dynamicAllocation.enabled=true --executor-cores 0 /a.jar",
		"--run-generation 2 /a.jar", "--supersede /a.jar", "--require-same-job /a.jar", "--run-name r --idempotency-key k /a.jar",
	} {
		mistakes[args] = exchange{Line: "submit " + args, Code: cli.ExitUsage}
	}
	checkExchanges(t, mistakes)
}

func TestSubmitSaysWhatHasBecomeOfTheSubmission(t *testing.T) {
	const create, run = "POST /v1/submissions/create", "POST /v1/runs"
	const dryRun = "POST /v1/drivers/dry-run"
	const accepted, never = `{"submissionId":"d","success":true}`, `{"placement":{"never":true},"warnings":["it is big"]}`
	checkExchanges(t, exchanges{
		"a replacement": {
			Line: "submit --replace --name n /a.jar", Replies: replies{"POST /v1/replacements": accepted}, Changes: texts{"POST /v1/replacements"},
		},
		"a refusal": {
			Line: "submit /a.jar", Replies: replies{create: refusal},
			Code: cli.ExitFailed, Changes: texts{create}, Omits: texts{"--idempotency-key"},
		},
		"an unknown outcome": {
			Line: "submit --idempotency-key k /a.jar", Replies: replies{create: unknownOutcome},
			Code: cli.ExitUnknown, Changes: texts{create}, Says: texts{"add --idempotency-key k\n"},
		},
		"an unknown outcome of a run": {
			Line: "submit --run-name r /a.jar", Replies: replies{run: unknownOutcome},
			Code: cli.ExitUnknown, Changes: texts{run}, Says: texts{"safe to repeat"}, Omits: texts{"add --idempotency-key"},
		},
		"a refused run": {
			Line: "submit --run-name r --require-same-job /a.jar", Replies: replies{run: refusal}, Code: cli.ExitFailed, Changes: texts{run},
		},
		"the end of the run's earlier driver is unknown": {
			Line:    "submit --run-name r /a.jar",
			Replies: replies{run: `{"submissionId":"d","success":true,"run":"` + string(api.RunStopping) + `"}`, "GET /v1/drivers/d": refusal},
			Code:    cli.ExitUnknown, Changes: texts{run},
		},
		"no signal has asked for a kill": {Line: "submit --kill-on-signal /a.jar", Replies: replies{create: accepted}, Changes: texts{create}},
		"arguments that resemble flags": {
			Line: "submit /a.jar wait if", Replies: replies{create: accepted}, Changes: texts{create}, Omits: texts{"warning"},
		},
		"a dry run that fits no agent": {
			Line: "submit --dry-run --stderr /a.jar", Replies: replies{dryRun: never},
			Changes: texts{dryRun}, Says: texts{"no known agent could ever", "it is big"},
		},
		"a dry run as JSON": {
			Line: "submit --dry-run --json /a.jar", Replies: replies{dryRun: never}, Changes: texts{dryRun}, Says: texts{`"never": true`},
		},
	})
}
