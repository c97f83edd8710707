package launch

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/dockerfixture"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	driverSecret   = "spark.mesos.driver.secret."
	executorSecret = "spark.mesos.executor.secret."
)

func inImage(p props) Submission {
	p = maps.Clone(p)
	p[mesosutil.DockerImageKey] = "image:1"
	return submission(p)
}

func agentWithPorts(first, last uint64) []mesos.Resource {
	return []mesos.Resource{
		mesosutil.NewScalarResource("cpus", 2, "", nil), mesosutil.NewScalarResource("mem", 2048, "", nil),
		{Name: mesosutil.PortsResource, Type: mesos.RANGES.Enum(), Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: first, End: last}}}},
	}
}

func required(t *testing.T, s Submission) Requirements {
	t.Helper()
	d, _, err := Describe(home(t), s)
	if err != nil {
		t.Fatal(err)
	}
	r, err := d.Requirements()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRealDockerCreatesTheContainerOfADriver(t *testing.T) {
	agent := dockerfixture.Require(t)
	s := inImage(props{
		mesosutil.NetworkNameKey: "overlay1", mesosutil.DockerPortMapsKey: "31005:4040", mesosutil.DockerVolumesKey: "/scratch",
		driverSecret + "values": "swordfish", driverSecret + "envkeys": "DB_PASSWORD", sparkconf.LocalResolutionMode.Name: "container",
	})
	s.AppResource = "local:///opt/app.jar"
	info := task(t, home(t), s)
	_, info.Resources, _ = required(t, s).Carve(agentWithPorts(31000, 31999), mesosutil.OfferOrder)
	c, err := agent.Create(info)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintln(c.Image, c.HostConfig.NetworkMode, c.HostConfig.PortBindings, c.Volumes)
	if got != "image:1 overlay1 map[4040/tcp:[{31005}]] map[/scratch:{}]\n" {
		t.Errorf("image, network, ports and volumes = %q, want image:1, overlay1, 4040/tcp on 31005 and /scratch", got)
	}
	if !slices.Contains(c.Env, "DB_PASSWORD=swordfish") {
		t.Errorf("environment = %q, want it to contain DB_PASSWORD=swordfish", c.Env)
	}

	// Why such a submission is refused.
	info.Container.Docker.Network = nil
	_, err = agent.Create(info)
	assert.ErrorContains(t, err, "only supported for bridge and user-defined networks")
}

func TestADriverWaitsForThePortsThatItPublishes(t *testing.T) {
	r := required(t, inImage(props{mesosutil.NetworkNameKey: "bridge", mesosutil.DockerPortMapsKey: "31005:4040,31006:80,0:81", KeyDriverPorts: "31006"}))
	list := r.List()
	needs := list[len(list)-1].Needs
	if needs != "the ports 31006 31005 free" {
		t.Errorf(`the driver needs %q, want "the ports 31006 31005 free"`, needs)
	}
	if r.Fit(agentWithPorts(31006, 31999)) {
		t.Error("the driver fits an agent without port 31005")
	}
	if !r.Fit(agentWithPorts(31005, 31006)) {
		t.Error("the driver does not fit an agent with both ports")
	}
	if r := required(t, inImage(props{mesosutil.ContainerizerKey: "mesos", mesosutil.NetworkNameKey: "cni", mesosutil.DockerPortMapsKey: "80:80"})); len(r.Ports) > 0 {
		t.Errorf("the Mesos containerizer publishes no ports, but %v are required", r.Ports)
	}
}

func TestContainersThatCannotWorkAreRefused(t *testing.T) {
	for _, c := range []struct {
		key, value string
		more       props
		withMesos  bool // it works with the Mesos containerizer
	}{
		{mesosutil.DockerVolumesKey, "scratch", nil, false},
		{mesosutil.DockerVolumesKey, "a:b", nil, false},
		{mesosutil.DockerVolumesKey, "/a:/", nil, false},
		{mesosutil.DockerVolumesKey, "/a:/c,/b:/c/", nil, false},
		{mesosutil.DockerParamsKey, "name=mine", nil, true},
		{mesosutil.DockerParamsKey, "net=host", props{mesosutil.NetworkNameKey: "overlay1"}, true},
		{mesosutil.DockerParamsKey, "net=bridge,network=overlay1", nil, true},
		{mesosutil.DockerPortMapsKey, "31005:80", nil, true},
		{mesosutil.DockerPortMapsKey, "0:80", props{mesosutil.NetworkNameKey: "host"}, true},
		{mesosutil.DockerPortMapsKey, "31005:80,31005:81", props{mesosutil.NetworkNameKey: "bridge"}, true},
		{driverSecret + "names", "/db", props{driverSecret + "envkeys": "DB"}, true},
		{driverSecret + "filenames", "db", props{driverSecret + "values": "x"}, true},
		{executorSecret + "filenames", "db", props{executorSecret + "values": "x", KeyDriverMaster: PluginScheme}, true},
	} {
		t.Run(c.value, func(t *testing.T) {
			p := props{c.key: c.value}
			maps.Copy(p, c.more)
			_, _, err := Describe(home(t), inImage(p))
			wantInvalid(t, err, c.key)
			if _, _, err := Describe(home(t), submission(p)); err != nil {
				t.Errorf("without an image: %v", err)
			}
			p[mesosutil.ContainerizerKey] = "mesos"
			if _, _, err := Describe(home(t), inImage(p)); (err == nil) != c.withMesos {
				t.Errorf("with the Mesos containerizer: %v", err)
			}
		})
	}
}

// As in Spark's own images, Spark is not in the working directory, and the user is not root.
func TestADriverInAnImageNeedsNoWritableSandbox(t *testing.T) {
	image := dockerfixture.NewImage(t, false)
	spark := filepath.Join(image.WorkDir, "spark")
	image.Add(filepath.Join(spark, "bin/spark-submit"), "#!/bin/sh\ncat app.jar "+SecretsFile+" && ls env\n")
	image.Add(filepath.Join(image.Sandbox, "app.jar"), "application")
	image.Add(filepath.Join(image.Sandbox, archiveDirectory+"0.zip"), string(zipped(t, "python")))
	info := task(t, home(t), inImage(props{"spark.my.token": "hush", sparkconf.Archives.Name: "http://h/env.zip#env"}))
	assert.Elements(t, "what the driver printed", strings.Fields(image.Run(info.Command, "SPARK_HOME="+spark)),
		[]string{"application", SecretsHeading, "spark.my.token=hush", "python"})
}

func TestArchivesThatSparkOpensAreCopiedFromTheCache(t *testing.T) {
	s := submission(props{
		sparkconf.FetcherCache.Name: "true", sparkconf.PyFiles.Name: "http://h/my%20deps.zip,file:/srv/lib.zip", sparkconf.Jars.Name: "/srv/classes.zip",
		sparkconf.URIs.Name: "http://h/tools.zip,http://h/data.csv.gz", sparkconf.ExecutorURI.Name: "http://h/spark-3.tgz",
	})
	s.AppResource = "file:///srv/app.zip"
	var got []string
	for _, uri := range task(t, home(t), s).Command.URIs {
		if uri.GetCache() && uri.GetExtract() {
			got = append(got, uri.Value)
		}
	}
	if !slices.Equal(got, []string{"http://h/tools.zip", "http://h/spark-3.tgz"}) {
		t.Errorf("only unpacked: %q", got)
	}
}

func TestAnArchiveThatIsAlsoAmongTheURIsIsCopiedAndUnpacked(t *testing.T) {
	s := submission(props{sparkconf.FetcherCache.Name: "true", sparkconf.PyFiles.Name: "http://h/deps.zip", sparkconf.URIs.Name: "http://h/deps.zip"})
	for _, uri := range task(t, home(t), s).Command.URIs[1:] {
		if uri.GetCache() || !uri.GetExtract() {
			t.Errorf("URI = %v, want it extracted and not cached", &uri)
		}
	}
}

func TestAnUnpackedPythonFileDoesNotReplaceTheApplication(t *testing.T) {
	for _, writable := range []bool{true, false} {
		image := dockerfixture.NewImage(t, writable)
		s := inImage(props{sparkconf.PyFiles.Name: "http://h/deps.zip", sparkconf.URIs.Name: "http://h/deps.zip"})
		s.AppResource, s.MainClass = "http://h/main.py", ""
		command := task(t, home(t), s).Command
		image.Add(filepath.Join(image.WorkDir, "bin/spark-submit"), "#!/bin/sh\nfor last; do :; done; basename $last; cat $last\n")
		image.Add(filepath.Join(image.Sandbox, command.URIs[0].GetOutputFile()), "application")
		image.Add(filepath.Join(image.Sandbox, "main.py"), "a module from the zip")
		if got := image.Run(command); got != "main.py\napplication" || !command.URIs[1].GetExtract() {
			t.Errorf("writable %t: output = %q with URIs %v, want main.py and application, with the second URI extracted", writable, got, command.URIs)
		}
	}
}

func TestADriverInAnImageRunsWhereItCanWrite(t *testing.T) {
	for writable, want := range map[bool]string{true: "work dir", false: "tmp."} {
		image := dockerfixture.NewImage(t, writable)
		image.Add(filepath.Join(image.WorkDir, "my spark/bin/spark-submit"), "#!/bin/sh\nmkdir spark-warehouse && basename \"$PWD\"\n")
		if got := image.Run(task(t, home(t), inImage(props{sparkconf.ExecutorHome.Name: "my spark"})).Command); !strings.HasPrefix(got, want) {
			t.Errorf("writable %v: it runs in %s", writable, got)
		}
	}
}

func TestLocalPythonFilesOfAnImageAreNotFetched(t *testing.T) {
	for mode, want := range map[string]string{"container": "local:///opt/deps.zip,$MESOS_SANDBOX/a.py", "host": "$MESOS_SANDBOX/deps.zip,$MESOS_SANDBOX/a.py"} {
		command := task(t, home(t), inImage(props{sparkconf.LocalResolutionMode.Name: mode, sparkconf.PyFiles.Name: "local:///opt/deps.zip,http://h/a.py"})).Command
		fetches := slices.ContainsFunc(command.URIs, func(u mesos.CommandInfo_URI) bool { return strings.HasSuffix(u.Value, "/opt/deps.zip") })
		if fetches != (mode == "host") || !strings.Contains(command.GetValue(), " --py-files "+want+" ") {
			t.Errorf("%s mode: command = %v, want --py-files %s, and deps.zip fetched only in host mode", mode, command, want)
		}
	}
}

func TestTheAdviceAboutAnUnreadableSandboxFitsTheContainerizer(t *testing.T) {
	for containerizer, advised := range map[string]bool{"docker": true, "mesos": false} {
		image := dockerfixture.NewImage(t, true)
		image.Add(filepath.Join(image.WorkDir, "bin/spark-submit"), "#!/bin/sh\n")
		got := image.Run(task(t, home(t), inImage(props{mesosutil.ContainerizerKey: containerizer})).Command, "MESOS_SANDBOX="+image.Sandbox+"/none")
		if !strings.Contains(got, "cannot read the files") || strings.Contains(got, "user=UID") != advised || strings.Contains(got, "/etc/passwd:ro") != advised {
			t.Errorf(`%s: output = %q, want "cannot read the files", with advice on user=UID and /etc/passwd: %t`, containerizer, got, advised)
		}
	}
}

func TestRefusalsOfContainersAndSecretsAreReadable(t *testing.T) {
	for want, p := range map[string]props{
		": 1 destinations for 2 secrets": {driverSecret + "values": "a,b", driverSecret + "envkeys": "A"},
		": reference secrets":            {driverSecret + "values": "a", driverSecret + "names": "b"},
		"not support file-based secrets": {driverSecret + "values": "a", driverSecret + "filenames": "a"},
		"not support reference secrets":  {driverSecret + "names": "a", driverSecret + "envkeys": "A"},
		"commas separate volumes":        {mesosutil.DockerVolumesKey: "/a:/b:ro,z"},
	} {
		_, _, err := Describe(home(t), inImage(p))
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, redact.Mask) {
			t.Errorf("no %q in %s", want, text)
		}
	}
}

