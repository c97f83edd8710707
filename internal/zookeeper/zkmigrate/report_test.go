package zkmigrate

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheReportQuotesControlCharactersInNamesAndIDs(t *testing.T) {
	const text = "a\n\x1b[2Jb"
	r := Report{Imported: []Line{{ID: text, State: "QUEUED", Name: text}}, Quarantine: []Quarantined{{ID: text}}}
	var b strings.Builder
	assert.NoError(t, r.WriteText(&b))
	assert.Equal(t, "the quoted texts", strings.Count(b.String(), `"a\n\x1b[2Jb"`), 3)
}

func TestTheReportQuotesControlCharactersInWarningsAndReasons(t *testing.T) {
	_, cluster := startNode(t, startMesos(t, localmesos.Options{}).URL(), nil)
	submission := importapi.Submission{AppResource: "/a.jar", MainClass: "M",
		SparkProperties: map[string]string{"spark.app.name": "a", "spark.mesos.dispatcher.\x1b[2J": "x"}} // a warning names the property
	plan := &Plan{FrameworkID: "f", Drivers: []importapi.Driver{{ID: "queued", State: "QUEUED", Submission: submission}}}
	r := &Report{DryRun: true, Quarantine: []Quarantined{{ID: "refused", Reason: "\x1b[2J"}}}
	r.add(assert.Must(sendDrivers(t.Context(), Nodes{cluster}, plan, true, func(string, int, int) {})), true)
	var b strings.Builder
	assert.NoError(t, r.WriteText(&b))
	if text := b.String(); strings.Contains(text, "\x1b") || strings.Count(text, `\x1b[2J`) != 2 {
		t.Errorf("the report is %q; want the warning and the reason escaped", text)
	}
}
