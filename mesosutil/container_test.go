package mesosutil

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func containerOf(t *testing.T, conf map[string]string) *mesos.ContainerInfo {
	t.Helper()
	c, err := ParseContainer(MapLookup(conf))
	if err != nil {
		t.Fatal(err)
	}
	return c.Info()
}

func TestContainerWithoutImageIsAnEmptyMesosContainer(t *testing.T) {
	got := containerOf(t, map[string]string{DockerVolumesKey: "/a", dockerForceKey: "true", ContainerizerKey: "docker",
		NetworkLabelsKey: "a:b"})
	if diff := cmp.Diff(&mesos.ContainerInfo{Type: mesos.ContainerInfo_MESOS.Enum()}, got); diff != "" {
		t.Errorf("container (-want +got):\n%s", diff)
	}
}

func TestDockerSettingsReachTheContainerInfo(t *testing.T) {
	got := containerOf(t, map[string]string{
		DockerImageKey: "some_image", dockerForceKey: "true",
		DockerVolumesKey: "/host_vol:/container_vol:ro", DockerPortMapsKey: "8080:80:tcp", DockerParamsKey: "a=1,b=2,c=3",
	})
	want := &mesos.ContainerInfo{
		Type:    mesos.ContainerInfo_DOCKER.Enum(),
		Volumes: []mesos.Volume{{ContainerPath: "/container_vol", HostPath: new("/host_vol"), Mode: mesos.RO.Enum()}},
		Docker: &mesos.ContainerInfo_DockerInfo{
			Image: "some_image", ForcePullImage: new(true),
			PortMappings: []PortMapping{{HostPort: 8080, ContainerPort: 80, Protocol: new("tcp")}},
			Parameters:   []mesos.Parameter{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}, {Key: "c", Value: "3"}},
		},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("container (-want +got):\n%s", diff)
	}
	if got := containerOf(t, map[string]string{DockerImageKey: "i"}); got.Docker.GetForcePullImage() {
		t.Error("images are pulled by force unless asked")
	}
}

