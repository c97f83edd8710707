package mesosutil

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func label(k, v string) mesos.Label { return mesos.Label{Key: k, Value: &v} }

func TestParseLabelsAcceptsValidForms(t *testing.T) {
	for text, want := range map[string][]mesos.Label{
		"":                        nil,
		"key:value":               {label("key", "value")},
		`key:value\:value`:        {label("key", "value:value")},
		"key:value,key2:value2":   {label("key", "value"), label("key2", "value2")},
		`key:value\,value`:        {label("key", "value,value")},
		"mesos:test,label:test":   {label("mesos", "test"), label("label", "test")},
		`a\:b:c`:                  {label("a:b", "c")},
		"a:b,":                    {label("a", "b")},
		"a:b, c:d":                {label("a", "b"), label(" c", "d")},
		":v":                      {label("", "v")},
		"k:v:":                    {label("k", "v")},
		`k:back\slash`:            {label("k", `back\slash`)},
		"key1:val1,key2:val2":     {label("key1", "val1"), label("key2", "val2")},
		`path:/a/b\,c,other:x\:1`: {label("path", "/a/b,c"), label("other", "x:1")},
	} {
		got, err := ParseLabels(text)
		if err != nil {
			t.Errorf("ParseLabels(%q) failed: %v", text, err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("ParseLabels(%q) (-want +got):\n%s", text, diff)
		}
	}
}

func TestParseLabelsNamesTheMalformedLabel(t *testing.T) {
	for text, item := range map[string]string{
		"key:": "key:", "a": "a", "a:b:c": "a:b:c", "a:b,,c:d": "", "x:y,incorrect:label:here": "incorrect:label:here", `a\:b`: `a\:b`,
	} {
		var pe *ParseError
		if _, err := ParseLabels(text); !errors.As(err, &pe) || pe.Item != item {
			t.Errorf("ParseLabels(%q) = %v, want a ParseError for the item %q", text, err, item)
		}
	}
}

func TestLabelsLenientSkipsMalformedLabels(t *testing.T) {
	got, warnings := LabelsLenient("mesos:test,label:test,incorrect:label:here")
	if !cmp.Equal(got, []mesos.Label{label("mesos", "test"), label("label", "test")}) || len(warnings) != 1 {
		t.Errorf("LabelsLenient = %v with warnings %v, want mesos:test and label:test with one warning", got, warnings)
	}
}

func volume(host, container string, mode mesos.Volume_Mode) mesos.Volume {
	v := mesos.Volume{ContainerPath: container, Mode: mode.Enum()}
	if host != "" {
		v.HostPath = &host
	}
	return v
}

func TestParseVolumesAcceptsValidForms(t *testing.T) {
	got, err := ParseVolumes(splitList("/a,/b:/b,/c:/c:rw,/d:ro,/e:/e:ro, /f:rw,, /host_vol:/container_vol:ro"))
	want := []mesos.Volume{
		volume("", "/a", mesos.RW), volume("/b", "/b", mesos.RW), volume("/c", "/c", mesos.RW), volume("", "/d", mesos.RO),
		volume("/e", "/e", mesos.RO), volume("", "/f", mesos.RW), volume("/host_vol", "/container_vol", mesos.RO),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ParseVolumes (-want +got):\n%s", diff)
	}
	if err != nil {
		t.Errorf("ParseVolumes failed: %v", err)
	}
}

func TestVolumesStrictRefusesAndLenientSkips(t *testing.T) {
	for _, item := range []string{"/a:/b:x", "/a:/b:rw:z", "/a:/b:/c:ro", ":/b", "/a:", "", "::"} {
		var pe *ParseError
		if _, err := ParseVolumes([]string{"/ok", item}); !errors.As(err, &pe) || pe.Item != item {
			t.Errorf("ParseVolumes with %q = %v, want a ParseError for that item", item, err)
		}
		if got, warnings := VolumesLenient([]string{"/ok", item, "/x"}); len(got) != 2 || len(warnings) != 1 {
			t.Errorf("VolumesLenient with %q = %v, %v, want 2 volumes and 1 warning", item, got, warnings)
		}
	}
}

func TestParsePortMappingsAcceptsOnlyValidForms(t *testing.T) {
	tcp := "tcp"
	got, err := ParsePortMappings(splitList("80:8080,53:53:udp,8080:80:tcp"))
	want := []PortMapping{
		{HostPort: 80, ContainerPort: 8080, Protocol: &tcp},
		{HostPort: 53, ContainerPort: 53, Protocol: new("udp")},
		{HostPort: 8080, ContainerPort: 80, Protocol: &tcp},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ParsePortMappings (-want +got):\n%s", diff)
	}
	if err != nil {
		t.Errorf("ParsePortMappings failed: %v", err)
	}
	for _, item := range []string{"80", "80:80:80:tcp", "x:80", "80:x", "70000:1", "1:70000", "1:0", "-1:2", "80:80:icmp", ""} {
		var pe *ParseError
		if _, err := ParsePortMappings([]string{item}); !errors.As(err, &pe) || pe.Item != item {
			t.Errorf("ParsePortMappings(%q) = %v, want a ParseError for that item", item, err)
		}
	}
	if got, warnings := PortMappingsLenient([]string{"80", "1:2"}); len(got) != 1 || len(warnings) != 1 {
		t.Errorf("PortMappingsLenient = %v, %v, want 1 mapping and 1 warning", got, warnings)
	}
}

func TestParametersLenientSkipsWhatHasNoValue(t *testing.T) {
	got, warnings := ParametersLenient(splitList("a,b"))
	if len(got) != 0 {
		t.Fatalf("the parameters of a,b: got %v, want none", got)
	}
	if len(warnings) != 2 {
		t.Errorf("the warnings about a,b: got %v, want 2 of them", warnings)
	}
	got, warnings = ParametersLenient(splitList("a=1,b=2,c=3"))
	want := []mesos.Parameter{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}, {Key: "c", Value: "3"}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("ParametersLenient (-want +got):\n%s", diff)
	}
	if len(warnings) != 0 {
		t.Errorf("warnings = %v, want none", warnings)
	}
}