func TestSettingsOfContainersAndPythonFilesThatMisleadAreWarnedAbout(t *testing.T) {
	const image, containerizer = mesosutil.DockerImageKey, mesosutil.ContainerizerKey
	docker, unified := props{image: "i"}, props{image: "i", containerizer: "mesos"}
	for _, c := range []struct {
		key, value string
		more       props
		want       string // "": no warning
	}{
		{mesosutil.DockerParamsKey, "entrypoint=/init", docker, "replaces /bin/sh"},
		{mesosutil.DockerParamsKey, "net=none", docker, "network 'none'"},
		{mesosutil.DockerParamsKey, "user=1", docker, ""},
		{mesosutil.DockerParamsKey, "user=1", unified, "containerizer=mesos"},
		{mesosutil.NetworkNameKey, "none", docker, "network 'none'"},
		{mesosutil.NetworkNameKey, "none", props{image: "i", KeyCommand: "true"}, ""},
		{mesosutil.DockerPortMapsKey, "80:80", unified, "containerizer=mesos"},
		{mesosutil.DockerPortMapsKey, "80:80", nil, "without " + image},
		{mesosutil.DockerVolumesKey, "/a:/b", nil, "without " + image},
		{mesosutil.DockerVolumesKey, "/a:/b", unified, ""},
		{mesosutil.NetworkLabelsKey, "a:b", nil, "without " + mesosutil.NetworkNameKey},
		{mesosutil.NetworkLabelsKey, "a:b", props{image: "i", mesosutil.NetworkNameKey: "n"}, "with Docker"},
		{mesosutil.NetworkLabelsKey, "a:b", props{mesosutil.NetworkNameKey: "n"}, ""},
		{sparkconf.PyFiles.Name, "http://h/a/x.py,http://h/b/x.py", nil, "the same name"},
		{sparkconf.PyFiles.Name, "http://h/x.py,http://h/x.py,http://h/y.py", nil, ""},
		{sparkconf.PyFiles.Name, "http://h/x.py#y.py", nil, "does not rename"},
	} {
		p := props{c.key: c.value}
		maps.Copy(p, c.more)
		_, got, err := Describe(home(t), submission(p))
		if err != nil || len(got) != min(len(c.want), 1) || c.want != "" && (got[0].Key != c.key || !strings.Contains(got[0].String(), c.want)) {
			t.Errorf("Describe(%v) = warnings %v, %v, want one for %s containing %q, or none if that is empty", p, got, err, c.key, c.want)
		}
	}
}

func TestAnAgentMustMeetEveryRequirement(t *testing.T) {
	a := &Agent{Free: Amounts{CPUs: 2, MemMiB: 2048}}
	for _, c := range []struct {
		p    props
		want bool
	}{
		{props{"spark.driver.cores": "2"}, true}, {props{"spark.driver.cores": "3"}, false}, {props{"spark.driver.memory": "2g"}, false},
		{props{KeyConstraints: "rack:a"}, false},
	} {
		isUnmet := func(r Requirement) bool { return !r.Met(a) }
		assert.Equal(t, fmt.Sprint(c.p), !slices.ContainsFunc(required(t, submission(c.p)).List(), isUnmet), c.want)
	}
}

func TestOtherRangesAreNotPorts(t *testing.T) {
	resources := agentWithPorts(7000, 7001)
	assert.Equal(t, "as ports", hasPorts([]uint64{7000}, resources), true)
	for i := range resources {
		resources[i].Name = "ephemeral_ports"
	}
	assert.Equal(t, "under another name", hasPorts([]uint64{7000}, resources), false)
}
