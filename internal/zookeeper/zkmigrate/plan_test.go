package zkmigrate

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func planOf(t testing.TB, files map[string][]byte) *Plan {
	t.Helper()
	p, err := MakePlan(treeOf(files))
	assert.NoError(t, err)
	return p
}

func find(t testing.TB, p *Plan, name string) importapi.Driver {
	t.Helper()
	for _, d := range p.Drivers {
		if d.Submission.SparkProperties["spark.app.name"] == name {
			return d
		}
	}
	t.Fatalf("no driver is called %q", name)
	return importapi.Driver{}
}

// checkPython checks the driver that is called python, which has these further properties.
func checkPython(t *testing.T, p *Plan, further map[string]string) {
	t.Helper()
	want := importapi.Submission{
		AppResource: "http://repo.example/jobs/job.py", AppArgs: []string{"1"},
		EnvironmentVariables: map[string]string{"SPARK_A": "1", "SPARK_B": "2", "SPARK_C": "3", "SPARK_D": "4", "SPARK_E": "5", "SPARK_F": "6"},
		SparkProperties: map[string]string{"spark.app.name": "python", "spark.driver.memory": "512m",
			"spark.submit.pyFiles": "http://repo.example/a.py,http://repo.example/b.zip"},
	}
	maps.Copy(want.SparkProperties, further)
	if diff := cmp.Diff(want, find(t, p, "python").Submission); diff != "" {
		t.Errorf("submission of the Python driver (-want +got):\n%s", diff)
	}
}

// These samples were written by the dispatchers themselves: five queued
// drivers, some launched ones, of which one is at its second attempt, and some
// that wait for their next attempt.

func TestTheTreesOfSparksDispatchersAreDecoded(t *testing.T) {
	for version, want := range map[string]map[string]int{
		"3.5.1": {"QUEUED": 5, "RUNNING": 3, "RETRYING": 3},
		"2.4.8": {"QUEUED": 5, "RUNNING": 2, "RETRYING": 2},
	} {
		t.Run(version, func(t *testing.T) {
			p := planOf(t, sample(t, version))
			assert.Equal(t, "the framework ID", p.FrameworkID, oldUUID+"-0000")
			if len(p.Quarantine)+len(p.Notes) > 0 {
				t.Errorf("got the quarantine %v and the notes %v, want neither", p.Quarantine, p.Notes)
			}
			states := make(map[string]int)
			for _, d := range p.Drivers {
				states[d.State]++
			}
			if !maps.Equal(states, want) {
				t.Errorf("states %v, want %v", states, want)
			}
			if !slices.IsSortedFunc(p.Drivers, func(a, b importapi.Driver) int { return int(a.SubmittedMs - b.SubmittedMs) }) {
				t.Error("drivers are not in the order of their submission")
			}
			checkPython(t, p, map[string]string{"spark.mesos.driver.constraints": "rack:a,b"})
			plain := find(t, p, "plain")
			assert.Equal(t, "the launched driver's task ID", plain.TaskID, plain.ID)
			assert.Equal(t, "the launched driver's attempt", plain.Attempt, 0)
			assert.Equal(t, "the launched driver's agent", plain.AgentID, oldUUID+"-S0")
			assert.Equal(t, "the launched driver's framework ID", plain.FrameworkID, p.FrameworkID+"-"+plain.ID)
			if plain.LaunchedMs < plain.SubmittedMs {
				t.Fatalf("the time of the launch: got %d, want %d (the submission) or later", plain.LaunchedMs, plain.SubmittedMs)
			}
			assert.Equal(t, "whether the launched driver is supervised", plain.Supervise, false)
			relaunched := find(t, p, "relaunched")
			assert.Equal(t, "the relaunched driver's task ID", relaunched.TaskID, relaunched.ID+"-retry-1")
			assert.Equal(t, "the relaunched driver's attempt", relaunched.Attempt, 1)
			assert.Equal(t, "the relaunched driver's retries", relaunched.Retries, 1)
			assert.Equal(t, "whether the relaunched driver is supervised", relaunched.Supervise, true)
			d := find(t, p, "failed once")
			if d.Retries < 1 {
				t.Fatalf("the waiting driver's retries: got %d, want at least 1", d.Retries)
			}
			assert.Equal(t, "the waiting driver's attempt", d.Attempt, uint32(d.Retries-1))
			if d.NotBeforeMs <= d.SubmittedMs {
				t.Fatalf("the time of the retry: got %d, want it after the submission at %d", d.NotBeforeMs, d.SubmittedMs)
			}
			if d.Last == nil {
				t.Fatal("the waiting driver's last status: got none, want one")
			}
			assert.Equal(t, "the message of the last status", d.Last.Message, "Command exited with status 1")
			assert.Equal(t, "the state of the last status", d.Last.State, 3)
			assert.Equal(t, "the length of the last status's UUID", len(d.Last.UUID), 16)
			if d.Last.AgentID == "" {
				t.Error("the agent of the last status: got none, want one")
			}
		})
	}
}