func TestParseParametersAcceptsOnlyValidForms(t *testing.T) {
	got, err := ParseParameters([]string{"env=A=b", "x="})
	if diff := cmp.Diff([]mesos.Parameter{{Key: "env", Value: "A=b"}, {Key: "x"}}, got); diff != "" {
		t.Errorf("ParseParameters (-want +got):\n%s", diff)
	}
	if err != nil {
		t.Errorf("ParseParameters failed: %v", err)
	}
	for _, item := range []string{"a", "=v", ""} {
		if _, err := ParseParameters([]string{item}); !isParseError(err) {
			t.Errorf("ParseParameters(%q) = %v, want a ParseError", item, err)
		}
	}
}

func TestSecretsGoToEnvironmentAndFiles(t *testing.T) {
	s, err := ParseSecrets(MapLookup(map[string]string{
		"spark.mesos.driver.secret.names":     "/path/to/secret,/anothersecret",
		"spark.mesos.driver.secret.envkeys":   "SECRET_ENV_KEY,PASSWORD",
		"spark.mesos.driver.secret.filenames": "/topsecret,/mypassword",
		"spark.mesos.executor.secret.values":  "other",
	}), "driver")
	if err != nil {
		t.Fatal(err)
	}
	vars, err1 := s.Environment()
	volumes, err2 := s.Volumes()
	if err1 != nil || err2 != nil || len(vars) != 2 || len(volumes) != 2 {
		t.Fatalf("Environment = %v, %v and Volumes = %v, %v, want 2 of each", vars, err1, volumes, err2)
	}
	if v := vars[1]; v.Name != "PASSWORD" || *v.Type != mesos.Environment_Variable_SECRET || v.Value != nil ||
		v.Secret.Type != mesos.Secret_REFERENCE || v.Secret.Reference.Name != "/anothersecret" {
		t.Errorf("variable = %v, want the secret PASSWORD with no value and a reference to /anothersecret", v)
	}
	if v := volumes[0]; v.ContainerPath != "/topsecret" || *v.Mode != mesos.RO || v.Source.Type != mesos.Volume_Source_SECRET ||
		v.Source.Secret.Reference.Name != "/path/to/secret" {
		t.Errorf("volume = %v, want /topsecret, read-only, with a reference to the secret /path/to/secret", v)
	}
}

func TestValueSecretsCarryTheBytes(t *testing.T) {
	s, err := ParseSecrets(MapLookup(map[string]string{
		"spark.mesos.executor.secret.values":  "user,password",
		"spark.mesos.executor.secret.envkeys": "USER,PASSWORD",
	}), "executor")
	if err != nil {
		t.Fatal(err)
	}
	vars, _ := s.Environment()
	if v := vars[0].Secret; v.Type != mesos.Secret_VALUE || string(v.Value.Data) != "user" {
		t.Errorf(`secret = %v, want type VALUE with the data "user"`, v)
	}
	if s.Unused() {
		t.Error("secrets with env keys count as unused")
	}
}

