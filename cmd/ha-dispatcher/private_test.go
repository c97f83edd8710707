package main

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestCommandsTreatAPrivateJobAsUnknown(t *testing.T) {
	const marker = "merger-plan"
	cfg := node.Config{Properties: map[string]string{"spark.mesos.dispatcher.queue.finance": "0"}}
	cfg.Auth.TokenFile = clitest.File(t, "tokens", "root:0123456789abcdefghijklmnopqrstuv")
	s := newSiteWith(t, cfg)
	files := map[string]string{"root": cfg.Auth.TokenFile}
	run := func(user string, want int, line string, args ...string) string {
		t.Helper()
		stdout, stderr := s.run(want, line, append(args, "--token-file", files[user])...)
		t.Log(user, line, "\n", stdout, stderr)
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
	run("ann", 0, "schedule set nightly --cron @yearly --command true --queue finance --name "+marker)

	id := firstWord(private)
	assert.Contains(t, run("ann", 0, "list"), marker)
	for _, line := range []string{"list", "list --search merger", "schedule list", "apps list", "queue list", "cluster events"} {
		assert.NotContains(t, run("eve", 0, line), marker, id, "nightly")
	}
	for _, line := range []string{"status", "logs", "events", "wait", "kill", "resubmit"} {
		want := strings.ReplaceAll(run("eve", 1, line+" driver-0"), "driver-0", id)
		assert.Equal(t, line, run("eve", 1, line+" "+id), want)
	}
	for _, line := range []string{"status", "runs", "times", "export", "run", "pause", "delete"} {
		want := strings.ReplaceAll(run("eve", 1, "schedule "+line+" weekly"), "weekly", "nightly")
		assert.Equal(t, line, run("eve", 1, "schedule "+line+" nightly"), want)
	}
	assert.Contains(t, run("eve", 1, "schedule set nightly --cron @daily --command true"), "choose another")
	// This reads up to the latest change, which is hidden.
	assert.Contains(t, run("eve", 0, "events "+firstWord(public)), "FINISHED")
}