func TestMesosContainerKeepsVolumesAndDropsDockerSettings(t *testing.T) {
	got := containerOf(t, map[string]string{
		ContainerizerKey: "mesos", DockerImageKey: "i", DockerVolumesKey: "/a", DockerPortMapsKey: "1:2", DockerParamsKey: "a=1",
		dockerForceKey: "TRUE",
	})
	want := &mesos.ContainerInfo{
		Type:    mesos.ContainerInfo_MESOS.Enum(),
		Volumes: []mesos.Volume{volume(".volume-0", "/a", mesos.RW)},
		Mesos:   &mesos.ContainerInfo_MesosInfo{Image: &mesos.Image{Type: mesos.Image_DOCKER.Enum(), Docker: &mesos.Image_Docker{Name: "i"}, Cached: new(false)}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("container (-want +got):\n%s", diff)
	}
	if got := containerOf(t, map[string]string{ContainerizerKey: "mesos", DockerImageKey: "i"}); !got.Mesos.Image.GetCached() {
		t.Error("the image is cached unless pulled by force")
	}
}

func TestTheNetworkIsNamedOnce(t *testing.T) {
	conf := map[string]string{NetworkNameKey: "test-network-name", NetworkLabelsKey: "key1:val1,key2:val2"}
	name := "test-network-name"
	want := []mesos.NetworkInfo{{Name: &name, Labels: &mesos.Labels{Labels: []mesos.Label{label("key1", "val1"), label("key2", "val2")}}}}
	if diff := cmp.Diff(want, containerOf(t, conf).NetworkInfos); diff != "" {
		t.Errorf("networks (-want +got):\n%s", diff)
	}
	conf[DockerImageKey], conf[DockerParamsKey] = "i", "a=1,net="+name
	got := containerOf(t, conf)
	if diff := cmp.Diff(want, got.NetworkInfos); diff != "" {
		t.Errorf("networks with a net parameter (-want +got):\n%s", diff)
	}
	assert.Equal(t, "Docker's network", got.Docker.GetNetwork(), mesos.ContainerInfo_DockerInfo_USER)
	if want := []mesos.Parameter{{Key: "a", Value: "1"}}; !cmp.Equal(got.Docker.Parameters, want) {
		t.Errorf("Docker's parameters: got %v, want %v", got.Docker.Parameters, want)
	}
}

func TestParseContainerNamesTheKeyOfABadValue(t *testing.T) {
	for key, value := range map[string]string{
		ContainerizerKey: "rkt", dockerForceKey: "maybe", DockerVolumesKey: "/a:/b:x", DockerPortMapsKey: "x:1",
		DockerParamsKey: "a", NetworkLabelsKey: "a:b:c",
	} {
		var pe *ParseError
		if _, err := ParseContainer(MapLookup(map[string]string{key: value})); !errors.As(err, &pe) || pe.Key != key || pe.Item == "" {
			t.Errorf("ParseContainer with %s=%s = %v, want a ParseError with that key and the bad item", key, value, err)
		}
	}
}

func TestFetchURIsTrimsEntriesAndSetsTheCacheFlag(t *testing.T) {
	yes := true
	got := FetchURIs([]string{" http://a ", "", "hdfs://b"}, true)
	if diff := cmp.Diff([]mesos.CommandInfo_URI{{Value: "http://a", Cache: &yes}, {Value: "hdfs://b", Cache: &yes}}, got); diff != "" {
		t.Errorf("FetchURIs (-want +got):\n%s", diff)
	}
	if got := FetchURIs([]string{"x"}, false); got[0].GetCache() || got[0].Cache == nil {
		t.Errorf("FetchURIs without the cache = %v, want Cache explicitly false", got)
	}
}

// The fetcher looks for the last slash of the whole URI, decodes no path, and refuses
// quotes and backslashes (src/slave/containerizer/fetcher.cpp). `hadoop fs` decodes nothing
// either.
func TestFilesAreFetchedFromTheRightPlaceUnderTheRightName(t *testing.T) {
	for uri, want := range map[string][3]string{ // value, output file, name
		"/srv/my%20app.py":                         {"/srv/my%20app.py", "", "my%20app.py"},
		"file:/srv/my%20app.py":                    {"/srv/my app.py", "", "my app.py"},
		"file:/srv/my app.py":                      {"/srv/my app.py", "", "my app.py"},
		"file:///srv/100%.py":                      {"file:///srv/100%.py", "", "100%.py"},
		"file://localhost/srv/a%23b.py":            {"/srv/a#b.py", "", "a#b.py"},
		"local:///opt/a%2Bb.jar":                   {"///opt/a+b.jar", "", "a+b.jar"},
		"http://h/my%20app.py":                     {"http://h/my%20app.py", "my app.py", "my app.py"},
		"http://h/my app's.py":                     {"http://h/my%20app%27s.py", "my app's.py", "my app's.py"},
		"https://h/b/app.jar?X-Sig=a/b%2Bc&t=a.py": {"https://h/b/app.jar?X-Sig=a/b%2Bc&t=a.py", "app.jar", "app.jar"},
		"https://h/o/jobs%2Fetl.py?alt=media":      {"https://h/o/jobs%2Fetl.py?alt=media", "etl.py", "etl.py"},
		"http://h/app.jar#x":                       {"http://h/app.jar", "", "app.jar"},
		"hdfs://nn/a%20b/my%20app.py":              {"hdfs://nn/a b/my app.py", "", "my app.py"},
		"s3a://bucket/x.jar":                       {"s3a://bucket/x.jar", "", "x.jar"},
	} {
		entry := FetchURIs([]string{uri}, true)[0]
		if got := [3]string{entry.Value, entry.GetOutputFile(), URIFileName(uri)}; got != want {
			t.Errorf("%s: got %q, want %q", uri, got, want)
		}
		if entry.GetCache() == strings.Contains(uri, "?") {
			t.Errorf("%s: cache = %t, want true if and only if the URI has no query", uri, entry.GetCache())
		}
	}
}

func TestPackageNamesAreDerivedFromTheURI(t *testing.T) {
	for uri, want := range map[string][3]string{
		"s3a://b/spark-3.5.1-bin.tgz":   {"spark-3.5.1-bin.tgz", "spark-3", "cd spark-3*"},
		"hdfs:///test-app-1.0.0.tgz":    {"test-app-1.0.0.tgz", "test-app-1", "cd test-app-1*"},
		"spark":                         {"spark", "spark", "cd spark*"},
		"http://h/x/":                   {"x", "x", "cd x*"},
		"http://h/my app;rm -rf x.tgz":  {"my app;rm -rf x.tgz", "my app;rm -rf x", `cd "my app;rm -rf x"*`},
		"https://h/spark-3.tgz?s=a/b.c": {"spark-3.tgz", "spark-3", "cd spark-3*"},
		"///":                           {"", "", "cd *"},
	} {
		if got := [3]string{URIFileName(uri), PackageBaseName(uri), EnterPackage(uri)}; got != want {
			t.Errorf("file name, base name and command to enter %q = %q, want %q", uri, got, want)
		}
	}
}

func TestAVolumeWithASourceGetsNoHostPath(t *testing.T) {
	for _, v := range []mesos.Volume{{Image: new(mesos.Image)}, {Source: new(mesos.Volume_Source)}} {
		info := Container{Image: "i", Containerizer: "mesos", Volumes: []mesos.Volume{v}}.Info()
		assert.Equal(t, "the host path", info.Volumes[0].HostPath, nil)
	}
}
