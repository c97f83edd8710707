package e2e_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

const schemathesis = "schemathesis==4.32.5"

// openAPITools are pinned, because another Hypothesis generates other requests from the same seed.
var openAPITools = []string{schemathesis, "hypothesis==6.178.0", "jsonschema-rs==0.60.3", "openapi-spec-validator==0.9.0", "PyYAML==6.0.5"}

// Standard tools read the API description, and a node responds to generated requests as described.
func TestRealSchemathesisFindsNoViolationOfTheAPISpec(t *testing.T) {
	t.Parallel()
	python := fixture.Require(t, func() (string, error) { return pythonWith(t.Context(), "schemathesis", schemathesis, openAPITools) })
	document, config := assert.Must(filepath.Abs("../../../docs/openapi.yaml")), assert.Must(filepath.Abs("testdata/schemathesis.toml"))
	// No task fits on this agent, so no generated command runs, and no generated URL is fetched.
	c := start(t, devcluster.Options{
		Nodes: 1, Agents: 1, Resources: "cpus:0.001;mem:1", NodeArgs: withTokens(t), Conf: []string{"spark.mesos.maxDrivers=100000"},
	})
	c.ready(t)
	driver := strings.Fields(c.asAnn(t, "ha-dispatcher submit --command true 2>/dev/null"))[0]
	c.asAnn(t, "ha-dispatcher schedule set nightly --cron '0 2 1 1 *' -- --command true")
	host(t, c, api.Application{ID: "app", Name: "app", DriverURL: "spark://CoarseGrainedScheduler@127.0.0.1:7000", SparkHome: c.dir})

	run := func(tool string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 5*waitTimeout)
		defer cancel()
		cmd := fixture.Command(ctx, filepath.Join(filepath.Dir(python), tool), args...)
		cmd.Dir = t.TempDir()
		cmd.Env = append(os.Environ(), "TOKEN="+annsToken, "DRIVER="+driver, "PYTHONHASHSEED=0", "NO_PROXY=127.0.0.1", "NO_COLOR=1")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s failed: %v\n%s", tool, err, out)
		}
		return string(out)
	}
	run("python", "-c", "import sys, yaml; yaml.safe_load(open(sys.argv[1], encoding='utf-8'))", document)
	run("openapi-spec-validator", document)
	out := run("schemathesis", "--config-file", config, "run", document, "--url", c.rest(0))
	if !regexp.MustCompile(`\d{3,} generated`).MatchString(out) {
		t.Error("too few requests were generated")
	}
	t.Log(out)
}
