package node_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestHostingIsRefusedWithAWrongConfiguration(t *testing.T) {
	for key, value := range map[string]string{
		"spark.mesos.dispatcher.app.failoverTimeout": "100ms",
		"spark.mesos.dispatcher.app.max":             "0",
	} {
		cfg := single(t)
		cfg.Backends, cfg.Spark = true, sparkconf.New(map[string]string{key: value})
		if err := refused(t, cfg); !strings.Contains(err.Error(), key) {
			t.Errorf("%s=%s: got %v, want an error with %q", key, value, err, key)
		}
	}
}

// TestApplicationsCanRegisterWhileMesosIsDown checks that an application is accepted, and that its
// status explains why nothing happens. Client errors are named.
func TestApplicationsCanRegisterWhileMesosIsDown(t *testing.T) {
	cfg := single(t)
	cfg.Backends, cfg.User = true, "spark"
	n := start(t, cfg)
	app := `{"id":"pi","name":"pi","driverUrl":"spark://CoarseGrainedScheduler@h:1","sparkHome":"/s","properties":{}}`
	testutil.WaitUntil(t, "an application to be taken", func() bool {
		status, _ := do(t, http.MethodPost, n.RESTURL()+"/v1/apps", app)
		return status == http.StatusCreated || status == http.StatusOK
	})
	var st api.AppStatus
	testutil.WaitUntil(t, "the reason why nothing happens", func() bool {
		_, body := get(t, n.RESTURL()+"/v1/apps/pi")
		if err := json.Unmarshal([]byte(body), &st); err != nil {
			t.Fatalf("decoding %s: %v", body, err)
		}
		return strings.Contains(st.Problem, "refused") && st.LeaderURL != "" // the node publishes its addresses meanwhile
	})
	assert.Equal(t, "State", st.State, api.AppStarting)
	assert.Equal(t, "User", st.User, "spark")
	assert.Equal(t, "Leader", st.Leader, "n1")
	assert.Equal(t, "LeaderURL", st.LeaderURL, n.RESTURL())
	assert.Equal(t, "FailoverTimeoutMs", st.FailoverTimeoutMs, 600_000)
	for wrong, body := range map[string]string{
		"spark.cores.max": strings.Replace(app, `"properties":{}`, `"properties":{"spark.cores.max":"many"}`, 1),
		"driverUrl":       strings.Replace(app, "spark://", "http://", 1),
		"user":            strings.Replace(app, `"name"`, `"user":"root","name"`, 1),
	} {
		if status, text := do(t, http.MethodPost, n.RESTURL()+"/v1/apps", body); status != http.StatusBadRequest || !strings.Contains(text, wrong) {
			t.Errorf("%s: got %d %s, want 400 with %q", wrong, status, text, wrong)
		}
	}
	if status, text := do(t, http.MethodDelete, n.RESTURL()+"/v1/apps/pi", ""); status != http.StatusOK {
		t.Errorf("got %d %s, want 200", status, text)
	}
	// A framework may be left in Mesos, so Mesos must be asked.
	localmesos.ForTest(t, localmesos.Options{Addr: cfg.Master})
	testutil.WaitUntil(t, "its end", func() bool {
		_, body := get(t, n.RESTURL()+"/v1/apps/pi")
		return strings.Contains(body, `"STOPPED"`)
	})
}

func TestTheNodesPropertiesReachItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got apphost.Config
		startGuarded(t, func(c *node.Config) {
			c.Backends, c.User = true, "spark"
			c.TuneHost = func(h *apphost.Config) { got = *h }
			c.Env = env(map[string]string{"SPARK_HOME": "/spark"})
			c.Spark = sparkconf.New(map[string]string{
				sparkconf.AppUsers.Name: "ann,bob", sparkconf.Role.Name: "eng", sparkconf.HistoryServerURL.Name: "http://history",
				sparkconf.AppFailoverTimeout.Name: "77s", sparkconf.MaxApps.Name: "5", sparkconf.AppQueue.Name: "apps",
				sparkconf.QueuePriorities.Name + "apps": "2", sparkconf.TaskUser.Name: "jobs", "spark.redaction.regex": "hush",
			})
		})
		assert.Equal(t, "user", got.User, "spark")
		assert.Elements(t, "users", got.Users, []string{"ann", "bob"})
		assert.Equal(t, "user of tasks", got.TaskUser, "jobs")
		assert.Equal(t, "role", got.Role, "eng")
		assert.Equal(t, "Spark's home", got.SparkHome, "/spark")
		assert.Equal(t, "history server", got.HistoryServerURL, "http://history")
		assert.Equal(t, "failover timeout", got.FailoverTimeout, 77*time.Second)
		assert.Equal(t, "limit", got.MaxApplications, 5)
		assert.Equal(t, "default queue", got.DefaultQueue, "apps")
		assert.Equal(t, "its priority", got.Queues["apps"], 2)
		assert.Equal(t, "redacted", got.Redaction.MatchString("hush"), true)
		assert.Equal(t, "it has the log time", got.LogTime != nil, true)
		assert.Equal(t, "nodes", len(got.Nodes()), 1)
	})
}
