package dispatcher

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/namedrun"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// fingerprintAfter returns the fingerprint of a sample job after a change.
func fingerprintAfter(t *testing.T, conf launch.DispatcherConf, change func(*launch.Submission)) []uint32 {
	t.Helper()
	sub := launch.Submission{
		AppResource: "http://repo/app.jar", MainClass: "App", Args: []string{"a", "b"}, ClientSparkVersion: "3.5.1",
		Properties: map[string]string{"spark.app.name": "load"}, Environment: map[string]string{},
	}
	change(&sub)
	d, _, err := launch.Describe(conf, sub)
	assert.NoError(t, err)
	return jobFingerprint(namedrun.Key("ann", "load"), d)
}

func TestAFingerprintTellsWhichPartOfAJobDiffers(t *testing.T) {
	s, _ := serviceWithQueue()
	set := func(key, value string) func(*launch.Submission) {
		return func(sub *launch.Submission) { sub.Properties[key] = value }
	}
	original := fingerprintAfter(t, s.cfg.Launch, func(*launch.Submission) {})
	assert.Equal(t, "the fingerprint that clusters have stored", fmt.Sprintf("%x", original),
		"[561a0af4 f905b90c df0e20ef 4351a2aa 359f7836 359f7836 359f7836 be20833d 359f7836]")
	for i, c := range []struct {
		want   string
		change func(*launch.Submission)
	}{
		{"application", func(sub *launch.Submission) { sub.AppResource = "http://repo/other.jar" }},
		{"class", func(sub *launch.Submission) { sub.MainClass = "Other" }},
		{"arguments", func(sub *launch.Submission) { sub.Args = []string{"ab", ""} }},
		{"environment", func(sub *launch.Submission) { sub.Environment["TABLE"] = "users" }},
		{"environment", set("spark.mesos.driverEnv.SPARK_TABLE", "users")},
		{"environment", set("spark.executorEnv.TABLE", "users")},
		{"environment", func(sub *launch.Submission) { sub.Environment["SPARK_EXECUTOR_URI"] = "http://repo/spark.tgz" }},
		{"", set("spark.mesos.dispatcher.driver.keepFor", "1h")},
		{"files", set("spark.jars", "http://repo/lib.jar")},
		{"resources", set("spark.executor.memory", "4g")},
		{"queue", set("spark.mesos.dispatcher.queue", "urgent")},
		{"properties", set("spark.etl.table", "users")},
		{"", set("spark.mesos.dispatcher.queue", "default")},
		{"", set("spark.app.name", "load, second try")},
		{"", set("spark.master", "mesos://other-node:7077")},
		{"", set("spark.submit.deployMode", "cluster")},
		{"", set("spark.mesos.task.labels", "team:etl")},
		{"", set("spark.mesos.driver.labels", `airflow.run:scheduled__2027-01-01T00\:00\:00+00\:00,airflow.dag:`+strings.Repeat("x", 250))},
		{"", func(sub *launch.Submission) { sub.ClientSparkVersion = "4.0.0" }},
		{"", func(sub *launch.Submission) { sub.Environment["SPARK_USER"] = "ann" }},
		{"", func(sub *launch.Submission) { sub.Environment["MESOS_SANDBOX"] = "/tmp" }},
	} {
		got := namedrun.Differences(original, fingerprintAfter(t, s.cfg.Launch, c.change))
		assert.Equal(t, fmt.Sprint("the differences after change ", i), strings.Join(got, ","), c.want)
	}
}
