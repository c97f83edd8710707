package backend

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func settingsOf(t testing.TB, change func(*Context), pairs ...string) *Settings {
	t.Helper()
	sc := Context{AppName: "app", SparkHome: "/opt/spark", Conf: props(pairs...)}
	if change != nil {
		change(&sc)
	}
	s, err := ParseSettings(sc)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// The lines are those that the classes of Spark 3.5.1 gave, but for exec.
func TestExecutorCommandMatchesSpark(t *testing.T) {
	spec := ExecutorSpec{AppID: "FW", ExecutorID: "0", Host: "h1", Cores: 5}
	const tail = " --driver-url spark://CoarseGrainedScheduler@dhost:34041 --executor-id 0 --cores 5 --app-id FW"
	const class = "org.apache.spark.executor.CoarseGrainedExecutorBackend"
	for _, c := range []struct {
		name   string
		conf   []string
		change func(*Context)
		spec   func(*ExecutorSpec)
		want   string
	}{
		{"home and library path", []string{"spark.executor.extraLibraryPath", "/lib"}, nil, nil,
			`LD_LIBRARY_PATH="/lib:$LD_LIBRARY_PATH" "/opt/spark/./bin/spark-class" ` + class + tail + " --hostname h1"},
		{"home alone begins with a blank", nil, nil, nil, ` "/opt/spark/./bin/spark-class" ` + class + tail + " --hostname h1"},
		{"home of the executors", []string{"spark.mesos.executor.home", "/e//spark/"}, nil, nil, ` "/e/spark/./bin/spark-class" ` + class + tail + " --hostname h1"},
		{"URI and named network", []string{"spark.executor.uri", "hdfs:///spark-3.5.1-bin.tgz", "spark.mesos.network.name", "n"}, nil, nil,
			`cd spark-3*;  ./bin/spark-class ` + class + tail},
		{"URI of the driver's environment", nil, func(c *Context) { c.ExecutorURI = "/x/s.tgz" }, nil,
			`cd s*;  ./bin/spark-class ` + class + tail + " --hostname h1"},
		{"Spark 2", nil, func(c *Context) { c.SparkVersion = "2.2.0" }, nil,
			` "/opt/spark/./bin/spark-class" ` + class + " --driver-url spark://CoarseGrainedScheduler@dhost:34041 --executor-id 0 --hostname h1 --cores 5 --app-id FW"},
		{"Spark 2, named network", []string{"spark.mesos.network.name", "n"}, func(c *Context) { c.SparkVersion = "2.2.0" }, nil,
			` "/opt/spark/./bin/spark-class" ` + class + " --driver-url spark://CoarseGrainedScheduler@dhost:34041 --executor-id 0 --hostname 0.0.0.0 --cores 5 --app-id FW"},
		{"resource profile", nil, nil, func(e *ExecutorSpec) { e.Profile = 3 },
			` "/opt/spark/./bin/spark-class" ` + class + tail + " --hostname h1 --resourceProfileId 3"},
		{"a host that is a command", nil, nil, func(e *ExecutorSpec) { e.Host = "h;rm" },
			` "/opt/spark/./bin/spark-class" ` + class + tail + ` --hostname "h;rm"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := spec
			if c.spec != nil {
				c.spec(&e)
			}
			command, err := settingsOf(t, c.change, c.conf...).Command(e)
			if err != nil {
				t.Fatal(err)
			}
			value := strings.TrimPrefix(command.GetValue(), taskuser.DefaultHome)
			if i := strings.LastIndex(value, "\n"); i >= 0 { // what prepares the start comes first
				value = value[i+1:]
			}
			line, program, replaced := strings.Cut(value, "exec ")
			if got := line + program; got != c.want || !replaced {
				t.Errorf("\n%q, want\n%q", got, c.want)
			}
		})
	}
}

func TestExecutorEnvironmentMatchesSpark(t *testing.T) {
	s := settingsOf(t, func(c *Context) { c.User = "me" },
		"spark.executor.extraClassPath", "/cp", "spark.executor.defaultJavaOptions", "-Dd", "spark.executor.extraJavaOptions", "-Da={{APP_ID}} -De={{EXECUTOR_ID}}",
		"spark.executor.memory", "2g", "spark.executorEnv.B", "2", "spark.executorEnv.A", "1", "spark.task.cpus", "3")
	command, err := s.Command(ExecutorSpec{AppID: "FW", ExecutorID: "7", AgentID: "a", Logs: map[string]string{"stdout": "http://m"}})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, v := range command.Environment.Variables {
		got = append(got, v.Name+"="+v.GetValue())
	}
	want := []string{"SPARK_EXECUTOR_CLASSPATH=/cp", "SPARK_EXECUTOR_OPTS=-Dd -Da=FW -De=7", "A=1", "B=2", "OMP_NUM_THREADS=3",
		"SPARK_EXECUTOR_ATTRIBUTE_AGENT_ID=a", "SPARK_EXECUTOR_ATTRIBUTE_APP_ID=FW", "SPARK_EXECUTOR_ATTRIBUTE_EXECUTOR_ID=7",
		"SPARK_EXECUTOR_ATTRIBUTE_LOG_FILES=stdout,stderr", "SPARK_EXECUTOR_MEMORY=2048m", "SPARK_LOG_URL_STDOUT=http://m", "SPARK_USER=me"}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%q\nwant %q", got, want)
	}
	bare, _ := settingsOf(t, nil).Command(ExecutorSpec{HeapMiB: 512})
	v, there := variable(bare, "SPARK_EXECUTOR_OPTS")
	assert.Equal(t, "SPARK_EXECUTOR_OPTS without options", v, "")
	assert.Equal(t, "SPARK_EXECUTOR_OPTS is set", there, true)
	if v, _ := variable(bare, "SPARK_EXECUTOR_MEMORY"); v != "512m" {
		t.Errorf("heap of the profile: %s", v)
	}
}

// Properties on the left, and the part of the task that Mesos gets for them on the right.
func TestExecutorTaskMatchesSpark(t *testing.T) {
	const docker, secret = "spark.mesos.executor.docker.", "spark.mesos.executor.secret."
	for _, c := range []struct{ conf, want string }{
		{"", `"name":"app 7"`},
		{"spark.mesos.task.labels=mesos:test,label:test", `"labels":{"labels":[{"key":"mesos","value":"test"},{"key":"label","value":"test"}]}`},
		{"spark.mesos.extra.cores=3", "--cores 5 "}, // advertised, and not taken
		{"spark.executor.uri=a.tgz", `"uris":[{"value":"a.tgz","cache":false}]`},
		{"spark.executor.uri=a.tgz spark.mesos.uris=b,c spark.mesos.fetcherCache.enable=true", `"uris":[{"value":"a.tgz","cache":true},{"value":"b","cache":true},{"value":"c","cache":true}]`},
		{docker + "image=test", `"container":{"type":"DOCKER"`},
		{docker + "image=test spark.mesos.containerizer=mesos", `"container":{"type":"MESOS"`},
		{docker + "image=test " + docker + "forcePullImage=true", `"force_pull_image":true`},
		{docker + "image=test " + docker + "volumes=/host:/container:ro", `"volumes":[{"mode":"RO","container_path":"/container","host_path":"/host"}]`},
		{docker + "image=test " + docker + "portmaps=8080:80:tcp spark.mesos.network.name=bridge", `"docker":{"image":"test","network":"BRIDGE","port_mappings":[{"host_port":8080,"container_port":80,"protocol":"tcp"}]`},
		{"spark.mesos.network.name=net spark.mesos.network.labels=k1:v1", `"name":"net","labels":{"labels":[{"key":"k1","value":"v1"}]}`},
		{secret + "names=/a,/b " + secret + "envkeys=A,B", `{"name":"B","type":"SECRET","secret":{"type":"REFERENCE","reference":{"name":"/b"}}}`},
		{secret + "values=user,key " + secret + "envkeys=A,B", `{"name":"B","type":"SECRET","secret":{"type":"VALUE","value":{"data":"a2V5"}}}`},
		{secret + "names=/a,/b " + secret + "filenames=/fa,/fb", `"container_path":"/fb","source":{"type":"SECRET","secret":{"type":"REFERENCE","reference":{"name":"/b"}}}`},
		{secret + "values=user,key " + secret + "filenames=/fa,/fb", `"container_path":"/fb","source":{"type":"SECRET","secret":{"type":"VALUE","value":{"data":"a2V5"}}}`},
	} {
		s := settingsOf(t, nil, pairs(c.conf)...)
		task, err := s.taskInfo(&plannedLaunch{Number: 7, Cores: 2}, &acceptedOffer{Host: "h"}, &fsm.Framework{ID: "FW"}, s.Command)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(task); err != nil || !strings.Contains(string(got), c.want) {
			t.Errorf("%s:\n%s, %v\nlacks %s", c.conf, got, err, c.want)
		}
	}
}

func TestSettingsThatCannotBeUsedAreNamed(t *testing.T) {
	for _, c := range []struct{ key, value, says string }{
		{"spark.mesos.coarse.shutdownTimeout", "-1", "spark.mesos.coarse.shutdownTimeout must be >= 0"},
		{"spark.executor.cores", "0", "whole number from 1"},
		{"spark.executor.cores", "many", "spark.executor.cores"},
		{"spark.cores.max", "-3", "whole number from 1"},
		{"spark.mesos.gpus.max", "-1", "from 0"},
		{"spark.executor.resource.gpu.amount", "0.5", "spark.executor.resource.gpu.amount"},
		{"spark.executor.resource.mem.amount", "5", "spark.executor.memory"},
		{"spark.mesos.extra.cores", "1.5", "spark.mesos.extra.cores"},
		{"spark.executor.memory", "lots", "memory size"},
		{"spark.executor.memory", "1k", "at least 1 MiB"},
		{"spark.mesos.constraints", "a", "constraint"},
		{"spark.blockManager.port", "70000", "spark.blockManager.port"},
		{"spark.mesos.task.labels", "incorrect:label:here", "label"},
		{"spark.mesos.executor.docker.volumes", "a:b:c:d", "volume"},
		{"spark.mesos.executor.secret.names", "a", ""},
		{"spark.mesos.executor.home", `/a"; rm`, "double quotes"},
		{"spark.executor.uri", "--x.tgz", "cannot derive the Spark directory"},
		{"spark.mesos.role", "a//b", "role"},
		{"spark.mesos.driver.failoverTimeout", "1000000001", "seconds"},
		{"spark.security.credentials.renewalRatio", "0", "spark.security.credentials.renewalRatio"},
		{"spark.executor.memoryOverheadFactor", "0", "spark.executor.memoryOverheadFactor"},
		{"spark.executor.memoryOverheadFactor", "2000000", "spark.executor.memoryOverheadFactor"},
		{"spark.executor.memory", "2048t", "spark.executor.memory"},
		{"spark.mesos.driver.failoverTimeout", "-1", "seconds"},
		{"spark.shuffle.service.port", "0", "from 1"},
		{"spark.executorEnv.A=B", "x", "name of an environment variable must not"},
		{"spark.security.credentials.renewalRatio", "2", "spark.security.credentials.renewalRatio"},
		{"spark.security.credentials.retryWait", "soon", "spark.security.credentials.retryWait"},
	} {
		t.Run(c.key+"="+c.value, func(t *testing.T) {
			_, err := ParseSettings(contextWith(c.key, c.value))
			var wrong *InvalidError
			if c.says == "" {
				if err != nil {
					t.Errorf("secrets without a destination: %v", err)
				}
				return
			}
			if !errors.As(err, &wrong) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got error %v, want an InvalidError containing %q", err, c.says)
			}
		})
	}
	t.Run("all at once", func(t *testing.T) {
		_, err := ParseSettings(Context{Conf: map[string]string{"spark.cores.max": "x", "spark.mesos.gpus.max": "y"}})
		for _, key := range []string{"spark.app.name", "spark.cores.max", "spark.mesos.gpus.max"} {
			assert.ErrorContains(t, err, key)
		}
	})
	t.Run("no home", func(t *testing.T) {
		_, err := ParseSettings(Context{AppName: "a", Conf: props()})
		if err == nil || !strings.Contains(err.Error(), "Executor Spark home `spark.mesos.executor.home` is not set!") {
			t.Errorf("ParseSettings = %v, want an error that spark.mesos.executor.home is not set", err)
		}
	})
}

func TestExecutorMemoryIncludesOverhead(t *testing.T) {
	for _, c := range []struct {
		conf []string
		want int64
	}{
		{nil, 1408}, {[]string{"spark.executor.memory", "512m"}, 896}, {[]string{"spark.executor.memory", "4096"}, 4505},
		{[]string{"spark.executor.memory", "1g", "spark.mesos.executor.memoryOverhead", "512"}, 1536},
		{[]string{"spark.executor.memory", "10g", "spark.executor.memoryOverheadFactor", "0.2"}, 12288},
	} {
		if got := settingsOf(t, nil, c.conf...).MemoryMiB; got != c.want {
			t.Errorf("%v: %d, want %d", c.conf, got, c.want)
		}
	}
}

func fineSettings(t testing.TB, sc Context, pairs ...string) *Settings {
	t.Helper()
	sc.AppName, sc.Conf = "app", props(pairs...)
	set, err := parseSettings(sc, fineGrained)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// The same for the executor of fine-grained tasks.
func TestFineGrainedExecutorMatchesSpark(t *testing.T) {
	const program, docker = "bin/spark-class org.apache.spark.executor.MesosExecutorBackend", "spark.mesos.executor.docker."
	for _, c := range []struct{ conf, want string }{
		{"", `"value":" /opt/spark/` + program},
		{"spark.mesos.executor.home=/home", `"value":" /home/` + program},
		{"spark.executor.extraLibraryPath=/lib", `"value":"LD_LIBRARY_PATH=\"/lib:$LD_LIBRARY_PATH\" /opt/spark/` + program},
		{"spark.executor.uri=hdfs:///test-app-1.0.0.tgz", `"value":"cd test-app-1*;  ./` + program},
		{"spark.executor.uri=a.tgz spark.mesos.uris=b spark.mesos.fetcherCache.enable=true", `"uris":[{"value":"a.tgz","cache":false},{"value":"b","cache":false}]`},
		{"spark.executor.extraJavaOptions=-D{{APP_ID}}/{{EXECUTOR_ID}}", `"value":"-DFW/s1"`},
		{docker + "image=test " + docker + "volumes=/d:ro", `"volumes":[{"mode":"RO","container_path":"/d","host_path":".volume-0"}],"docker":{"image":"test"`},
	} {
		set := fineSettings(t, Context{SparkHome: "/opt/spark"}, pairs(c.conf)...)
		info, _, err := set.agentExecutor(set.AgentExecutor, AgentExecutorSpec{"FW", "s1", "hosts1"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		line, setsHome := strings.CutPrefix(info.Command.GetValue(), taskuser.DefaultHome)
		assert.Equal(t, "it sets HOME", setsHome, true)
		info.Command.Value = &line
		got, err := json.Marshal(info)
		if err != nil || !strings.Contains(string(got), c.want) {
			t.Errorf("%s:\n%s, %v\nlacks %s", c.conf, got, err, c.want)
		}
	}
}

// An executor cannot get the properties for this connection through the connection.
func TestExecutorsGetWhatTheyNeedToReachTheirDriver(t *testing.T) {
	command, err := settingsOf(t, nil,
		"spark.authenticate", "true", "spark.authenticate.secret", "s3cret", "spark.network.crypto.enabled", "true",
		"spark.rpc.askTimeout", "9s", "spark.ssl.rpc.enabled", "true", "spark.ssl.rpc.keyStore", `/a "b"\c`,
		"spark.ssl.rpc.keyStorePassword", "pa55", "spark.ssl.ui.keyPassword", "other", "spark.hadoop.x", "y",
		"spark.executor.extraJavaOptions", "-Da").Command(ExecutorSpec{})
	if err != nil {
		t.Fatal(err)
	}
	options, _ := variable(command, "SPARK_EXECUTOR_OPTS")
	read, err := sparkconf.JavaProperties(options)
	if err != nil || read["spark.ssl.rpc.keyStore"] != `/a "b"\c` {
		t.Errorf("properties in SPARK_EXECUTOR_OPTS = %v, %v, want spark.ssl.rpc.keyStore=%s", read, err, `/a "b"\c`)
	}
	want := "-Dspark.authenticate=true -Dspark.network.crypto.enabled=true -Dspark.rpc.askTimeout=9s -Dspark.ssl.rpc.enabled=true "
	if !strings.HasSuffix(options, " -Da") {
		t.Errorf("the options: got %q, want -Da at their end", options)
	}
	assert.Contains(t, options, want[:len(want)-1])
	assert.NotContains(t, options, "hadoop")
	for name, value := range map[string]string{"_SPARK_AUTH_SECRET": "s3cret", "_SPARK_SSL_RPC_KEY_STORE_PASSWORD": "pa55"} {
		if got, _ := variable(command, name); got != value {
			t.Errorf("%s is %q", name, got)
		}
	}
	for _, secret := range []string{"s3cret", "pa55", "other"} {
		if strings.Contains(options+command.GetValue(), secret) {
			t.Errorf("%s is on the command line", secret)
		}
	}
	if _, given := variable(command, "_SPARK_SSL_RPC_KEY_PASSWORD"); given {
		t.Error("a password that is not set is in the environment")
	}
}

func TestTheInitialExecutorTotalFollowsTheSettings(t *testing.T) {
	for _, c := range []struct {
		conf []string
		want int64
	}{
		{nil, fsm.Unlimited},
		{[]string{"spark.executor.instances", "2"}, 2},
		{[]string{"spark.executor.instances", "2", "spark.dynamicAllocation.enabled", "true"}, 0},
	} {
		if got := settingsOf(t, nil, c.conf...).InitialTotal; got != c.want {
			t.Errorf("%v: %d, want %d", c.conf, got, c.want)
		}
	}
}

func TestAnExecutorsSetupFollowsItsProperties(t *testing.T) {
	command := func(conf string) *mesos.CommandInfo {
		s := settingsOf(t, func(c *Context) { c.User = "ann" }, pairs(conf)...)
		return assert.Must(s.Command(ExecutorSpec{AppID: "app", ExecutorID: "0"}))
	}
	user, _ := variable(command("spark.executorEnv.SPARK_USER=bob"), "SPARK_USER")
	assert.Equal(t, "SPARK_USER", user, "bob")
	assert.Contains(t, command("").GetValue(), "SharedArchiveFile")
	assert.NotContains(t, command("spark.executor.extraJavaOptions=-Xshare:off").GetValue(), "SharedArchiveFile")
	assert.NotContains(t, command("spark.mesos.executor.docker.image=i spark.mesos.executor.home=$SPARK_HOME").GetValue(), "$start")
	links := settingsOf(t, nil, "spark.mesos.proxy.baseURL", "http://ui").logLinks(mesosapi.TaskFile{AgentID: "s1"}, nil)
	assert.Contains(t, links["sandbox"], "http://ui", "s1")
}

func TestTuneExecutorAdjustsWhicheverCommandIsUsed(t *testing.T) {
	own := func(e ExecutorSpec) (*mesos.CommandInfo, error) {
		return &mesos.CommandInfo{Value: new(fmt.Sprint("work --cores ", e.Cores))}, nil
	}
	for name, command := range map[string]CommandBuilder{"Spark's": nil, "the program's": own} {
		t.Run(name, func(t *testing.T) {
			s := suiteWith(t, func(c *Config) {
				c.Command = command
				c.TuneExecutor = func(e *ExecutorSpec) { e.Cores = 77 }
			})
			s.offer(offerOf("1", execMem, 1))
			assert.Contains(t, commandOf(s.launched("o1")[0]), "--cores 77")
		})
	}
}
