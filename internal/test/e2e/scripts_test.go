package e2e_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

func TestReleasedScriptsWork(t *testing.T) {
	t.Parallel()
	if released.Updating() {
		return // the next test is rewriting the scripts
	}
	eachScript(t, func(t *testing.T, s *released.Script) { runScript(t, s.Name, binary(t), binary(t), s.Replay) })
}

// Only the release itself records, so that a break cannot be recorded by mistake.
func TestReleasedScriptsWorkWithTheRealCommandLineOfTheRelease(t *testing.T) {
	t.Parallel()
	old := releasedBinary(t, released.Last.Commit)
	eachScript(t, func(t *testing.T, s *released.Script) {
		if released.Updating() {
			runScript(t, s.Name, old, old, s.Record)
		}
		runScript(t, s.Name, old, binary(t), s.Replay)
	})
}

func eachScript(t *testing.T, test func(*testing.T, *released.Script)) {
	for _, s := range released.Scripts(t) {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

// runScript starts the cluster that the scripts' README describes. It has one voter, so that no election changes the output.
func runScript(t *testing.T, name, commandLine, nodes string, run func(context.Context, []string) error) {
	t.Helper()
	bin := filepath.Join(shortDir(t), "bin")
	assert.NoError(t, os.Mkdir(bin, 0o755))
	assert.NoError(t, os.Symlink(commandLine, filepath.Join(bin, "ha-dispatcher")))
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "GORACE=" + os.Getenv("GORACE")}
	opts := devcluster.Options{Binary: nodes, Nodes: 1, Reserve: 1, Agents: 1, Attributes: "rack:a", Conf: []string{"spark.mesos.dispatcher.queue.etl=5"}}
	if strings.HasSuffix(name, "tokens") {
		opts.NodeArgs = withTokens(t)
		env = append(env, "HA_DISPATCHER_TOKEN_FILE="+opts.NodeArgs[1])
	}
	c := start(t, opts)
	c.ready(t)
	env = append(env, "HA_DISPATCHER_SERVERS="+c.rest(0))
	switch topic, _, _ := strings.Cut(name, "-"); topic {
	case "cluster":
		c.restart(t, 1)
		env = append(env, "SPARE="+c.Info().Nodes[1].Raft)
	case "apps":
		assert.NoError(t, os.WriteFile(filepath.Join(bin, "spark-class"), []byte("#!/bin/sh\necho started\nexec sleep 3600\n"), 0o755))
		host(t, c, api.Application{
			ID: "notebook", Name: "a notebook", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:1", SparkHome: filepath.Dir(bin),
			Properties:        map[string]string{"spark.dynamicAllocation.enabled": "true", "spark.executor.cores": "2"},
			FailoverTimeoutMs: time.Hour.Milliseconds(),
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	assert.NoError(t, run(ctx, env))
}
