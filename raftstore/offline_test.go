package raftstore

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// 'cluster members --offline --json' prints an Info, so scripts read its fields.
func TestTheJSONOfAnInfoKeepsTheFieldsOfTheLastRelease(t *testing.T) {
	encoded := string(assert.Must(json.Marshal(Info{})))
	for _, field := range []string{
		"Cluster", "NodeID", "FirstIndex", "LastIndex", "LastTerm", "SnapshotIndex", "SnapshotTerm", "SnapshotSize", "ConfigurationIndex",
		"Members", "UncommittedUncertain", "Version",
	} {
		if !strings.Contains(encoded, `"`+field+`":`) {
			t.Errorf("%s lacks %s", encoded, field)
		}
	}
}
