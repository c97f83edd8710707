package dispatcher

import (
	"maps"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

func TestAKeyThatRepeatsASecretIsRestoredButNeverShown(t *testing.T) {
	const mark = redact.Mask
	pattern := redact.DefaultPattern
	stored := launch.Submission{Properties: map[string]string{"spark.password": "lake01", "spark.lake01.uri": "a"}}
	exported := launch.Submission{Properties: launch.AsMap(textsOf(stored).Display(pattern).Properties)}
	if got, err := withStoredSecrets(pattern, exported, stored); err != nil || !maps.Equal(got.Properties, stored.Properties) {
		t.Errorf("applying the export: got %v, %v, want %v", got.Properties, err, stored.Properties)
	}
	for name, properties := range map[string]map[string]string{
		"no longer secret": {"spark." + mark + ".uri": "a"},
		"edited key":       {"spark.password": mark, "spark." + mark + ".url": "a"},
		"edited value":     {"spark.password": mark, "spark." + mark + ".uri": mark},
		"given twice":      {"spark.password": mark, "spark." + mark + ".uri": "a", "spark.lake01.uri": "b"},
	} {
		if _, err := withStoredSecrets(pattern, launch.Submission{Properties: properties}, stored); err == nil || strings.Contains(err.Error(), "lake01") {
			t.Errorf("%s: got %v, want an error without the secret", name, err)
		}
	}
	draft := scheduleDraft{old: &fsm.Schedule{}, oldSub: stored, schedule: &fsmpb.Schedule{}}
	if got := draft.changes(pattern); len(got) != 2 || got[0].Field != "sparkProperties.spark."+mark+".uri" {
		t.Errorf("got changes %+v, want two, the first with a redacted name", got)
	}
}

func TestTheNameOfASecretVariableIsNotRedactedInOtherNames(t *testing.T) {
	sub := launch.Submission{
		Properties: map[string]string{"spark.mesos.driver.secret.envkeys": "S3_KEY"}, Environment: map[string]string{"S3_KEY_ID": "a"},
	}
	if got := textsOf(sub).Display(redact.DefaultPattern).Environment[0].Key; got != "S3_KEY_ID" {
		t.Errorf("the variable is shown as %q, want S3_KEY_ID", got)
	}
}