func TestSecretErrorsRevealNothing(t *testing.T) {
	const k = "spark.mesos.driver.secret."
	for _, conf := range []map[string]string{
		{k + "names": "topname", k + "values": "hunter2"},
		{k + "values": "hunter2,swordfish", k + "envkeys": "A"},
		{k + "values": "hunter2", k + "filenames": "/a,/b"},
		{k + "names": "topname", k + "envkeys": "A,B"},
		{k + "envkeys": "A"},
	} {
		_, err := ParseSecrets(MapLookup(conf), "driver")
		if !isParseError(err) {
			t.Errorf("secrets %v: got error %v, want a ParseError", conf, err)
			continue
		}
		for _, secret := range []string{"hunter2", "swordfish", "topname"} {
			if strings.Contains(err.Error(), secret) {
				t.Errorf("%v reveals %s", err, secret)
			}
		}
		if !strings.Contains(err.Error(), k) {
			t.Errorf("%v does not name the key", err)
		}
	}
	s := SecretSettings{Values: []string{"v"}}
	if !s.Unused() {
		t.Error("secret without destination not reported")
	}
	s.EnvKeys = []string{"A", "B"}
	if _, err := s.Environment(); err == nil {
		t.Error("mismatch accepted")
	}
	if _, err := s.Volumes(); err == nil {
		t.Error("mismatch accepted")
	}
}

func TestRefuseDurationsFallBack(t *testing.T) {
	ptr := func(d time.Duration) *time.Duration { return &d }
	if got := NewRefuseDurations(nil, nil, nil); got != (RefuseDurations{120 * time.Second, 120 * time.Second, 120 * time.Second}) {
		t.Errorf("default durations = %v, want 2m each", got)
	}
	if got := NewRefuseDurations(ptr(5*time.Second), nil, ptr(time.Second)); got != (RefuseDurations{5 * time.Second, 5 * time.Second, time.Second}) {
		t.Errorf("durations with the second unset = %v, want 5s, 5s and 1s", got)
	}
	if RefuseFilters(nil) != nil {
		t.Error("no duration must give no filter")
	}
	if got := RefuseFilters(ptr(90 * time.Second)).GetRefuseSeconds(); got != 90 {
		t.Errorf("RefuseFilters(90s) refuses for %v seconds, want 90", got)
	}
	if got := RefuseFilters(ptr(-time.Second)).GetRefuseSeconds(); got != 0 {
		t.Errorf("negative became %v, which Mesos would take for its default", got)
	}
}

func TestDeclineTextDescribesTheOfferAndTheReason(t *testing.T) {
	offer := &mesos.Offer{ID: mesos.OfferID{Value: "o1"}, Attributes: []mesos.Attribute{textAttr("os", "x")},
		Resources: []mesos.Resource{scalarOf("cpus", "", 1.5), scalarOf("mem", "", 1024), portsOf("*", 1, 2)}}
	if got, want := DeclineText(offer, "unmet", new(120*time.Second)), "Declining offer: o1 with attributes: os:x mem: 1024 cpu: 1.5 port: [1-2] for 120 s (reason: unmet)"; got != want {
		t.Errorf("DeclineText = %q, want %q", got, want)
	}
	if got := DeclineText(offer, "", nil); !strings.HasSuffix(got, "port: [1-2]") {
		t.Errorf(`DeclineText without a reason or duration = %q, want it to end in "port: [1-2]"`, got)
	}
}

func TestWithoutFrameworkIDReturnsACopy(t *testing.T) {
	in := map[string]string{FrameworkIDKey: "x", "a": "b"}
	if got, want := WithoutFrameworkID(in), (map[string]string{"a": "b"}); !cmp.Equal(got, want) {
		t.Errorf("the copy: got %v, want %v", got, want)
	}
	assert.Equal(t, "the number of properties in the input", len(in), 2)
}

