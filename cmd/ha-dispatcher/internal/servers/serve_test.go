package servers

import (
	"io"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestTheBooleanFormOfPprofStillWorks(t *testing.T) {
	for args, want := range map[string]string{
		"serve --pprof":                  "serve --pprof=true",
		"serve --pprof --master m:5050":  "serve --pprof=true --master m:5050",
		"serve --pprof 127.0.0.1:6060":   "serve --pprof 127.0.0.1:6060",
		"submit --name x app.py --pprof": "submit --name x app.py --pprof",
	} {
		if got := strings.Join(UpgradeLegacyArgs(strings.Fields(args)), " "); got != want {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
	cleanEnv(t)
	if cfg, _ := mustServe(t, "--pprof=true"); !cfg.Profiling || cfg.PprofAddr != "" {
		t.Errorf("got Profiling %t and PprofAddr %q, want true and no address", cfg.Profiling, cfg.PprofAddr)
	}
}

func TestAFailedStartNamesTheCommandThatHelps(t *testing.T) {
	f := &serveFlags{dataDir: "data", nodeID: "n2"}
	assert.ErrorContains(t, f.withAdvice(raftstore.ErrReplaced), "cluster revive --offline data --yes")
	assert.ErrorContains(t, f.withAdvice(&raftstore.DamagedError{Err: io.EOF}), "cluster repair --offline data --node-id n2")
	assert.NoError(t, f.withAdvice(nil))
}
