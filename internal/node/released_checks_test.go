package node_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

type object = map[string]any

func (d releasedData) compare(what string, recorded, today any) {
	d.t.Helper()
	for _, change := range released.Changes(what, recorded, today) {
		d.t.Error(change)
	}
}

// shown returns what a command of the release printed, or nil if that was not recorded.
func (d releasedData) shown(command string) (output any) {
	var all map[string]json.RawMessage
	d.recorded("shown.json", &all)
	if all[command] != nil {
		assert.NoError(d.t, json.Unmarshal([]byte(reworded.Replace(string(all[command]))), &output))
	}
	return output
}

// reworded turns the messages of earlier releases into today's messages about the same facts.
var reworded = strings.NewReplacer(
	"7 of its last 10 times were skipped; run it less often, or change its overlap rule",
	"it has recently skipped 7 runs, the latest for 2026-12-30 10:35:17 UTC; 'ha-dispatcher schedule backfill skips --missing' "+
		"with --from and --to makes up for that; to skip no more, run it less often or use '--overlap queue-all'",
)

// compareShown compares the output of a command, if it was recorded, with a field of the response to path.
func (d releasedData) compareShown(n *node.Node, command, path, field string) {
	d.t.Helper()
	if want := d.shown(command); want != nil {
		d.compare(command, want, answer[object](d.t, n, path)[field])
	}
}

func (d releasedData) checkInventory(n *node.Node, want string) {
	d.t.Helper()
	if got := inventory(d.t, n); got != want {
		d.t.Errorf("%s: got\n%s\nwant what backup.snap has:\n%s", n.ID(), got, want)
	}
}

// checkLasting compares what both a restart and a restore keep.
func (d releasedData) checkLasting(n *node.Node) {
	d.t.Helper()
	d.checkDrivers(n)
	d.checkSettings(n)
	d.compareShown(n, "token list", "/v1/tokens", "tokens")
	d.compareShown(n, "files list", "/v1/files", "files")
	const importRecord = "/v1/admin/import/record"
	if want := d.shown("GET " + importRecord); want != nil {
		d.compare(importRecord, want, answer[any](d.t, n, importRecord))
	}
}

// checkProgress compares what a restore stops, changes or leaves out: queues, runs, backfills, executors and the journal.
func (d releasedData) checkProgress(n *node.Node) {
	d.t.Helper()
	d.compareShown(n, "schedule list", "/v1/schedules", "schedules")
	d.checkQueues(n)
	d.checkJournal(n)
	d.checkOutcomes(n)
	d.checkApplications(n)
}

// checkQueues compares the list of queues. Up to 0.9.0, waitingSince was a log time. So a waiting driver must still have that
// log time, and today's list must show the time of day that is stored with it.
func (d releasedData) checkQueues(n *node.Node) {
	d.t.Helper()
	want := d.shown("queue list")
	if want == nil {
		return
	}
	format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
	timesOfDay := map[any]string{}
	for first := range n.Service().State().View().Groups {
		timesOfDay[format(first.WaitingSince())] = format(max(first.ChangedMs, first.NotBeforeMs))
	}
	for _, queue := range objects(want) {
		usage, _ := queue["usage"].(object)
		for _, o := range []object{queue, usage} {
			if logTime, waits := o["waitingSince"]; waits {
				o["waitingSince"] = timesOfDay[logTime] // empty, and so unequal, if no driver has that log time
			}
		}
	}
	d.compare("queue list", want, answer[object](d.t, n, "/v1/queues")["queues"])
}

func (d releasedData) checkDrivers(n *node.Node) {
	d.t.Helper()
	var want object
	if !d.recorded("drivers.json", &want) {
		return
	}
	got := object{}
	for _, driver := range answer[struct{ Drivers []object }](d.t, n, "/v1/drivers?limit=1000").Drivers {
		driver["attempts"] = driver["attemptCount"]
		got[driver["id"].(string)] = driver
	}
	d.compare("drivers", want, got)
	if len(got) != len(want) {
		d.t.Errorf("got %d drivers, want %d", len(got), len(want))
	}
}

