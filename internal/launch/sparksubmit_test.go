package launch

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// People send Python applications to Spark's standalone master in this form, because its own
// spark-submit refuses to.
func TestASubmissionOfSparkSubmitIsUnwrapped(t *testing.T) {
	type want struct {
		resource, class string
		args            []string
		p               props
	}
	for name, tc := range map[string]struct {
		resource string
		args     []string
		want     want
	}{
		"the script twice":      {"file:/srv/app.py", []string{"/srv/app.py", "2024-01-31"}, want{"file:/srv/app.py", "", []string{"2024-01-31"}, nil}},
		"encoded":               {"file:/srv/my%20app.py", []string{"/srv/my app.py"}, want{"file:/srv/my%20app.py", "", nil, nil}},
		"by its name":           {"https://h/app.py?sig=x", []string{"app.py", "1"}, want{"https://h/app.py?sig=x", "", []string{"1"}, nil}},
		"only as an argument":   {"", []string{"/srv/app.py", "1"}, want{"/srv/app.py", "", []string{"1"}, nil}},
		"only as the resource":  {"/srv/app.py", []string{"2024-01-31", "x"}, want{"/srv/app.py", "", []string{"2024-01-31", "x"}, nil}},
		"no arguments":          {"/srv/app.py", nil, want{"/srv/app.py", "", nil, nil}},
		"with a jar":            {"/srv/dep.jar", []string{"/srv/app.py"}, want{"/srv/app.py", "", nil, props{"spark.jars": "/srv/dep.jar"}}},
		"with a zip of modules": {"/srv/lib.zip", []string{"http://h/app.py"}, want{"http://h/app.py", "", nil, props{"spark.submit.pyFiles": "/srv/lib.zip"}}},
		"with short options": {
			"/a.py", []string{"-c", "spark.x=c", "--verbose", "/a.py"}, want{"/a.py", "", nil, props{"spark.x": "c"}},
		},
		"with options": {
			"/srv/app.jar", []string{"--class", "org.example.App", "--conf", "spark.x=a=b", "--executor-memory=2g", "--supervise", "--master", "spark://m:7077", "/srv/app.jar", "--class", "x"},
			want{"/srv/app.jar", "org.example.App", []string{"--class", "x"}, props{"spark.x": "a=b", "spark.executor.memory": "2g", "spark.driver.supervise": "true"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := submission(nil)
			s.AppResource, s.MainClass, s.Args = tc.resource, sparkSubmitClass, tc.args
			d := describe(t, home(t), s)
			if diff := cmp.Diff([]any{tc.want.resource, tc.want.class, len(tc.want.args)}, []any{d.AppResource, d.MainClass, len(d.Args)}); diff != "" {
				t.Errorf("resource, class and number of arguments (-want +got):\n%s", diff)
			}
			for i, a := range tc.want.args {
				if d.Args[i] != a {
					t.Errorf("argument %d = %q, want %q", i, d.Args[i], a)
				}
			}
			for k, v := range tc.want.p {
				if d.Property(k) != v {
					t.Errorf("%s is %q, want %q", k, d.Property(k), v)
				}
			}
		})
	}
	for _, args := range [][]string{{"--properties-file", "x", "/a.py"}, {"--name"}, {"--conf", "x", "/a.py"}, {"other.py"}} {
		s := submission(nil)
		s.MainClass, s.Args = sparkSubmitClass, args
		_, _, err := Describe(home(t), s)
		wantInvalid(t, err, "appArgs")
	}
}

func TestACallOfSparkSubmitNeedsNoProperties(t *testing.T) {
	d := describe(t, home(t), Submission{AppResource: "/a.py", MainClass: sparkSubmitClass, Args: []string{"--name", "x", "/a.py"}})
	assert.Equal(t, "the name", d.Name, "x")
}

func TestTheSentResourceJoinsTheOtherDependencies(t *testing.T) {
	for _, c := range []struct{ option, key, listed, sent string }{
		{"--jars", "spark.jars", "/listed.jar", "/sent.jar"},
		{"--py-files", "spark.submit.pyFiles", "/listed.zip", "/sent.zip"},
		{"--files", "spark.files", "/listed.txt", "/sent.txt"},
	} {
		s := submission(nil)
		s.AppResource, s.MainClass = c.sent, sparkSubmitClass
		s.Args = []string{c.option, c.listed, "/app.py"}
		assert.Equal(t, c.key, describe(t, home(t), s).Property(c.key), c.listed+","+c.sent)
	}
}

func TestOnlySparksServersNeedNoFile(t *testing.T) {
	for class, server := range sparkconf.Servers {
		s := Submission{MainClass: class, Properties: map[string]string{server.PortKey: "31002"}}
		command := task(t, DispatcherConf{}, s).Command
		assert.Contains(t, command.GetValue(), "--class "+class, " spark-internal")
		assert.Equal(t, "files to fetch", len(command.URIs), 0)
		assert.Elements(t, "reserved ports", describe(t, DispatcherConf{}, s).Ports, []uint64{31002})

		s.Properties[server.PortKey] = "0"
		_, _, err := Describe(DispatcherConf{}, s)
		assert.ErrorContains(t, err, "expected a port number")
	}
	_, _, err := Describe(DispatcherConf{}, Submission{MainClass: "org.example.App"})
	assert.ErrorContains(t, err, "the application's file is missing")
}

func TestTheServicePortIsAServersOrElseTheFirstReservedOne(t *testing.T) {
	const connect = "org.apache.spark.sql.connect.service.SparkConnectServer"
	for want, job := range map[uint64]struct{ class, key, value string }{
		15002: {connect, "spark.x", "1"},
		31002: {connect, "spark.connect.grpc.binding.port", "31002"},
		10000: {"org.apache.spark.sql.hive.thriftserver.HiveThriftServer2", "spark.x", "1"},
		31005: {"Own", KeyDriverPorts, "31005,31001"},
		0:     {"Own", "spark.x", "1"},
	} {
		s := Submission{AppResource: "/a.jar", MainClass: job.class, Properties: map[string]string{job.key: job.value}}
		assert.Equal(t, "the port", describe(t, DispatcherConf{}, s).ServicePort(), want)
	}
}

func TestAServerWhosePortIsSetInAnotherWayIsNotSaidToHaveTheDefault(t *testing.T) {
	const thrift, key = "org.apache.spark.sql.hive.thriftserver.HiveThriftServer2", "spark.hadoop.hive.server2.thrift.port"
	for _, s := range []Submission{
		{Args: []string{"--hiveconf", "hive.server2.thrift.port=31002"}},
		{Properties: map[string]string{"spark.hive.server2.thrift.port": "31002"}},
		{Properties: map[string]string{"spark.mesos.driverEnv.HIVE_SERVER2_THRIFT_PORT": "31002"}},
		{Environment: map[string]string{"HIVE_SERVER2_THRIFT_PORT": "31002"}},
	} {
		s.MainClass = thrift
		_, _, err := Describe(DispatcherConf{}, s)
		assert.ErrorContains(t, err, key)
		s.AppResource = "/a.jar"
		assert.Equal(t, "the port of a server with a jar", describe(t, DispatcherConf{}, s).ServicePort(), 0)
	}
	_, _, err := Describe(DispatcherConf{DriverDefaults: map[string]string{key: "31002"}}, Submission{MainClass: thrift})
	assert.ErrorContains(t, err, "set it in the submission")
}

func TestAThriftServerInHTTPModeIsNotSaidToHaveItsBinaryPort(t *testing.T) {
	for _, s := range []Submission{
		{Args: []string{"--hiveconf", "hive.server2.transport.mode=http"}},
		{Properties: map[string]string{"spark.hadoop.hive.server2.transport.mode": "HTTP"}},
	} {
		s.MainClass = "org.apache.spark.sql.hive.thriftserver.HiveThriftServer2"
		assert.Equal(t, "the port", describe(t, DispatcherConf{}, s).ServicePort(), 0)
	}
}
