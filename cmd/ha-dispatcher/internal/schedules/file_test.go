package schedules

import (
	"bytes"
	"encoding/binary"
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
	if err := writeFile(&file, fileSchedule{Name: "n", NewSchedule: want}); err != nil {
		t.Fatal(err)
	}
	windows := "\ufeff" + strings.ReplaceAll(file.String(), "\n", "\r\n")
	wide, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(windows)))
	for _, data := range [][]byte{file.Bytes(), []byte(windows), wide} {
		if got, err := parseFile("f", data); err != nil || len(got) != 1 || !reflect.DeepEqual(got[0].NewSchedule, want) {
			t.Errorf("%q: got %+v, %v, want only %+v", data, got, err, want)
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
		file(`{"name": "a"}`):                                  `needs "name" and "cron"`,
		file(`{"name": "..", "cron": "@daily"}`):               "begins with a letter",
		file(`{"name": "a", "cron": "@daily", "keep": 0}`):     "at least 1",
		file(`{"name": "a", "cron": "@daily", "jitter": "5"}`): "must be durations",
	} {
		if _, err := parseFile("f", []byte(text)); err == nil || !strings.Contains(err.Error(), says) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %s", text, err, says)
		}
	}
}

func TestSizesAndDurationsHaveTheSyntaxOfFlags(t *testing.T) {
	const file = `{"schedules": [{"name": "n", "cron": "@daily", "catchUp": "2d", "jitter": "1 min 30 s",
		"sparkProperties": {"spark.driver.memory": "1.5 GiB"}}]}`
	got, err := parseFile("f", []byte(file))
	if err != nil {
		t.Fatal(err)
	}
	if s := got[0]; *s.CatchUpMs != 48*3_600_000 || s.JitterMs != 90_000 || s.Submission.SparkProperties["spark.driver.memory"] != "1536m" {
		t.Errorf("got %d ms, %d ms and %v, want 2 days, 90 seconds and 1536m", *s.CatchUpMs, s.JitterMs, s.Submission.SparkProperties)
	}
	if _, err := parseFile("f", []byte(strings.Replace(file, "2d", "213504d", 1))); err == nil {
		t.Error("got no error, want one for a duration that overflows")
	}
}