func TestSparkStateMapsEveryMesosState(t *testing.T) {
	want := map[mesos.TaskState]SparkTaskState{
		mesos.TASK_STAGING: TaskLaunching, mesos.TASK_STARTING: TaskLaunching,
		mesos.TASK_RUNNING: TaskRunning, mesos.TASK_KILLING: TaskRunning,
		mesos.TASK_FINISHED: TaskFinished,
		mesos.TASK_FAILED:   TaskFailed, mesos.TASK_GONE: TaskFailed, mesos.TASK_GONE_BY_OPERATOR: TaskFailed,
		mesos.TASK_KILLED: TaskKilled,
		mesos.TASK_LOST:   TaskLost, mesos.TASK_ERROR: TaskLost, mesos.TASK_DROPPED: TaskLost, mesos.TASK_UNKNOWN: TaskLost, mesos.TASK_UNREACHABLE: TaskLost,
	}
	if len(want) != len(mesos.TaskState_name) {
		t.Errorf("the table has %d states, Mesos %d", len(want), len(mesos.TaskState_name))
	}
	for s := range mesos.TaskState_name {
		state := mesos.TaskState(s)
		got := SparkState(state)
		if got != want[state] {
			t.Errorf("SparkState(%v) = %v, want %v", state, got, want[state])
		}
		if SparkState(got.MesosState()) != got {
			t.Errorf("%v: the way back gives %v", got, got.MesosState())
		}
	}
	if SparkState(999) != TaskLost {
		t.Error("unknown state")
	}
	for s, want := range map[SparkTaskState][2]bool{TaskLaunching: {false, false}, TaskRunning: {false, false}, TaskFinished: {true, false},
		TaskFailed: {true, true}, TaskKilled: {true, false}, TaskLost: {true, true}} {
		if s.Finished() != want[0] || s.Failed() != want[1] {
			t.Errorf("%s: Finished and Failed = %t, %t, want %t, %t", s, s.Finished(), s.Failed(), want[0], want[1])
		}
	}
}

func FuzzListSettings(f *testing.F) {
	for _, s := range []string{"a:b", "/a:/b:ro,/c", "80:80:udp,1:2", "a=1,b=2", `k:v\,w,x\:y:z`, ",,:", `\`, "a:b:c:d"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		items := splitList(text)
		check := func(kind string, good int, strict error, warnings []error) {
			if (strict == nil) != (len(warnings) == 0) {
				t.Fatalf("%s %q: strict says %v, lenient %v", kind, text, strict, warnings)
			}
			for _, err := range warnings {
				if !isParseError(err) {
					t.Fatalf("%s: untyped error %v", kind, err)
				}
			}
		}
		_, err := ParseVolumes(items)
		v, w := VolumesLenient(items)
		check("volumes", len(v), err, w)
		_, err = ParsePortMappings(items)
		p, w := PortMappingsLenient(items)
		check("ports", len(p), err, w)
		_, err = ParseParameters(items)
		a, w := ParametersLenient(items)
		check("parameters", len(a), err, w)
		_, err = ParseLabels(text)
		l, w := LabelsLenient(text)
		check("labels", len(l), err, w)
		if len(v)+len(p)+len(a) > 3*len(items) {
			t.Fatal("more results than items")
		}
		for _, target := range []string{"names", "values"} {
			s, err := ParseSecrets(MapLookup(map[string]string{
				"spark.mesos.driver.secret." + target:  text,
				"spark.mesos.driver.secret.envkeys":    text,
				"spark.mesos.driver.secret.filenames":  text,
				"spark.mesos.executor.secret.envkeys":  "x",
				"spark.mesos.executor.secret.whatever": "y",
			}), "driver")
			if err != nil {
				t.Fatalf("equal lists refused: %v", err)
			}
			vars, err := s.Environment()
			if err != nil || len(vars) != len(items) {
				t.Fatalf("Environment = %v, %v, want %d variables", vars, err, len(items))
			}
		}
	})
}

func TestAPathWithAColonIsNoURIAndATarballIsCached(t *testing.T) {
	for _, dir := range []string{"/x:y/", "1a:/", "a_b:/", "a~:/"} {
		assert.Equal(t, "the file in "+dir, URIFileName(dir+"f?g"), "f?g")
	}
	uris := FetchURIs([]string{"http://h/a.tar.gz", "http://h/a.gz", "http://h/a\\b\x7f"}, true)
	assert.Equal(t, "a tarball is cached", uris[0].GetCache(), true)
	assert.Equal(t, "a gzipped file is cached", uris[1].GetCache(), false)
	assert.Equal(t, "what the fetcher refuses", uris[2].Value, "http://h/a%5Cb%7F")
}
