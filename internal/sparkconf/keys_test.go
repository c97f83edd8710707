package sparkconf

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestKeyTableIsCompleteAndConsistent(t *testing.T) {
	keys := Keys()
	if !slices.IsSortedFunc(keys, func(a, b Key) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("the table is not sorted")
	}
	for i, k := range keys {
		if i > 0 && k.Name == keys[i-1].Name {
			t.Errorf("%s: twice", k.Name)
		}
		if !strings.HasPrefix(k.Name, MesosPrefix) {
			t.Errorf("got the name %s, want the prefix %s", k.Name, MesosPrefix)
		}
		if k.Doc == "" {
			t.Errorf("%s: its description: got nothing, want a value", k.Name)
		}
		if k.Readers == 0 {
			t.Errorf("%s: got no readers, want some", k.Name)
		}
		if k.Since == "" {
			t.Errorf("%s: its first release: got nothing, want a value", k.Name)
		}
		if k.Readers.String() == "" {
			t.Errorf("%s: the names of its readers: got nothing, want a value", k.Name)
		}
		if k.Allowed() == "" {
			t.Errorf("%s: its allowed values: got nothing, want a value", k.Name)
		}
		if k.Default != "" {
			if err := k.Check(k.Name, k.Default); err != nil {
				t.Errorf("default refused: %v", err)
			}
		}
		if k.Type == TypeChoice && len(k.Choices) == 0 {
			t.Errorf("%s: choice without choices", k.Name)
		}
		if k.Name == Checkpoint.Name {
			continue // also for Go programs, which have no dispatcher
		}
		if k.Extension() && !strings.HasPrefix(k.Name, "spark.mesos.dispatcher.") && !strings.HasPrefix(k.Name, "spark.mesos.driver.supervise.") {
			t.Errorf("%s: extensions live under spark.mesos.dispatcher.", k.Name)
		}
	}
}

func TestFindKeyKnowsFamilies(t *testing.T) {
	for name, want := range map[string]string{
		"spark.mesos.role":                              "spark.mesos.role",
		"spark.mesos.driverEnv.PATH":                    "spark.mesos.driverEnv.",
		"spark.mesos.dispatcher.queue":                  "spark.mesos.dispatcher.queue",
		"spark.mesos.dispatcher.queue.URGENT":           "spark.mesos.dispatcher.queue.",
		"spark.mesos.dispatcher.driverDefault.spark.ui": "spark.mesos.dispatcher.driverDefault.",
	} {
		if k, ok := FindKey(name); !ok || k.Name != want {
			t.Errorf("FindKey(%q) = %q, %t; want %q", name, k.Name, ok, want)
		}
	}
	for _, name := range []string{"spark.mesos.driverEnv.", "spark.mesos.rolex", "spark.mesos.dispatcher.driverProperty.x", "x"} {
		if k, ok := FindKey(name); ok {
			t.Errorf("%s found as %s", name, k.Name)
		}
	}
}

func TestCheckReportsWrongUnknownAndUnreadKeys(t *testing.T) {
	got := Check(New(map[string]string{
		"spark.mesos.coarse":                            "yes",
		"spark.mesos.extra.cores":                       "-1",
		"spark.mesos.gpus.max":                          "99999999999",
		"spark.mesos.containerizer":                     "rkt",
		"spark.mesos.coarse.shutdownTimeout":            "-3s",
		"spark.mesos.executor.memoryOverhead":           "1g",
		"spark.mesos.dispatcher.driverProperty.spark.x": "1",
		"spark.mesos.maxDrivers":                        "5",
		"spark.mesos.uris":                              "a,b",
		"spark.mesos.coarze":                            "true",
		"spark.other":                                   "anything",
	}), Submission|Application)
	var wrong []string
	for _, w := range got.Wrong {
		wrong = append(wrong, w.Key)
	}
	if diff := cmp.Diff([]string{"spark.mesos.coarse", "spark.mesos.coarse.shutdownTimeout", "spark.mesos.containerizer",
		"spark.mesos.executor.memoryOverhead", "spark.mesos.extra.cores", "spark.mesos.gpus.max"}, wrong); diff != "" {
		t.Errorf("keys with wrong values (-want +got):\n%s", diff)
	}
	if !cmp.Equal(got.Unknown, []string{"spark.mesos.coarze", "spark.mesos.dispatcher.driverProperty.spark.x"}) {
		t.Errorf("unknown keys = %q, want spark.mesos.coarze and the driverProperty key", got.Unknown)
	}
	if !cmp.Equal(got.Unread, []string{"spark.mesos.maxDrivers"}) {
		t.Errorf("unread keys = %q, want spark.mesos.maxDrivers", got.Unread)
	}
	if msg := got.Wrong[4].Error(); !strings.Contains(msg, "spark.mesos.extra.cores") || !strings.Contains(msg, `"-1"`) || !strings.Contains(msg, "0 or more") {
		t.Errorf("error = %q, want it to name spark.mesos.extra.cores, the value -1 and the range '0 or more'", msg)
	}
}

