package launch

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

func TestSecretsStayOutOfTheCommandLineUnlessAskedFor(t *testing.T) {
	changed := home(t)
	changed.HideSecrets = false
	for name, c := range map[string]struct {
		conf  DispatcherConf
		shown bool
	}{
		"literal":                  {DispatcherConf{Master: "m:1", SparkHome: "/s"}, false},
		"literal with a pattern":   {DispatcherConf{Master: "m:1", SparkHome: "/s", Redaction: regexp.MustCompile("password")}, false},
		"empty pattern":            {DispatcherConf{Master: "m:1", SparkHome: "/s", Redaction: regexp.MustCompile("")}, true},
		"turned off by a property": {conf(t, props{"spark.master": "m:1", "spark.home": "/s", KeyHideSecrets: "false"}), true},
		"turned off after parsing": {changed, true},
	} {
		if l := line(t, c.conf, submission(props{"spark.my.password": "hunter2"})); strings.Contains(l, "hunter2") != c.shown {
			t.Errorf("%s: command line = %q, want the secret shown: %t", name, l, c.shown)
		}
	}
}

func TestADispatcherWithoutAMasterIsInvalid(t *testing.T) {
	_, err := ParseDispatcherConf(sparkconf.New(nil), "")
	wantInvalid(t, err, "spark.master")
}
