package schedules

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

func TestUpdateSendsOnlyWhatItIsGiven(t *testing.T) {
	bodies := make(chan string, 1)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
		fmt.Fprint(w, `{"name":"n"}`)
	}))
	defer s.Close()
	t.Setenv("HA_DISPATCHER_SERVERS", s.URL)
	for line, want := range map[string]string{
		"update n --jitter 0 --no-args":              `{"jitterMs":0,"appArgs":[]}`,
		"update n --unset-env A --supervise=false":   `{"sparkProperties":{"spark.driver.supervise":"false","spark.mesos.driverEnv.A":null}}`,
		"update n --command= --resource=":            `{"appResource":"","sparkProperties":{"spark.mesos.dispatcher.command":null}}`,
		"update n --catch-up 1s --overlap queue":     `{"overlap":"queue","catchUpMs":1000}`,
		"update n --drop-backlog":                    `{"dropBacklog":true}`,
		"update n --unset a --conf b=":               `{"sparkProperties":{"a":null,"b":""}}`,
		"update n --keep 2 -- --memory 2g /a.jar -v": `{"keep":2,"appResource":"/a.jar","appArgs":["-v"],"sparkProperties":{"spark.driver.memory":"2g"}}`,
	} {
		if code, out := command(t, strings.Fields("schedule "+line)...); code != cli.ExitOK {
			t.Errorf("%s: got exit code %d, want 0:\n%s", line, code, out)
		} else if got := <-bodies; got != want {
			t.Errorf("%s: sent %s, want %s", line, got, want)
		}
	}
	for line, says := range map[string]string{
		"update n":                             "specify what to change",
		"update n m --keep 2":                  "name one schedule",
		"update n --conf a=b --unset a":        "both set and removed",
		"update n --unset a=b":                 "without a value",
		"update n --arg a --no-args":           "only once",
		"update n --arg a -- /a.jar b":         "only once",
		"update n --no-args -- /a.jar b":       "only once",
		"update n --resource /b.jar -- /a.jar": "only once",
		"update n -- --nope":                   "unknown flag",
		"give n":                               "USER is missing",
		"apply":                                "FILE is missing",
		"apply no-such-file":                   "no such file",
		"export --nope":                        "Unrecognized option",
	} {
		if code, out := command(t, strings.Fields("schedule "+line)...); code != cli.ExitUsage || !strings.Contains(out, says) {
			t.Errorf("%s: exit code %d, want it to say %q:\n%s", line, code, says, out)
		}
	}
}

func TestAnEmptyValueDoesNotSilentlyResetASchedule(t *testing.T) {
	url := clitest.StartFakeNode(t)
	for _, flag := range []string{"--timezone", "--overlap"} {
		for _, args := range [][]string{{flag, ""}, {"--", flag + "="}} {
			code, out := command(t, append([]string{"schedule", "update", "x", "--server", url}, args...)...)
			if code != cli.ExitUsage || !strings.Contains(out, flag+" is empty") {
				t.Errorf("update %q: got exit code %d, want %d with %q:\n%s", args, code, cli.ExitUsage, flag+" is empty", out)
			}
		}
	}
}

func TestUpdateWarnsIfItCannotCheckTheEarlierUploads(t *testing.T) {
	const warning = "warning: could not check which earlier uploads the schedule has kept: not now"
	stored := `{"submission":{"sparkProperties":{"spark.submit.pyFiles":"upload://` + strings.Repeat("a", 64) + `/etl.zip"}}}`
	for name, c := range map[string]struct {
		failsBefore, failsAfter bool // the first read of the schedule, and the one after the update
		want                    string
	}{
		"never":  {false, false, "kept from earlier uploads: etl.zip"},
		"before": {true, false, warning},
		"after":  {false, true, warning},
		"both":   {true, true, warning},
	} {
		var read, updated atomic.Bool
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method != http.MethodGet:
				updated.Store(true)
				fmt.Fprint(w, `{"name":"n"}`)
			case c.failsBefore && !read.Swap(true), c.failsAfter && updated.Load():
				http.Error(w, `{"message":"not now"}`, http.StatusForbidden)
			default:
				fmt.Fprint(w, stored)
			}
		}))
		code, out := command(t, "schedule", "update", "n", "--server", s.URL, "--upload", "--keep", "2")
		s.Close()
		if code != cli.ExitOK || !strings.Contains(out, c.want) || strings.Count(out, "\n") != 2 {
			t.Errorf("%s: got exit code %d, want 0, the confirmation and %q:\n%s", name, code, c.want, out)
		}
	}
}

func TestUpdateNamesTheUploadsThatItKeepsUnaskedOrRemoves(t *testing.T) {
	const pyFiles = "spark.submit.pyFiles"
	uploaded := func(name, digit, key string) []scheduleUpload {
		return []scheduleUpload{{uploadref.Ref{SHA256: strings.Repeat(digit, 64), Name: name}, key}}
	}
	app, library := uploaded("a.py", "1", ""), uploaded("lib.zip", "2", pyFiles)
	directory := uploaded("conf", "3", "spark.archives")
	sets := func(key, value string) api.ScheduleUpdate {
		return api.ScheduleUpdate{SparkProperties: map[string]*string{key: &value}}
	}
	for name, c := range map[string]struct {
		before, after []scheduleUpload
		update        api.ScheduleUpdate
		want          string // the first sentence
	}{
		"the application is kept":    {app, app, sets(pyFiles, "x"), "kept from earlier uploads: a.py"},
		"it is named again":          {app, app, api.ScheduleUpdate{AppResource: new("a.py")}, ""},
		"a library is kept":          {library, library, api.ScheduleUpdate{AppResource: new("a.py")}, "kept from earlier uploads: lib.zip"},
		"its property is set again":  {library, library, sets(pyFiles, "lib"), ""},
		"it has a new version":       {library, uploaded("lib.zip", "4", pyFiles), api.ScheduleUpdate{}, ""},
		"it is removed":              {library, app, sets(pyFiles, ""), "removed from the schedule: lib.zip\n"},
		"a directory is named again": {directory, directory, sets("spark.files", "x,etc/conf"), ""},
		"it is named by its alias":   {directory, directory, sets("spark.files", "etc#conf"), ""},
	} {
		var out strings.Builder
		command := new(cobra.Command)
		command.SetErr(&out)
		printEarlierUploads(command, c.before, c.after, c.update)
		got, _, _ := strings.Cut(out.String(), ". ")
		assert.Equal(t, name, got, c.want)
	}
}