func TestRemarksNameKeysThatAreUnknownOrReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		readers Readers
		text    string // part of the remark; empty if there should be none
	}{
		"spark.mesos.drivre.labels":                     {driverReaders, "did you mean spark.mesos.driver.labels?"},
		"spark.mesos.maxdriver":                         {Dispatcher, "did you mean spark.mesos.maxDrivers?"},
		"spark.mesos.whatever":                          {Dispatcher, "check the spelling"},
		"spark.deploy.recoveryMode":                     {Dispatcher | WebUI, "replicate"},
		"spark.deploy.zookeeper.url":                    {Dispatcher | WebUI, "ha-dispatcher migrate"},
		"spark.mesos.dispatcher.driverProperty.spark.x": {Dispatcher | WebUI, "spark.mesos.dispatcher.driverDefault."},
		"spark.ssl.mesos.enabled":                       {Dispatcher | WebUI, "--webui-cert"},
		"spark.ui.filters":                              {Dispatcher | WebUI, "proxy"},
		"spark.storage.blockManagerSlaveTimeoutMs":      {driverReaders, "spark.storage.blockManagerHeartbeatTimeoutMs"},
		"spark.executor.port":                           {driverReaders, "spark.blockManager.port"},
		"spark.yarn.driver.memoryOverhead":              {driverReaders, "spark.driver.memoryOverhead"},
		"spark.port.maxRetries":                         {driverReaders, ""}, // Spark's own services use it
		"spark.other":                                   {driverReaders | Dispatcher, ""},
		"spark.mesos.role":                              {Dispatcher, ""},
	} {
		got := Check(New(map[string]string{name: "1"}), c.readers).Remarks()
		if c.text == "" && len(got) != 0 {
			t.Errorf("remarks on %s = %v, want none", name, got)
		}
		if c.text != "" && (len(got) != 1 || got[0].Key != name || !strings.Contains(got[0].Text, c.text)) {
			t.Errorf("remarks on %s = %v, want one on that key with %q", name, got, c.text)
		}
	}
	for _, r := range Replacements() {
		if _, known := FindKey(r.Key); known {
			t.Errorf("%s is both declared and replaced, want only one of the two", r.Key)
		}
		if r.Readers == 0 || r.Instead == "" {
			t.Errorf("replacement = %+v, want Readers and Instead to be set", r)
		}
	}
	many := map[string]string{}
	for i := range 10_000 {
		many[fmt.Sprintf("spark.mesos.maxDriverz%d", i)] = ""
	}
	if got := Check(New(many), Submission).Remarks(); len(got) != len(many) { // quickly
		t.Errorf("%d remarks", len(got))
	}
}

func TestEditsReturnsTheEditDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"a", "", 1}, {"abc", "abc", 0}, {"abc", "acb", 1}, {"abc", "xbc", 1}, {"abc", "abcd", 1}, {"abc", "xyz", 3}, {"abcdef", "a", 3}} {
		if got := editDistance(c.a, c.b, 3); got != c.want {
			t.Errorf("%s to %s: %d, want %d", c.a, c.b, got, c.want)
		}
	}
}

func TestADriverDefaultIsValidatedLikeThePropertyItSets(t *testing.T) {
	got := Check(New(map[string]string{
		"spark.mesos.dispatcher.driverDefault.spark.mesos.coarse":        "maybe",
		"spark.mesos.dispatcher.driverDefault.spark.mesos.containerizer": "mesos",
		"spark.mesos.dispatcher.driverDefault.spark.foo":                 "anything",
	}), Dispatcher)
	if len(got.Wrong) != 1 || got.Wrong[0].Key != "spark.mesos.dispatcher.driverDefault.spark.mesos.coarse" || !strings.Contains(got.Wrong[0].Error(), "true") {
		t.Errorf("Check = %+v, want one error, which says that the default for spark.mesos.coarse must be a boolean", got)
	}
}

func TestAPropertyOfOneModeIsIgnoredInTheOther(t *testing.T) {
	assert.Contains(t, IgnoredByWorkers("spark.executor.instances", true), "no effect in fine-grained mode")
	assert.Equal(t, "in its own mode", IgnoredByWorkers(fineWorkerProperties[0], true), "")
}

func TestSparksOwnAliasesNeedNoReplacement(t *testing.T) {
	_, found := FindReplacement("spark.yarn.keytab")
	assert.Equal(t, "found", found, false)
}
