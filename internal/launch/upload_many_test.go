package launch

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheTaskUnpacksPythonFilesWithoutOverwritingAnything(t *testing.T) {
	for name, form := range map[string]props{
		"home": {}, "package": {"spark.executor.uri": "http://h/spark-3.5.1.tgz"},
		"command": {KeyCommand: "python3 <<'END'\n" + pythonStub + "END"},
	} {
		t.Run(name, func(t *testing.T) {
			s := submission(form)
			s.Properties[sparkconf.PyFiles.Name], s.Properties[sparkconf.Files.Name] = "http://h/deps.zip", uploaded("other")
			for _, uri := range task(t, home(t), s).Command.URIs {
				if strings.HasSuffix(uri.Value, "deps.zip") && uri.GetExtract() {
					t.Errorf("Mesos unpacks %v", &uri)
				}
			}
			if got := mustRun(t, s).Files; !slices.Contains(got, "bin/tool") {
				t.Errorf("the driver has %q, want the contents of the zip too", got)
			}
			s.Properties[sparkconf.Files.Name] = uploaded("bin")
			if got := mustRun(t, s).Files; !slices.Contains(got, "bin") {
				t.Errorf("the driver has %q, want the uploaded file instead of the zip's directory", got)
			}
		})
	}
}

func TestOnlyUploadedFilesAreResources(t *testing.T) {
	s := submission(props{sparkconf.Files.Name: uploaded("x") + "#hive-site.xml,http://h/other.xml", sparkconf.Jars.Name: uploaded("a.jar")})
	got := mustRun(t, s, "SPARK_DIST_CLASSPATH=/hadoop")
	links, last := strings.CutPrefix(got.Env["SPARK_DIST_CLASSPATH"], "/hadoop:")
	if !last {
		t.Fatalf("SPARK_DIST_CLASSPATH = %q, want the resources after the installation's own", links)
	}
	resources, err := os.ReadDir(links)
	assert.NoError(t, err)
	if len(resources) != 1 {
		t.Fatalf("the resources: got %v, want 1 of them", resources)
	}
	assert.Equal(t, "the resource's name", resources[0].Name(), "hive-site.xml")
	if slices.ContainsFunc(got.Files, func(name string) bool { return strings.HasSuffix(name, "/hive-site.xml") }) {
		t.Errorf("the driver has %q, want the file only once", got.Files)
	}
}

func TestThousandsOfUploadsFitInATask(t *testing.T) {
	for _, key := range []string{sparkconf.Jars.Name, sparkconf.Files.Name, sparkconf.PyFiles.Name} {
		list := []string{uploaded("münchen.py")}
		for i := range 2000 {
			list = append(list, uploaded(fmt.Sprintf("a-library-with-a-long-name-%d.py", i)))
		}
		s := submission(props{key: strings.Join(list, ",")})
		info, err := Task(home(t), describe(t, home(t), s), Placement{FileServer: "https://n2"})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, uri := range info.Command.URIs[1:] {
			got = append(got, uri.GetOutputFile())
		}
		if want := []string{"münchen.py", ".spark-uploads.tar"}; !slices.Equal(got, want) {
			t.Errorf("%s: the agent fetches %q, want %q", key, got, want)
		}
	}
}

func TestPropertiesOfOtherClusterManagersNameTheirEquivalent(t *testing.T) {
	for key, want := range map[string]string{
		"spark.yarn.appMasterEnv.A":        "spark.mesos.driverEnv.",
		"spark.yarn.dist.files":            "--files",
		"spark.yarn.unheard.of":            "meant for YARN",
		"spark.kubernetes.container.image": "spark.mesos.executor.docker.image",
	} {
		_, warnings, err := Describe(home(t), submission(props{key: "x"}))
		if err != nil || len(warnings) != 1 || warnings[0].Key != key || !strings.Contains(fmt.Sprint(warnings[0]), want) {
			t.Errorf("%s: %v, %v; want one warning with %q", key, warnings, err, want)
		}
	}
}