// The same classes as serialised by Scala 2.13; see the samples in java_test.go.
func TestATreeOfScala213IsDecoded(t *testing.T) {
	p := planOf(t, sample(t, "3.5.1-scala2.13"))
	if len(p.Quarantine)+len(p.Notes) > 0 || len(p.Drivers) != 7 {
		for _, q := range p.Quarantine {
			t.Errorf("%s was quarantined, want it decoded: %s", q.Path, q.Reason)
		}
		t.Fatalf("%d drivers, notes %v", len(p.Drivers), p.Notes)
	}
	checkPython(t, p, nil)
	d := find(t, p, "plain")
	assert.Equal(t, "the launched driver's state", d.State, "RUNNING")
	assert.Equal(t, "the launched driver's task ID", d.TaskID, d.ID)
	assert.Equal(t, "the launched driver's Scala version", d.Submission.EnvironmentVariables["SPARK_SCALA_VERSION"], "2.13")
	d = find(t, p, "supervised ü")
	assert.Equal(t, "the relaunched driver's state", d.State, "RUNNING")
	assert.Equal(t, "the relaunched driver's attempt", d.Attempt, 2)
	assert.Equal(t, "the relaunched driver's retries", d.Retries, 2)
	assert.Equal(t, "the relaunched driver's cores", d.Cores, 2)
	assert.Equal(t, "the relaunched driver's memory in MiB", d.MemoryMiB, 2432)
	d = find(t, p, "failed twice")
	assert.Equal(t, "the waiting driver's state", d.State, "RETRYING")
	assert.Equal(t, "the waiting driver's retries", d.Retries, 2)
	assert.Equal(t, "the number of the waiting driver's arguments", len(d.Submission.AppArgs), 0)
	assert.Equal(t, "the message of the waiting driver's last status", d.Last.Message, "Command exited with status 1")
}

func TestADriverThatIsStoredTwiceIsImportedFromTheRecordOfItsRun(t *testing.T) {
	files := sample(t, "3.5.1")
	for _, name := range slices.Collect(maps.Keys(files)) {
		if id, launched := strings.CutPrefix(name, dirLaunched+"/"); launched {
			files[dirQueue+"/"+id] = []byte("never looked at")
		}
	}
	p := planOf(t, files)
	if len(p.Notes) != 3 {
		t.Fatalf("the notes: got %q, want 3", p.Notes)
	}
	assert.Equal(t, "the number of drivers", len(p.Drivers), 11)
	if len(p.Quarantine) != 0 {
		t.Errorf("the quarantine: got %v, want it empty", p.Quarantine)
	}
}

func TestNodesThatCannotBeDecodedAreQuarantined(t *testing.T) {
	files := sample(t, "3.5.1")
	whole := files[dirQueue+"/driver-20261122141233-0007"]
	framework := files["scheduler/frameworkId"]
	damaged := map[string][]byte{
		dirQueue + "/empty":       {},
		dirQueue + "/garbage":     []byte("garbage"),
		dirQueue + "/cut":         whole[:len(whole)-10],
		dirQueue + "/another":     whole,     // contains a driver with another name
		dirQueue + "/text":        framework, // a Java object of another class
		dirLaunched + "/queued":   whole,
		dirRetry + "/no-failures": whole,
	}
	maps.Copy(files, damaged)
	p := planOf(t, files)
	assert.Equal(t, "the number of drivers", len(p.Drivers), 11)
	assert.Equal(t, "the number of nodes in quarantine", len(p.Quarantine), len(damaged))
	for _, q := range p.Quarantine {
		if q.Reason == "" || !reflect.DeepEqual(q.Data, damaged[strings.TrimPrefix(q.Path, "/d/")]) {
			t.Errorf("quarantined node = %+v, want a reason and its original data", q)
		}
	}
}

