package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestAnExportedScheduleIsReadBackHoweverItWasSaved(t *testing.T) {
	want := api.NewSchedule{
		ScheduleTimes: api.ScheduleTimes{Cron: "0 2 L * *", Timezone: "Europe/Berlin", Overlap: "queue", CatchUpMs: new(int64(0)), JitterMs: 600_000, Keep: 3},
		Submission: api.CreateRequest{AppResource: "http://repo/a.jar?a&b", MainClass: "Main", AppArgs: []string{"", "größe\r\n<"}, ClientSparkVersion: "4.0.0",
			SparkProperties: map[string]string{"spark.app.name": "a", "spark.empty": ""}, EnvironmentVariables: map[string]string{"A": "b"}},
	}
	var file bytes.Buffer
	if err := writeScheduleFile(&file, filedSchedule{name: "n", NewSchedule: want}); err != nil {
		t.Fatal(err)
	}
	windows := "\ufeff" + strings.ReplaceAll(file.String(), "\n", "\r\n")
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(windows)))
	for _, data := range [][]byte{file.Bytes(), []byte(windows), wide} {
		if got, err := parseScheduleFile("f", data); err != nil || len(got) != 1 || !reflect.DeepEqual(got[0].NewSchedule, want) {
			t.Errorf("%q: %+v, %v", data, got, err)
		}
	}
}

func TestMistakesInAScheduleFileHaveAPosition(t *testing.T) {
	file := func(lines ...string) string { return "{\"schedules\": [\n" + strings.Join(lines, ",\n") + "\n]}" }
	const good = `{"name": "a", "cron": "@daily"}`
	for text, says := range map[string]string{
		"":                                       "f:1:1: the file is empty",
		"[]":                                     "must be a JSON object",
		"{}":                                     `"schedules" is missing`,
		file(good) + "{}":                        "f:3:3: this is not valid JSON",
		file(good, good):                         `f:3:1: the schedule "a" is already defined at f:2:1`,
		file(good, "null"):                       `f:3:1: a schedule needs "name"`,
		file(good, `{"Cron": "hunter2"}`):        `f:3:2: unknown key "Cron"`,
		file(`{"keep": 1, "keep": 2}`):           `f:2:13: duplicate key "keep"`,
		file(`{"keep": "hunter2"}`):              `the value of "keep" must be a whole number`,
		file(`{"appArgs": [hunter2]}`):           "f:2:14: this is not valid JSON",
		file(`{"sparkProperties": {"a": null}}`): `the value of "a" must be a string`,
		file(`{"sparkProperties": {"a": "1", "a": "2"}}`):      `duplicate key "a"`,
		file(`{"name": "a", "cron": "@daily", "jitter": "5"}`): "must be durations",
	} {
		if _, err := parseScheduleFile("f", []byte(text)); err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %s", text, err, says)
		}
	}
}

func TestApplyChangesNothingUnlessTheWholeFileIsValid(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/schedules/good/diff":
			fmt.Fprint(w, `{"name":"good","revision":"4","changes":[{"field":"cron","old":"@hourly","new":"@daily"}]}`)
		case "/v1/schedules/bad/diff":
			http.Error(w, `{"message":"no such time"}`, http.StatusBadRequest)
		default:
			t.Errorf("%s %s was sent", r.Method, r.URL)
		}
	}))
	defer s.Close()
	apply := func(schedules string, flags ...string) (int, string) {
		path := filepath.Join(t.TempDir(), "f")
		if err := os.WriteFile(path, []byte(`{"schedules":[`+schedules+`]}`), 0o600); err != nil {
			t.Fatal(err)
		}
		return command(t, append([]string{"schedule", "apply", path, "--server", s.URL}, flags...)...)
	}
	const good = `{"name":"good","cron":"@daily"}`
	if code, out := apply(good + ",\n" + `{"name":"bad","cron":"x"}`); code == exitOK || !strings.Contains(out, "f:2:1: bad: no such time\nnothing was changed") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
	if code, out := apply(good, "--dry-run"); code != exitOK || !strings.Contains(out, "good would be changed\n  - cron: @hourly\n  + cron: @daily\n") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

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
		"update n --unset a --conf b=":               `{"sparkProperties":{"a":null,"b":""}}`,
		"update n --keep 2 -- --memory 2g /a.jar -v": `{"keep":2,"appResource":"/a.jar","appArgs":["-v"],"sparkProperties":{"spark.driver.memory":"2g"}}`,
	} {
		if code, out := command(t, strings.Fields("schedule "+line)...); code != exitOK {
			t.Errorf("%s: exit code %d:\n%s", line, code, out)
		} else if got := <-bodies; got != want {
			t.Errorf("%s: sent %s", line, got)
		}
	}
	for line, says := range map[string]string{
		"update n":                      "specify what to change",
		"update n m --keep 2":           "name one schedule",
		"update n --conf a=b --unset a": "both set and removed",
		"update n --unset a=b":          "without a value",
		"update n --arg a --no-args":    "only once",
		"update n -- --nope":            "unknown flag",
		"give n":                        "USER is missing",
		"apply":                         "FILE is missing",
		"apply no-such-file":            "no such file",
		"export --nope":                 "Unrecognized option",
	} {
		if code, out := command(t, strings.Fields("schedule "+line)...); code != exitUsage || !strings.Contains(out, says) {
			t.Errorf("%s: exit code %d, want it to say %q:\n%s", line, code, says, out)
		}
	}
}

func TestApplyAcceptsTheUneditedScheduleOfAnotherUser(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			http.Error(w, `{"message":"belongs to somebody else"}`, http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `{"name":"n","revision":"4","cron":"@daily","timezone":"UTC","overlap":"forbid","catchUpMs":0,"keep":10,
			"submission":{"appResource":"/a.jar","appArgs":[],"sparkProperties":{"spark.app.name":"a"},"environmentVariables":{}}}`)
	}))
	defer s.Close()
	t.Setenv("HA_DISPATCHER_SERVERS", s.URL)
	_, exported := command(t, "schedule", "export", "n")
	for file, says := range map[string]string{exported: "n is unchanged", strings.Replace(exported, "a.jar", "b.jar", 1): "somebody else"} {
		path := filepath.Join(t.TempDir(), "f")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, out := command(t, "schedule", "apply", path); (code == exitOK) != (file == exported) || !strings.Contains(out, says) {
			t.Errorf("exit code %d, want it to say %q:\n%s", code, says, out)
		}
	}
}
