package node_test

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

var unset = regexp.MustCompile(`,?"\w+":null`)

// compact returns JSON without the fields that are not set.
func compact(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	assert.NoError(t, err)
	return strings.ReplaceAll(unset.ReplaceAllString(string(text), ""), "{,", "{")
}

// TestContainersOfExecutorsReachMesos registers applications as the plug-in does, and
// checks the TaskInfo that arrives at the master. The embedded Mesos runs no containers.
// mesosutil tests the other settings.
func TestContainersOfExecutorsReachMesos(t *testing.T) {
	cfg := single(t)
	cfg.Backends, cfg.User = true, "spark"
	tasks := make(chan mesos.TaskInfo, 1000)
	localmesos.ForTest(t, localmesos.Options{Addr: cfg.Master}).SetFaults(localmesos.Faults{Call: func(c *scheduler.Call) localmesos.Action {
		for _, operation := range c.GetAccept().GetOperations() {
			for _, task := range operation.GetLaunch().GetTaskInfos() {
				tasks <- task
			}
		}
		return localmesos.Pass
	}})
	apps := start(t, cfg).RESTURL() + "/v1/apps"
	for name, c := range map[string]struct {
		properties map[string]string
		container  string
		labels     string
		program    string // default: Spark of the driver
	}{
		"none": {nil, `{"type":"MESOS"}`, `{}`, ``},
		"docker": {
			map[string]string{
				"spark.mesos.executor.docker.image": "spark:4", "spark.mesos.executor.docker.forcePullImage": "true",
				"spark.mesos.executor.docker.volumes": "/data:/mnt:ro,/tmp", "spark.mesos.executor.docker.portmaps": "31080:80:tcp",
				"spark.mesos.executor.docker.parameters": "init=true,net=bridge,cap-add=SYS_PTRACE", "spark.mesos.executor.home": "/spark",
			},
			`{"type":"DOCKER","volumes":[{"mode":"RO","container_path":"/mnt","host_path":"/data"}],` +
				`"docker":{"image":"spark:4","network":"BRIDGE","port_mappings":[{"host_port":31080,"container_port":80,"protocol":"tcp"}],` +
				`"parameters":[{"key":"init","value":"true"},{"key":"cap-add","value":"SYS_PTRACE"},{"key":"volume","value":"/tmp"}],"force_pull_image":true},` +
				`"network_infos":[{"name":"bridge"}]}`,
			`{}`, `/spark/./bin/spark-class`,
		},
		"labels-and-secrets": {
			map[string]string{
				"spark.mesos.task.labels": "team:a,cost:b", "spark.mesos.executor.secret.names": "/keys/db", "spark.mesos.executor.secret.filenames": "db.key",
			},
			`{"type":"MESOS","volumes":[{"mode":"RO","container_path":"db.key","source":{"type":"SECRET","secret":{"type":"REFERENCE","reference":{"name":"/keys/db"}}}}]}`,
			`{"labels":[{"key":"team","value":"a"},{"key":"cost","value":"b"}]}`, ``,
		},
	} {
		t.Run(name, func(t *testing.T) {
			body := compact(t, api.Application{
				ID: name, Name: name, DriverURL: "spark://CoarseGrainedScheduler@h:1", SparkHome: "/opt/spark", Properties: c.properties,
			})
			testutil.WaitUntil(t, "the application to be taken", func() bool {
				status, _ := do(t, http.MethodPost, apps, body)
				return status == http.StatusCreated || status == http.StatusOK
			})
			task := <-tasks
			for !strings.HasPrefix(task.Name, name+" ") { // of an earlier application
				task = <-tasks
			}
			if got := compact(t, task.Container); got != c.container {
				t.Errorf("container\n%s\nwant\n%s", got, c.container)
			}
			if got := compact(t, task.Labels); got != c.labels {
				t.Errorf("labels %s, want %s", got, c.labels)
			}
			program := c.program
			if program == "" {
				program = "/opt/spark/./bin/spark-class"
			}
			if got := task.Command.GetValue(); !strings.Contains(got, `exec "`+program+`"`) {
				t.Errorf("command %s, want %s", got, program)
			}
			if status, text := do(t, http.MethodDelete, apps+"/"+name, ""); status != http.StatusOK {
				t.Errorf("got %d %s, want 200", status, text)
			}
		})
	}
}
