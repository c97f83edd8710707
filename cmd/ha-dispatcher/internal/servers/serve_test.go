package servers

import (
	"strings"
	"testing"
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