// checkSettings compares the limits and the definitions of schedules.
func (d releasedData) checkSettings(n *node.Node) {
	d.t.Helper()
	var shown struct {
		Quotas []api.Quota                  `json:"user list"`
		Export struct{ Schedules []object } `json:"schedule export"`
	}
	if !d.recorded("shown.json", &shown) {
		return
	}
	want := slices.DeleteFunc(shown.Quotas, func(q api.Quota) bool { return q == api.Quota{User: q.User} }) // users without limits
	if got := answer[struct{ Quotas []api.Quota }](d.t, n, "/v1/quotas").Quotas; !cmp.Equal(got, want, cmpopts.EquateEmpty()) {
		d.t.Errorf("got the limits\n%+v\nwant\n%+v", got, want)
	}
	for _, s := range shown.Export.Schedules {
		path := fmt.Sprint("/v1/schedules/", s["name"])
		d.compare(path, object{"cron": s["cron"], "timezone": s["timezone"], "properties": s["sparkProperties"]}, answer[any](d.t, n, path))
	}
}

// checkJournal looks for each change that a user has made. Other events merge with later ones of their kind.
func (d releasedData) checkJournal(n *node.Node) {
	d.t.Helper()
	today := answer[struct{ Events []any }](d.t, n, "/v1/cluster/events").Events
	for _, want := range objects(d.shown("cluster events")) {
		same := func(got any) bool { return released.Changes("", want, got) == nil }
		lasts := want["user"] != nil && want["event"] != "snapshot saved"
		if lasts && !slices.ContainsFunc(today, same) {
			d.t.Errorf("%s: the journal lacks %v", n.ID(), want)
		}
	}
}

// checkFileContents downloads each uploaded file.
func (d releasedData) checkFileContents(n *node.Node) {
	d.t.Helper()
	for _, file := range objects(d.shown("files list")) {
		status, content := get(d.t, asOperator(n, fmt.Sprint("/v1/files/", file["sha256"])))
		if hash := fmt.Sprintf("%x", sha256.Sum256([]byte(content))); status != http.StatusOK || hash != file["sha256"] {
			d.t.Errorf("%s: got status %d and %d bytes with the hash %s, want %v", n.ID(), status, len(content), hash, file)
		}
	}
}

// checkOutcomes repeats each recorded "schedule times NAME --from FROM --to TO".
func (d releasedData) checkOutcomes(n *node.Node) {
	d.t.Helper()
	var shown object
	d.recorded("shown.json", &shown)
	for command := range shown {
		var name, from, to string
		if _, err := fmt.Sscanf(command, "schedule times %s --from %s --to %s", &name, &from, &to); err == nil {
			period := url.Values{"from": {from}, "to": {to}}
			d.compareShown(n, command, "/v1/schedules/"+name+"/outcomes?"+period.Encode(), "times")
		}
	}
}

// checkApplications compares the applications and their executors.
func (d releasedData) checkApplications(n *node.Node) {
	d.t.Helper()
	apps := objects(d.shown("apps"))
	if apps == nil {
		return
	}
	var want []any
	for _, app := range apps {
		d.compareShown(n, fmt.Sprint("apps executors ", app["id"]), fmt.Sprint("/v1/apps/", app["id"], "/executors"), "executors")
		for _, field := range []string{"leader", "leaderUrl", "heldBack"} { // only the leader's memory has these
			delete(app, field)
		}
		want = append(want, app)
	}
	got := answer[object](d.t, n, "/v1/apps")["applications"]
	for _, app := range objects(got) {
		app["state"] = whileMesosWasThere(fmt.Sprint(app["state"]))
	}
	d.compare("apps", want, got)
}

// checkClaimAndReplacement checks what the data has since 0.5.0, but its recorded output lacks.
func (d releasedData) checkClaimAndReplacement(n *node.Node) {
	d.t.Helper()
	if claims := n.State().View().Claims(); len(claims) != 1 || claims[0].Queue != "etl" || claims[0].AppId != "app-3" {
		d.t.Errorf("%s: got the claims %v, want one of app-3 in the queue etl", n.ID(), claims)
	}
	var replacing []string
	for _, driver := range answer[api.DriverList](d.t, n, "/v1/drivers?limit=1000").Drivers {
		if driver.Replacing {
			replacing = append(replacing, driver.Name)
		}
	}
	if got := strings.Join(replacing, " "); got != "stubborn" {
		d.t.Errorf("%s: got the waiting replacements %q, want stubborn", n.ID(), got)
	}
}

// objects returns the elements of a decoded JSON array, or nil.
func objects(array any) (all []object) {
	elements, _ := array.([]any)
	for _, e := range elements {
		all = append(all, e.(object))
	}
	return all
}
