package main

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
)

func TestAppsCommandsChangeOnlyWhatIsMeant(t *testing.T) {
	const list = `{"applications":[{"id":"old","driverId":"d","registeredAt":"2026-01-01T00:00:00Z"},
		{"id":"new","driverId":"d","registeredAt":"2026-01-03T00:00:00Z"},{"id":"mid","driverId":"d","registeredAt":"2026-01-02T00:00:00Z"},
		{"id":"a"},{"id":"b","applicationId":"a"}]}`
	checkExchanges(t, exchanges{
		"a driver's latest application": {
			Line: "apps stop d", Replies: replies{"GET /v1/apps": list, "DELETE /v1/apps/new": "{}"},
			Changes: texts{"DELETE /v1/apps/d", "DELETE /v1/apps/new"},
		},
		"an ID that is also another's alias": {
			Line: "apps kill a 7", Replies: replies{"GET /v1/apps": list}, Code: cli.ExitFailed, Changes: texts{"POST /v1/apps/a/kill"},
		},
		"scaling keeps the preferred hosts": {
			Line: "apps scale a 2", Replies: replies{"GET /v1/apps/a": `{"hosts":["h"]}`, "PUT /v1/apps/a/totals": "{}"},
			Changes: texts{`PUT /v1/apps/a/totals {"totals":[{"profile":0,"total":2}],"hosts":{"h":1}}`},
		},
		"more than a Java int": {Line: "apps scale a 2147483648", Code: cli.ExitUsage},
		"a forced stop warns of copies": {
			Line: "apps stop a --force", Replies: replies{"GET /v1/apps/a": `{"state":"STOPPING"}`, "POST /v1/apps/a/force-stop": "{}"},
			Changes: texts{"POST /v1/apps/a/force-stop"}, Says: texts{"/teardown", "a copy of this cluster"},
		},
		"a forced stop after the end": {
			Line: "apps stop a --force", Replies: replies{"GET /v1/apps/a": `{"state":"STOPPED"}`}, Says: texts{"had already ended"},
		},
	})
}
