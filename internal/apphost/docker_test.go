package apphost

import (
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func allowingImages(images string) func(*Config) {
	return func(c *Config) {
		c.TaskUser, c.Users = "jobs", []string{"*"}
		c.Clock, c.TaskExecutor = time.Now, []byte("a jar")
		c.Docker = map[string]string{sparkconf.AllowedImages.Name: images, sparkconf.DockerUsers.Name + "jobs": "7:8"}
	}
}

func inDocker(props ...string) api.Application {
	return app("a", append([]string{mesosutil.DockerImageKey, "ours/job"}, props...)...)
}

func TestAnApplicationThatBreaksTheRulesForDockerIsRefused(t *testing.T) {
	fineGrained := inDocker(mesosutil.DockerParamsKey, "user=0", "spark.mesos.coarse", "false", "spark.dynamicAllocation.enabled", "false")
	withoutIDs := inDocker()
	withoutIDs.User = "analyst"
	for refusal, a := range map[string]api.Application{
		sparkconf.AllowedImages.Name:           inDocker(mesosutil.DockerImageKey, "job"),
		sparkconf.AllowedVolumes.Name:          inDocker(mesosutil.DockerVolumesKey, "/a:/b"),
		sparkconf.AllowedParameters.Name:       fineGrained,
		sparkconf.DockerUsers.Name + "analyst": withoutIDs,
		"do not unpack spark.tgz":              inDocker(sparkconf.ExecutorURI.Name, "http://files/spark.tgz"),
		"do not unpack a.zip":                  inDocker(sparkconf.URIs.Name, "http://files/a.zip"),
		"rename it":                            inDocker(sparkconf.ExecutorEnv.Name+"a.b", "c"),
	} {
		_, _, err := newFixture(t, allowingImages("ours/")).Register(t.Context(), a, propose.Request{})
		assert.ErrorContains(t, err, refusal)
	}
}

func TestTheRulesIgnoreWhatExecutorsDoNotGetFromTheJob(t *testing.T) {
	f := newFixture(t, allowingImages("ours/"))
	f.register(app("b", sparkconf.DriverSecretFilenames.Name, "/key"))

	s := new(completedSpec)
	s.backend.Context.Conf = inDocker(sparkconf.DriverSecretFilenames.Name, "/key").Properties
	uploads := mesos.CommandInfo_URI{Value: "https://n1/v1/files/a/fetch", OutputFile: new(".spark-uploads.tar")}
	_, _, err := f.cfg.confine(s, "jobs")(
		&mesos.CommandInfo{URIs: []mesos.CommandInfo_URI{uploads}}, &mesos.ContainerInfo{Docker: new(mesos.ContainerInfo_DockerInfo)})
	assert.NoError(t, err)
}

// A leader of the last release would run the executors as the image's user.
func TestNoApplicationGetsDockerWhileAMemberLacksItsRules(t *testing.T) {
	f := newFixture(t, allowingImages("ours/"))
	f.log.Version.Store(commandset.DockerRulesSince - 1)
	_, _, err := f.Register(t.Context(), inDocker(), propose.Request{})
	assert.Equal(t, "the refusal", code(err), fsm.CodeNotReady)
}

func TestEachLeaderAppliesItsOwnRulesForDocker(t *testing.T) {
	for _, images := range []string{"ours/", "others/"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, allowingImages("ours/"))
			f.register(inDocker())
			cfg := f.cfg
			allowingImages(images)(&cfg)
			f.Host = assert.Must(New(cfg))
			defer f.lead()()
			f.in("a", api.AppRunning)
			f.do(f.SetTotals(t.Context(), "a", executors(1), propose.Request{}))
			f.offer("a", "o")
			time.Sleep(time.Second)
			accepts := f.mesos["a"].Calls("ACCEPT")
			if images == "others/" {
				assert.Equal(t, "launches", len(accepts), 0)
				assert.Contains(t, f.status("a").Problem, sparkconf.AllowedImages.Name)
				return
			}
			assert.Equal(t, "launches", len(accepts), 1)
			assert.Elements(t, "the parameters", accepts[0].Tasks[0].Container.Docker.Parameters,
				[]mesos.Parameter{{Key: "user", Value: "7:8"}, {Key: "security-opt", Value: "no-new-privileges"}})
		})
	}
}
