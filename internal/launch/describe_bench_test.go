package launch_test

import (
	"encoding/json"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/loadgen"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func BenchmarkDescribe(b *testing.B) {
	var r struct {
		AppArgs                               []string
		AppResource, MainClass                string
		EnvironmentVariables, SparkProperties map[string]string
	}
	assert.NoError(b, json.Unmarshal(assert.Must(loadgen.UsualSubmission()), &r))
	s := launch.Submission{
		AppResource: r.AppResource, MainClass: r.MainClass, Args: r.AppArgs,
		Environment: r.EnvironmentVariables, Properties: r.SparkProperties,
	}
	conf := launch.DispatcherConf{HideSecrets: true, Master: "127.0.0.1:5050"}
	b.ReportAllocs()
	for b.Loop() {
		if _, _, err := launch.Describe(conf, s); err != nil {
			b.Fatal(err)
		}
	}
}
