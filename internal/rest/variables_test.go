package rest

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// decoding is a node whose drivers have real specifications.
type decoding struct{ *node }

func (decoding) Description(d *fsm.Driver) (*launch.Description, error) {
	return dispatcher.DecodeSpec(d.Spec)
}

func TestOnlyTheOwnerAndOperatorsSeeTheValuesOfVariables(t *testing.T) {
	n, cfg := newNode(), testConfig()
	cfg.Auth.TokenFile = tokenFile(t, "root:"+annsToken)
	spec := assert.Must(dispatcher.EncodeSpec(&launch.Description{
		AppResource: "app.jar", Args: []string{"hunter22"},
		Environment: []launch.KV{{Key: "DB_PASS", Value: "hunter22"}, {Key: "OPENAI_KEY", Value: "value-1"}},
		Properties: []launch.KV{
			{Key: "spark.executorEnv.A", Value: "value-2"}, {Key: "spark.mesos.driverEnv.B", Value: "value-3"}, {Key: "spark.sql.x", Value: "shown"},
		},
	}))
	id := n.apply("", fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{DriverId: "d", User: "ann", Cores: 1, Spec: spec}).DriverId
	n.apply("", fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "s", Cron: "@daily", Timezone: "UTC", Overlap: schedule.OverlapForbid, Keep: 1,
		Driver: &fsmpb.SubmitDriver{User: "ann", Spec: spec},
	}})
	annReads := assert.Must(n.CreateToken(t.Context(), &fsm.Token{Name: "laptop", User: "ann", Role: string(fsm.RoleRead)}, 0))
	s := newServer(t, cfg, decoding{n})
	for reader, c := range map[string]struct {
		header []string
		values int
	}{
		"the owner":            {n.login(t, "ann", fsm.RoleSubmit), 3},
		"the owner, who reads": {[]string{"Authorization", "Bearer " + annReads}, 3},
		"an operator":          {n.login(t, "olga", fsm.RoleOperate), 3},
		"another user":         {n.login(t, "bob", fsm.RoleSubmit), 0},
		"an anonymous reader":  {nil, 0},
	} {
		for _, path := range []string{"/v1/drivers/" + id, "/v1/schedules/s", "/v1/schedules/s/definition"} {
			body := do(s, "GET", path, "", c.header...).Body.String()
			assert.Equal(t, "the values that "+reader+" sees at "+path, strings.Count(body, "value-"), c.values)
			assert.Contains(t, body, "OPENAI_KEY", "spark.executorEnv.A", "shown")
			assert.NotContains(t, body, "hunter22")
		}
	}
}
