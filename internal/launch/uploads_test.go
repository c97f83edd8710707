package launch

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload/uploadref"
)

func uploaded(name string) string {
	return uploadref.Ref{SHA256: strings.Repeat("a", 64), Name: name}.String()
}

func TestEveryFormOfDriverFindsItsUploads(t *testing.T) {
	for name, form := range map[string]props{
		"home": {}, "package": {"spark.executor.uri": "http://h/spark-3.5.1.tgz"}, "image": {"spark.mesos.executor.docker.image": "i"},
		"command":             {KeyCommand: "python3 <<'END'\n" + pythonStub + "END"},
		"command in an image": {KeyCommand: "cd $MESOS_SANDBOX; python3 <<'END'\n" + pythonStub + "END", "spark.mesos.executor.docker.image": "i"},
	} {
		t.Run(name, func(t *testing.T) {
			s := submission(form)
			s.MainClass, s.AppResource = "", uploaded("my app.py")
			s.Properties["spark.files"] = uploaded("ann's 100%, #1?.csv") + "," + uploaded("a%20b") + "," + uploaded("x") + "#alias"
			s.Properties["spark.archives"] = uploaded("env.zip") + "#env"
			s.Properties["spark.jars"] = uploaded("dep.jar")
			s.Properties["spark.submit.pyFiles"] = uploaded("lib.zip")
			got := mustRun(t, s).Files
			for _, want := range []string{"my app.py", "ann's 100%, #1?.csv", "a%20b", "alias", "env/bin/tool", "dep.jar", "lib.zip"} {
				if !slices.Contains(got, want) {
					t.Errorf("the driver has %q, want %q too", got, want)
				}
			}
		})
	}
}

func TestOnlyTheFetcherGetsTheTokenForUploads(t *testing.T) {
	s := submission(props{"spark.mesos.fetcherCache.enable": "true", "spark.mesos.uris": uploaded("data.tgz") + ",http://h/other"})
	s.AppResource = uploaded("it's.jar")
	info, err := Task(home(t), describe(t, home(t), s), Placement{FileServer: "https://n2", FileToken: "T0KEN"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, u := range info.Command.URIs {
		got = append(got, fmt.Sprintf("%s cache=%v executable=%v", u.Value, u.GetCache(), u.GetExecutable()))
	}
	route := "https://n2/v1/files/" + strings.Repeat("a", 64) + "/fetch"
	want := []string{
		route + "?name=it%27s.jar&token=T0KEN cache=false executable=true",
		route + "?name=data.tgz&token=T0KEN cache=false executable=false",
		"http://h/other cache=true executable=false",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("URIs (-want +got):\n%s", diff)
	}
	if line := info.Command.GetValue(); strings.Contains(line, "T0KEN") || strings.Contains(line, uploadref.Prefix) {
		t.Errorf("got %s, want neither the token nor a reference", line)
	}
	if got := mustRun(t, s); got.option("--files") != "./data.tgz" || !slices.Contains(got.Args, "spark.mesos.uris=http://h/other") {
		t.Errorf("got %q, want executors to get data.tgz from Spark and the other file from Mesos", got.Args)
	}
}

func TestUploadsThatCannotReachTheDriverAreRefused(t *testing.T) {
	for key, value := range (props{
		"spark.jars":           "upload://short/a.jar",
		"spark.files":          uploaded("a") + ",upload://" + strings.Repeat("b", 64) + "/b#a",
		"spark.submit.pyFiles": uploaded("stderr"),
		"spark.archives":       uploaded("a.rar"),
		"spark.executor.uri":   uploaded("spark.tgz"),
	}) {
		_, _, err := Describe(home(t), submission(props{key: value}))
		wantInvalid(t, err, key)
	}
}

func TestACommandGetsItsOwnFilesButNoDefaultOnes(t *testing.T) {
	c := home(t)
	c.DriverDefaults = props{"spark.files": "/etc/hive-site.xml", "spark.archives": "/srv/env.zip"}
	s := Submission{Properties: props{KeyCommand: "true", "spark.jars": "/srv/a.jar"}}
	if got := task(t, c, s).Command; len(got.URIs) > 0 || strings.Contains(got.GetValue(), "env.zip") {
		t.Errorf("got %v, want nothing fetched or unpacked", got)
	}
	s.Properties["spark.files"] = "http://h/run.sh,s3a://b/data"
	if got := task(t, c, s).Command.URIs; len(got) != 1 || got[0].Value != "http://h/run.sh" || !got[0].GetExecutable() {
		t.Errorf("URIs = %v, want only run.sh, as an executable", got)
	}
	if _, got, _ := Describe(c, s); !strings.Contains(fmt.Sprint(got), "runs without s3a://b/data") {
		t.Errorf("warnings = %v, want one about the file in S3", got)
	}
}

func TestACommandGetsAFileThatIsAlsoInItsURIsOnce(t *testing.T) {
	info := task(t, home(t), Submission{Properties: props{
		KeyCommand: "ls", "spark.mesos.uris": "http://h/a.tgz,/key", "spark.archives": "http://h/a.tgz", "spark.files": "file:///key,/key#copy",
	}})
	got := info.Command
	if bare(info) != "ls" || len(got.URIs) != 3 || got.URIs[2].GetOutputFile() != "copy" {
		t.Errorf("got %q with %v, want ls with a.tgz, key and copy", got.GetValue(), got.URIs)
	}
}

func TestAnUploadMayBeListedTwiceButNotReplaceTheOutput(t *testing.T) {
	describe(t, home(t), submission(props{"spark.files": uploaded("a.jar"), "spark.jars": uploaded("a.jar")}))
	_, _, err := Describe(home(t), submission(props{"spark.files": uploaded("stdout")}))
	wantInvalid(t, err, "spark.files")
}

func TestMesosUnpacksAnUploadedGzipFile(t *testing.T) {
	for _, u := range task(t, home(t), submission(props{"spark.mesos.uris": uploaded("data.gz")})).Command.URIs {
		assert.Equal(t, u.Value+" is executable", u.GetExecutable(), false)
	}
}

func TestACommandGetsFilesBesideItsURIs(t *testing.T) {
	got := task(t, home(t), Submission{Properties: props{KeyCommand: "ls", "spark.mesos.uris": "http://h/a", "spark.files": "http://h/b"}})
	assert.Equal(t, "URIs", len(got.Command.URIs), 2)
}

func TestACommandThatIgnoresItsFilesStillGetsItsUploads(t *testing.T) {
	d := describe(t, home(t), Submission{Properties: props{KeyCommand: "ls", "spark.files": "http://h/a," + uploaded("b")}})
	d.IgnoreFiles = true
	got, err := Task(home(t), d, Placement{})
	assert.NoError(t, err)
	assert.Equal(t, "URIs", len(got.Command.URIs), 1)
	assert.Contains(t, got.Command.URIs[0].Value, "name=b")
}
