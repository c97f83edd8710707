package executor_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestParseCommandAcceptsOnlyValidCommands(t *testing.T) {
	for data, wrong := range map[string]string{
		`{"argv":["date"]}`: "",
		`{"shell":"date","env":{"A":""},"timeout":"1h30m"}`: "",
		``:                                   "expected JSON",
		`date`:                               "expected JSON",
		`{}`:                                 "one of argv and shell",
		`{"argv":[]}`:                        "one of argv and shell",
		`{"argv":["a"],"shell":"b"}`:         "one of argv and shell",
		`{"argv":[""]}`:                      "first word",
		`{"argv":["a"],"cmd":"b"}`:           "unknown field",
		`{"argv":["a"]} {}`:                  "unexpected data after",
		`{"argv":["a\u0000b"]}`:              "NUL",
		`{"shell":"a","env":{"":"x"}}`:       "is not a valid name",
		`{"shell":"a","env":{"A=B":"x"}}`:    "is not a valid name",
		`{"shell":"a","env":{"A":"\u0000"}}`: `a NUL byte in the value of "A"`,
		`{"shell":"a","timeout":"soon"}`:     "timeout",
		`{"shell":"a","timeout":"-1s"}`:      "timeout",
		`{"shell":"a","timeout":"9000h"}`:    "timeout",
		`{"shell":"` + strings.Repeat("a", 1<<20) + `"}`:      "at most 1048576",
		`{"argv":["a"` + strings.Repeat(`,"a"`, 10000) + `]}`: "more than 10000",
	} {
		_, err := executor.ParseCommand([]byte(data))
		short := data[:min(len(data), 60)]
		switch {
		case wrong == "" && err != nil:
			t.Errorf("ParseCommand(%s) = %v, want no error", short, err)
		case wrong != "" && (!errors.Is(err, executor.ErrCommand) || !strings.Contains(err.Error(), wrong)):
			t.Errorf("%s: %v, want %q", short, err, wrong)
		}
	}
}

func FuzzParseCommand(f *testing.F) {
	f.Add([]byte(`{"argv":["date"],"timeout":"1s"}`))
	f.Add([]byte(`{"shell":"x","env":{"A":"b"}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := executor.ParseCommand(data)
		if err != nil {
			if !errors.Is(err, executor.ErrCommand) {
				t.Fatalf("ParseCommand(%q) = %v, want nil or ErrCommand", data, err)
			}
			return
		}
		again, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := executor.ParseCommand(again); err != nil {
			t.Fatalf("%s became %s: %v", data, again, err)
		}
	})
}

func TestACommandStaysInItsDirectoryAndDoesNotSeeTheToken(t *testing.T) {
	a := runScripted(t, executor.Commands{
		Dir: t.TempDir(), MaxOutput: 100, Env: []string{"BASE=kept", "MESOS_EXECUTOR_AUTHENTICATION_TOKEN=secret"},
	})
	const command = `{"shell":"echo $BASE,$MESOS_EXECUTOR_AUTHENTICATION_TOKEN"}`
	for _, id := range []string{"", ".", "..", "a/b"} {
		a.launchWith(id, command)
		wantText(t, a.want(id, starting, failedResult), "cannot be the name of a directory")
	}
	a.launchWith("task", command)
	assert.Equal(t, "the output", string(a.want("task", starting, running, mesos.TASK_FINISHED).Data), "kept,\n")
}
