package query

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheJournalHidesTheVariablesThatAnEarlierReleaseRecorded(t *testing.T) {
	for change, want := range map[string]string{
		"spark.a=1, spark.executorEnv.B=x, y=z":     "spark.a=1, spark.executorEnv.B=" + redact.Mask,
		"spark.mesos.driverEnv.B=x\ny":              "spark.mesos.driverEnv.B=" + redact.Mask,
		"environmentVariables.B=x":                  "environmentVariables.B=" + redact.Mask,
		"set spark.executorEnv.B, spark.a=1":        "set spark.executorEnv.B, spark.a=1",
		"removed environmentVariables.B, spark.a=1": "removed environmentVariables.B, spark.a=1",
	} {
		assert.Equal(t, change, toAPIEvent(&fsm.ClusterEvent{Change: change}).Change, want)
	}
}
