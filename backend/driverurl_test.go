package backend

import (
	"errors"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAnExplicitDriverURLIsValidatedAndUsedUnchanged(t *testing.T) {
	for text, host := range map[string]string{
		"spark://CoarseGrainedScheduler@h1:7000":                    "h1",
		"spark://Other@[::1]:1":                                     "::1",
		"spark://CoarseGrainedScheduler@h1":                         "",
		"spark://CoarseGrainedScheduler@h1:0":                       "",
		"spark://CoarseGrainedScheduler@h1:70000":                   "",
		"spark://h1:7000":                                           "",
		"http://CoarseGrainedScheduler@h1:7000":                     "",
		"spark://a:b@h1:7000":                                       "",
		"spark://a@h1:7000/path":                                    "",
		"spark://a@h1:7000?q":                                       "",
		"spark://a@:7000":                                           "",
		"\x00":                                                      "",
		"spark://" + strings.Repeat("a", maxDriverURL) + "@h1:7000": "",
	} {
		s, err := ParseSettings(Context{AppName: "a", SparkHome: "/s", DriverURL: text})
		var invalid *InvalidError
		switch {
		case host == "" && (!errors.As(err, &invalid) || invalid.Key != "DriverURL"):
			t.Errorf("driver URL %.60q: got error %v, want an InvalidError for DriverURL", text, err)
		case host != "" && err != nil:
			t.Errorf("the valid driver URL %q was refused: %v", text, err)
		case host != "" && (s.driverURL != text || s.Framework.Hostname != host):
			t.Errorf("driver URL %q became %q with host %q, want it unchanged with host %q", text, s.driverURL, s.Framework.Hostname, host)
		}
	}
	state := fsm.New()
	c, err := New(Config{State: state, Log: &fake.Log{State: state}, Master: "m:5050", Context: Context{AppName: "a", SparkHome: "/s", DriverURL: "spark://x@h:1"}})
	if err != nil {
		t.Fatal(err) // neither spark.driver.host nor .port is needed
	}
	cmd, err := c.Settings().Command(ExecutorSpec{ExecutorID: "0", Host: "agent", Cores: 1})
	if err != nil || !strings.Contains(cmd.GetValue(), "--driver-url spark://x@h:1 ") {
		t.Errorf("Command = %v, %v, want it to contain --driver-url spark://x@h:1", cmd, err)
	}
}
