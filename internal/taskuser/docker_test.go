package taskuser

import (
	"os/exec"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

var (
	images     = sparkconf.AllowedImages.Name
	volumes    = sparkconf.AllowedVolumes.Name
	parameters = sparkconf.AllowedParameters.Name
	idsOfAnn   = sparkconf.DockerUsers.Name + "ann"
)

func TestWrongDockerRulesAreRefused(t *testing.T) {
	for key, values := range map[string][]string{
		images:     {"registry", "registry/spark", "/", "*", "-x/", "registry/../", "registry//"},
		volumes:    {"/data", "data:ro", "/data/:ro", "/data/../etc:ro", "/data:/mnt", "/data:/mnt:ro", ":ro"},
		parameters: {"user", "security-opt", "privileged", "volume", "mount", "volumes-from", "group-add", "u", "--init", "init=true", "*"},
		idsOfAnn:   {"", "ann", "1000", "0:1000", "1000:0", "00:1", "+1:1", "-1:1", "1:1:1", "4294967296:1", "7:8"},
	} {
		for _, value := range values {
			t.Run(key+"="+value, func(t *testing.T) {
				_, err := ParseDockerRules(sparkconf.New(map[string]string{key: value, sparkconf.DockerUsers.Name + "abe": "7:7"}))
				assert.ErrorContains(t, err, key)
			})
		}
	}
}

func TestAJobGetsOnlyWhatIsListed(t *testing.T) {
	rules := assert.Must(ParseDockerRules(sparkconf.New(map[string]string{
		images: "registry:5000/spark/, other/", volumes: "/data:ro,/scratch:rw", parameters: "shm-size,network", idsOfAnn: "7:8",
	})))
	const image, volume = mesosutil.DockerImageKey, mesosutil.DockerVolumesKey
	const parameter = mesosutil.DockerParamsKey
	uris := sparkconf.URIs.Name
	for _, c := range []struct{ key, value, refusal string }{
		{image, "registry:5000/spark/etl/job@sha256:12ab", ""},
		{image, "registry:5000/spark-dev/job", images},
		{image, "elsewhere/other/job", images},
		{image, "other/../job", images},
		{image, "--privileged", images},
		{volume, "/data:/in:ro,/scratch:/out,/scratch:/again:ro", ""},
		{volume, "/data:/in", volumes},
		{volume, "/data/part:/in:ro", volumes},
		{volume, "/scratch/../etc:/in", volumes},
		{volume, "data:/in:ro", volumes},
		{volume, "/scratch", volumes},
		{volume, "/data:ro", volumes},
		{parameter, "shm-size=1g", ""},
		{parameter, "shm-size=1g,user=0", parameters},
		{parameter, "net=host", parameters},
		{mesosutil.DockerPortMapsKey, "0:80", ""},
		{mesosutil.NetworkNameKey, "bridge", ""},
		{mesosutil.NetworkNameKey, "container:other", "another container"},
		{parameter, "network=container:other", "another container"},
		{parameter, "network=bridge,network=container:other", "another container"},
		{mesosutil.ContainerizerKey, "mesos", mesosutil.ContainerizerKey + "=docker"},
		{uris, "http://files/a.jar,http://files/b.gz", ""},
		{uris, "http://files/a.tgz", "do not unpack a.tgz"},
		{uris, "http://files/a.zip?signature", "do not unpack a.zip"},
	} {
		t.Run(c.key+"="+c.value, func(t *testing.T) {
			conf := sparkconf.New(map[string]string{image: "other/job"}).With(map[string]string{c.key: c.value})
			info := assert.Must(mesosutil.ParseContainer(conf.Lookup)).Info()
			_, _, err := rules.Confine("ann", conf, mesosutil.FetchURIs(sparkconf.URIs.Get(conf), false), &mesos.CommandInfo{}, info)
			if c.refusal == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, c.refusal)
			}
		})
	}
}

func TestOnlyTheShellOfAConfinedJobHasItsVariables(t *testing.T) {
	const text = "it's \"$HOME\"\n`id` *"
	info := *mesosutil.Container{Image: "job"}.Info()
	command := mesos.CommandInfo{Value: new(`printf '%s|' "$PATH" "$TEXT"; /usr/bin/env`), Environment: &mesos.Environment{
		Variables: []mesos.Environment_Variable{
			{Name: "PATH", Value: new("/a")}, {Name: "TEXT", Value: new(text)}, {Name: "PATH", Value: new("/b")},
		},
	}}
	confined, _, err := runAs("7:8", command, info)
	assert.NoError(t, err)
	shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", confined.GetValue())
	for _, v := range confined.Environment.Variables {
		assert.Equal(t, v.Name+" has the prefix", strings.HasPrefix(v.Name, variablePrefix), true)
		shell.Env = append(shell.Env, v.Name+"="+v.GetValue())
	}
	out := string(assert.Must(shell.Output()))
	assert.Contains(t, out, "/b|"+text+"|", "PATH=/b")
	assert.NotContains(t, out, variablePrefix)
	assert.Equal(t, "the parameters of the original", len(info.Docker.Parameters), 0)
	assert.Equal(t, "the first variable of the original", command.Environment.Variables[0].Name, "PATH")

	for _, name := range []string{"a.b", variablePrefix + "X"} {
		command.Environment.Variables[0].Name = name
		_, _, err = runAs("7:8", command, info)
		assert.ErrorContains(t, err, "rename it")
	}
}

// spark-submit passes on all variables that begin with MESOS_, which it has if it runs in a task itself.
func TestAConfinedJobKeepsItsOwnSandbox(t *testing.T) {
	command := mesos.CommandInfo{Value: new(`printf %s "$MESOS_SANDBOX"`), Environment: &mesos.Environment{
		Variables: []mesos.Environment_Variable{{Name: "MESOS_SANDBOX", Value: new("/of/the/client")}},
	}}
	confined, _, err := runAs("7:8", command, *mesosutil.Container{Image: "job"}.Info())
	assert.NoError(t, err)
	shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", confined.GetValue())
	for _, v := range confined.Environment.Variables {
		shell.Env = append(shell.Env, v.Name+"="+v.GetValue())
	}
	shell.Env = append(shell.Env, "MESOS_SANDBOX=/own")
	assert.Equal(t, "the sandbox", string(assert.Must(shell.Output())), "/own")
}

func TestConfinedContainersShareNoParameters(t *testing.T) {
	info := *mesosutil.Container{Image: "job"}.Info()
	info.Docker.Parameters = make([]mesos.Parameter, 0, 10)
	_, first, err := runAs("7:8", mesos.CommandInfo{}, info)
	assert.NoError(t, err)
	_, _, err = runAs("9:10", mesos.CommandInfo{}, info)
	assert.NoError(t, err)
	assert.Equal(t, "the user of the first", first.Docker.Parameters[0].Value, "7:8")
}
