package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestCommandsTreatAPrivateJobAsUnknown(t *testing.T) {
	const marker, rootToken = "merger-plan", "0123456789abcdefghijklmnopqrstuv"
	cfg := node.Config{Properties: map[string]string{"spark.mesos.dispatcher.queue.finance": "0"}}
	cfg.Auth.TokenFile = clitest.File(t, "tokens", "root:"+rootToken)
	s := newSiteWith(t, cfg)
	files := map[string]string{"root": cfg.Auth.TokenFile}
	run := func(user string, want int, line string) string {
		t.Helper()
		own, submission, _ := strings.Cut(line, " -- ")
		args := []string{"--token-file", files[user]}
		if submission != "" {
			args = append(args, strings.Fields("-- "+submission)...)
		}
		stdout, stderr := s.run(want, own, args...)
		return stdout + stderr
	}
	firstWord := func(text string) string { return strings.Fields(text)[0] }
	for _, user := range []string{"ann", "eve"} {
		token, _ := s.run(0, "token create --role submit "+user, "--token-file", files["root"])
		files[user] = clitest.File(t, user, token)
	}
	run("root", 0, "queue allow finance ann --private")
	public, _ := s.run(0, "submit --wait --command true", "--token-file", files["eve"])
	private, _ := s.run(0, "submit --wait --command true --queue finance --name "+marker, "--token-file", files["ann"])
	run("ann", 0, "schedule set nightly --cron @yearly -- --command true --queue finance --name "+marker)

	id := firstWord(private)
	assert.Contains(t, run("ann", 0, "list"), marker)
	for _, line := range []string{"list", "list --search merger", "schedule list", "apps list", "queue list", "cluster events"} {
		assert.NotContains(t, run("eve", 0, line), marker, id, "nightly")
	}
	for line, code := range map[string]int{"status": 1, "logs": 1, "events": 1, "status --wait": 4, "kill": 1, "resubmit": 1} {
		want := strings.ReplaceAll(run("eve", code, line+" driver-0"), "driver-0", id)
		assert.Equal(t, line, run("eve", code, line+" "+id), want)
	}
	for _, line := range []string{"status", "runs", "times", "export", "run", "pause", "delete"} {
		want := strings.ReplaceAll(run("eve", 1, "schedule "+line+" weekly"), "weekly", "nightly")
		assert.Equal(t, line, run("eve", 1, "schedule "+line+" nightly"), want)
	}
	assert.Contains(t, run("eve", 1, "schedule set nightly --cron @daily -- --command true"), "choose another")
	// This reads up to the latest change, which is hidden.
	assert.Contains(t, run("eve", 0, "events "+firstWord(public)), "FINISHED")

	// Following a driver ends when the user may no longer see it.
	run("root", 0, "queue allow finance ann eve")
	run("root", 0, "queue pause finance")
	queued := firstWord(run("ann", 0, "submit --command true --queue finance"))
	root := assert.Must(client.New(client.Config{Servers: []string{s.url}, Token: rootToken}))
	defer root.Close()
	s.once("/v1/events", func(*http.Response) bool {
		_, err := root.SetQuota(t.Context(), api.QuotaChange{Queue: "finance", AllowedUsers: &[]string{"ann"}})
		return err == nil
	})
	assert.Contains(t, run("eve", 1, "events "+queued), "No driver has this id")
}