func TestATreeWithoutAFrameworkIsRefused(t *testing.T) {
	files := sample(t, "3.5.1")
	id := files["scheduler/frameworkId"]
	delete(files, "scheduler/frameworkId")
	if _, err := MakePlan(treeOf(files)); !errors.Is(err, ErrNeverRegistered) {
		t.Errorf("without: %v", err)
	}
	files["scheduler/frameworkId"] = id[:10]
	if _, err := MakePlan(treeOf(files)); err == nil || errors.Is(err, ErrNeverRegistered) {
		t.Errorf("with a damaged framework ID: got the error %v, want one other than ErrNeverRegistered", err)
	}
}

func TestTheAttemptIsReadFromTheTask(t *testing.T) {
	for task, want := range map[string]int{"d": 0, "d-retry-1": 1, "d-retry-17": 17, "d-retry-0": -1, "d-retry-": -1, "d-retry-x": -1, "e": -1, "e-retry-1": -1, "d-retry-99999999999": -1} {
		got, err := attemptOf("d", task)
		if (err == nil) != (want >= 0) || err == nil && int(got) != want {
			t.Errorf("attemptOf(%q) = %d, %v; want %d (-1 means an error)", task, got, err, want)
		}
	}
}

func TestSourcesAreParsedFromZooKeeperURLs(t *testing.T) {
	for _, c := range []struct {
		url, dir string
		want     Source
	}{
		{"zk://h1:2181,h2", "", Source{Servers: []string{"h1:2181", "h2:2181"}, Dir: DefaultDir}},
		{"zk://h1:2181/", "/x/y", Source{Servers: []string{"h1:2181"}, Dir: "/x/y"}},
		{"zk://h1:2182/chroot/sub", "", Source{Servers: []string{"h1:2182"}, Dir: "/chroot/sub" + DefaultDir}},
		{"zk://h1:2181", "/spark@prod/a", Source{Servers: []string{"h1:2181"}, Dir: "/spark@prod/a"}},
		{"zk://u:p/@w@h1", "/x", Source{Servers: []string{"h1:2181"}, User: "u", Password: "p/@w", Dir: "/x"}},
	} {
		if got, err := ParseSource(c.url, c.dir); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("ParseSource(%q, %q) = %+v, %v; want %+v", c.url, c.dir, got, err, c.want)
		}
	}
	for _, c := range [][2]string{{"h1:2181", ""}, {"zk://", ""}, {"zk://h1", "relative"}, {"zk://h1", "/"}, {"zk://h1", "/a/"}, {"zk://h1", "/a//b"}, {"zk://h1//x", ""}, {"zk://u@h1", ""}} {
		if got, err := ParseSource(c[0], c[1]); err == nil {
			t.Errorf("%q was accepted as %+v", c, got)
		}
	}
}

func TestTheErrorForAMalformedSourceHidesThePassword(t *testing.T) {
	for _, url := range []string{
		"u:hidden@h1:2181", "ZK://u:hidden@h1", "mesos://zk://u:hidden@h1", "zk://u:hidden@h1:x", "zk://u:hidden@h1//x",
	} {
		_, err := ParseSource(url, "")
		if err == nil {
			t.Fatalf("%q was accepted, want an error", url)
		}
		assert.NotContains(t, err, "hidden")
	}
}

func TestAChangingTreeMeansThatTheOldDispatcherStillRuns(t *testing.T) {
	before, same := treeOf(sample(t, "3.5.1")), treeOf(sample(t, "3.5.1"))
	sort := func(t *Tree) {
		for _, part := range [][]Node{t.Queued, t.Launched, t.Retrying} {
			slices.SortFunc(part, func(a, b Node) int { return strings.Compare(a.ID, b.ID) })
		}
	}
	sort(before)
	sort(same)
	if Changed(before, same) {
		t.Error("two equal readings")
	}
	for name, change := range map[string]func(*Tree){
		"framework":  func(t *Tree) { t.FrameworkID.Version++ },
		"new driver": func(t *Tree) { t.Queued = append(t.Queued, Node{Path: "/d/new"}) },
		"gone":       func(t *Tree) { t.Launched = t.Launched[1:] },
		"rewritten":  func(t *Tree) { t.Retrying[0].Version++ },
	} {
		after := treeOf(sample(t, "3.5.1"))
		sort(after)
		change(after)
		if !Changed(before, after) {
			t.Errorf("%s was not noticed", name)
		}
	}
}
