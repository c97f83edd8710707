package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

// loneLog is always up to date, and has no leader to ask for advice.
type loneLog struct{ *fake.Log }

func (l loneLog) Linearize(context.Context) (uint64, error) { return l.State.Index(), nil }

func (loneLog) Ask(context.Context, []byte) ([]byte, error) { return nil, errors.ErrUnsupported }

func TestAWrongReplacementIsRefusedAndKillsNothing(t *testing.T) {
	for what, c := range map[string]struct {
		name, key string
		want      string
	}{
		"long name":           {strings.Repeat("n", 201), "", "at most 200 bytes"},
		"redacted name":       {"job password=12345678", "", "looks like a secret"},
		"key of a submission": {"job", "key", "request"},
	} {
		s, log := serviceWithQueue()
		s.log = loneLog{log}
		log.Clocked.Store(true)
		subscribe := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw", Master: "m"}
		if err := s.writeUnkeyed(t.Context(), fsmpb.NumberFrameworkEvent, subscribe); err != nil {
			t.Fatal(err)
		}
		sub := launch.Submission{Properties: map[string]string{launch.KeyAppName: c.name, sparkconf.DriverCommand.Name: "true"}}
		if _, err := s.Submit(t.Context(), sub, Request{Key: c.key}); err != nil {
			t.Fatal(err)
		}
		_, err := s.Replace(t.Context(), sub, Request{Key: c.key})
		if got := log.State.Counts(); err == nil || !strings.Contains(err.Error(), c.want) || got != (fsm.Counts{Waiting: 1}) {
			t.Errorf("%s: %v, %+v; want %q, and only the first driver", what, err, got, c.want)
		}
	}
}

func TestTheRefusalOfASubmissionNamesItsMissingFile(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	log.Version.Store(fsm.CommandVersion)
	log.Clocked.Store(true)
	subscribe := &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw", Master: "m"}
	assert.NoError(t, s.writeUnkeyed(t.Context(), fsmpb.NumberFrameworkEvent, subscribe))
	present := uploadref.Ref{SHA256: strings.Repeat("a", 64), Name: "present"}
	missing := uploadref.Ref{SHA256: strings.Repeat("b", 64), Name: "missing"}
	assert.NoError(t, s.writeUnkeyed(t.Context(), fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: present.SHA256}}))
	properties := map[string]string{sparkconf.DriverCommand.Name: "true", sparkconf.Files.Name: present.String() + "," + missing.String()}
	_, err := s.Submit(t.Context(), launch.Submission{Properties: properties}, Request{Key: "key"})
	assert.ErrorContains(t, err, "send it with --upload. Its name is missing")

	assert.NoError(t, s.writeUnkeyed(t.Context(), fsmpb.NumberAddFile, &fsmpb.AddFile{File: &fsmpb.File{Sha256: missing.SHA256}}))
	_, err = s.Submit(t.Context(), launch.Submission{Properties: properties}, Request{Key: "key"})
	assert.ErrorContains(t, err, "Its name is missing") // a repetition gets the first response
}

func TestADriverWithoutANameReplacesNothing(t *testing.T) {
	s, _ := serviceWithQueue()
	assert.ErrorContains(t, s.checkReplacement(&launch.Description{}), "needs a name")
}

func TestAnImportedDriverGetsAUsableNumberOfCores(t *testing.T) {
	for _, cores := range []float64{-1, math.NaN(), math.Inf(1)} {
		assert.Equal(t, fmt.Sprint("cores for ", cores), describeUnchecked(ImportedDriver{Cores: cores}).Cores, 1)
	}
}

func TestNobodyHasSubmittedAnUnknownDriver(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	assert.Equal(t, "submitted", s.submittedBy(t.Context(), "unknown", ""), false)
}

func TestOnlyANewerCommandSetThanTheOldestWaitsForAllMembers(t *testing.T) {
	s, log := serviceWithQueue()
	s.log = loneLog{log}
	assert.NoError(t, s.requireCommandSet(t.Context(), fsm.CommandVersion, "a feature"))
	log.Version.Store(commandset.Oldest)
	err := s.requireCommandSet(t.Context(), fsm.CommandVersion, "a feature")
	assert.ErrorContains(t, err, "too old for a feature; upgrade all nodes first")
	log.Version.Store(commandset.Oldest - 1) // as for a moment after old data is opened; the log then delays all commands
	assert.NoError(t, s.requireCommandSet(t.Context(), commandset.Oldest, "a feature"))
}
