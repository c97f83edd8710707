package launch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// withDockerRules returns a configuration that allows these images, and has ids for a queue's user but not for the task user.
func withDockerRules(t *testing.T, images string) DispatcherConf {
	return conf(t, props{
		"spark.master": "localhost:5050", sparkconf.TaskUser.Name: "jobs", sparkconf.URIs.Name: "http://files/of-operator.tgz",
		sparkconf.AllowedImages.Name: images, sparkconf.DockerUsers.Name + "u-etl": "7:8",
		sparkconf.DriverDefaults.Name + mesosutil.DockerParamsKey: "user=0",
	})
}

func TestADriverInDockerRunsWithTheIDsOfItsUser(t *testing.T) {
	c := withDockerRules(t, "ours/")
	d := describe(t, c, submission(props{mesosutil.DockerImageKey: "ours/job", sparkconf.DriverEnv.Name + "PATH": "/own"}))
	place := Placement{AgentID: "a", QueueUser: "u-etl"}
	info := assert.Must(Task(c, d, place))
	var parameters []string
	for _, p := range info.Container.Docker.Parameters {
		parameters = append(parameters, p.Key+"="+p.Value)
	}
	assert.Elements(t, "the parameters", parameters, []string{"user=7:8", "security-opt=no-new-privileges"})
	assert.Equal(t, "the owner of the sandbox", info.Command.GetUser(), "u-etl")
	assert.Equal(t, "the variable", info.Command.Environment.Variables[0].Name, "HA_JOB_PATH")

	_, err := Task(c, d, Placement{AgentID: "a"})
	assert.ErrorContains(t, err, sparkconf.DockerUsers.Name+"jobs=UID:GID")
	_, err = Task(withDockerRules(t, "others/"), d, place)
	assert.ErrorContains(t, err, sparkconf.AllowedImages.Name)
}

func TestAgentsUnpackNoArchiveOfADriverInDocker(t *testing.T) {
	const downloaded = "http://files/a.zip"
	uploaded := uploadref.Prefix + strings.Repeat("a", 64) + "/a.zip"
	for _, c := range []struct {
		key, file string
		refused   bool
	}{
		{sparkconf.URIs.Name, downloaded, true},
		{sparkconf.ExecutorURI.Name, downloaded, true},
		{sparkconf.Jars.Name, uploaded, true},
		{sparkconf.Jars.Name, downloaded, false}, // Spark downloads it
		{sparkconf.Archives.Name, uploaded, false},
		{sparkconf.Files.Name, uploaded, false},
		{"spark.submit.pyFiles", uploaded, false},
	} {
		t.Run(c.key+"="+c.file, func(t *testing.T) {
			_, _, err := Describe(withDockerRules(t, "ours/"), submission(props{mesosutil.DockerImageKey: "ours/job", c.key: c.file}))
			if c.refused {
				assert.ErrorContains(t, err, "do not unpack a.zip")
			} else {
				assert.NoError(t, err)
			}
		})
	}
}

// The command of a driver that has a Unix user repeats the name of each variable.
func TestTheSizeOfADriverInDockerIncludesTheRenamingOfItsVariables(t *testing.T) {
	p := props{mesosutil.DockerImageKey: "ours/job"}
	for i := range 250 {
		p[fmt.Sprintf("%sV%0150d", sparkconf.DriverEnv.Name, i)] = "1"
	}
	c := withDockerRules(t, "ours/")
	_, _, err := Describe(c, submission(p))
	assert.ErrorContains(t, err, "too large")
	c.TaskUser = ""
	describe(t, c, submission(p))
}
