package node_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestEachMistakeInTheRulesForDockerIsReportedOnce(t *testing.T) {
	cfg := single(t)
	ids := sparkconf.DockerUsers.Name + "jobs"
	cfg.Spark = sparkconf.New(map[string]string{
		sparkconf.AllowedImages.Name: "ours/", sparkconf.AllowedVolumes.Name: "/data", sparkconf.AllowedParameters.Name: "user",
		ids: fmt.Sprint(os.Geteuid(), ":8"),
	})
	err := cfg.Check()
	assert.ErrorContains(t, err, sparkconf.TaskUser.Name+" to be set too")
	for _, key := range []string{sparkconf.AllowedVolumes.Name, sparkconf.AllowedParameters.Name, ids} {
		assert.Equal(t, "the reports of "+key, strings.Count(err.Error(), key), 1)
	}
}
