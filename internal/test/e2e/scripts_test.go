package e2e_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
)

// The kinds of accepted break that edit a script, by the side whose change makes the edit necessary.
const (
	newClient = "script-client"
	newNodes  = "script-nodes"
	newBoth   = "script-both"
	newEither = "script-either"
	oldNodes  = "script-old-nodes"
)

func TestCompatibleScripts(t *testing.T) {
	t.Parallel()
	if released.Updating() {
		return // the next test is rewriting the scripts
	}
	scripts := released.Scripts(t)
	for _, e := range released.Edits(t, newClient, newNodes, newBoth, newEither, oldNodes) {
		if !slices.ContainsFunc(scripts, func(s *released.Script) bool { return s.Name+".txt" == e.File }) {
			t.Errorf("%s: there is no script %s", e.Place, e.File)
		}
	}
	eachScript(t, func(t *testing.T, s *released.Script) {
		edits := editsOf(t, s, newClient, newNodes, newBoth, newEither)
		program := binary(t)
		began := time.Now()
		assert.NoError(t, replay(t, s, program, program, edits, waitTimeout))
		// Without an edit, a script may wait for something that never happens.
		limit := 3 * time.Since(began)
		for i, e := range edits {
			if replay(t, s, program, program, slices.Delete(slices.Clone(edits), i, i+1), limit) == nil {
				t.Errorf("%s: the script works without this edit; delete it", e.Place)
			}
		}
	})
}

// Only the release itself records, so that a break cannot be recorded by mistake.
func TestRealCompatibleScriptsInMixedPairs(t *testing.T) {
	t.Parallel()
	old := releasedBinary(t)
	eachScript(t, func(t *testing.T, s *released.Script) {
		if released.Updating() {
			assert.NoError(t, runScript(t, s.Name, old, old, s.Record, waitTimeout))
			return
		}
		t.Run("old command line", func(t *testing.T) {
			assert.NoError(t, replay(t, s, old, binary(t), editsOf(t, s, newNodes, newEither), waitTimeout))
		})
		t.Run("old nodes", func(t *testing.T) {
			assert.NoError(t, replay(t, s, binary(t), old, editsOf(t, s, newClient, newEither, oldNodes), waitTimeout))
		})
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

func editsOf(t *testing.T, s *released.Script, kinds ...string) []released.Edit {
	t.Helper()
	return slices.DeleteFunc(released.Edits(t, kinds...), func(e released.Edit) bool { return e.File != s.Name+".txt" })
}

func replay(t *testing.T, s *released.Script, commandLine, nodes string, edits []released.Edit, limit time.Duration) error {
	t.Helper()
	edited, err := s.Edited(edits)
	if err != nil {
		return err
	}
	return runScript(t, s.Name, commandLine, nodes, edited.Replay, limit)
}

// runScript starts the cluster that the scripts' README describes. It has one voter, so that no election changes the output.
func runScript(t *testing.T, name, commandLine, nodes string, run func(context.Context, []string) error, limit time.Duration) error {
	t.Helper()
	bin := filepath.Join(shortDir(t), "bin")
	assert.NoError(t, os.Mkdir(bin, 0o755))
	assert.NoError(t, os.Symlink(commandLine, filepath.Join(bin, "ha-dispatcher")))
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "GORACE=" + os.Getenv("GORACE")}
	opts := devcluster.Options{
		Binary: nodes, Nodes: 1, SpareNodes: 1, Agents: 1, Attributes: "rack:a", Conf: []string{"spark.mesos.dispatcher.queue.etl=5"},
	}
	topic, _, _ := strings.Cut(name, "-")
	if topic == "teams" {
		opts.Conf = append(opts.Conf, "spark.mesos.dispatcher.fairShares=true", "spark.mesos.dispatcher.taskUser=spark")
	}
	if strings.HasSuffix(name, "tokens") {
		file := annsTokenFile(t)
		opts.NodeArgs = []string{"--auth-tokens", file}
		if topic != "teams" {
			opts.NodeArgs = append(opts.NodeArgs, jobsAsNodeUser)
		}
		env = append(env, "HA_DISPATCHER_TOKEN_FILE="+file)
	}
	c := start(t, opts)
	c.ready(t)
	env = append(env, "HA_DISPATCHER_SERVERS="+c.rest(0))
	switch topic {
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
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	return run(ctx, env)
}
