package launch

import (
	"regexp"
	"strings"
	"testing"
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

func TestConfIsReadFromAMapOrAFile(t *testing.T) {
	properties := map[string]string{"spark.master": "m:1"}
	fromMap := NewConf(properties)
	clear(properties)
	fromFile, err := ReadConf(strings.NewReader("# the cluster\nspark.master  mesos://m:1\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []Conf{fromMap, fromFile} {
		if d, err := ParseDispatcherConf(c, ""); err != nil || d.Master != "m:1" {
			t.Errorf("master = %q, %v, want m:1", d.Master, err)
		}
	}
	if _, err := ReadConf(strings.NewReader(`spark.master \u12`)); err == nil {
		t.Error("a broken escape was accepted")
	}
	for _, c := range []Conf{{}, NewConf(nil)} {
		_, err = ParseDispatcherConf(c, "")
		wantInvalid(t, err, "spark.master")
	}
}
