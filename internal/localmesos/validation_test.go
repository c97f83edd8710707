package localmesos

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestNamesThatMesosRefusesAreRefused(t *testing.T) {
	for _, role := range []string{"a/", "a/.", "a/..", "a/*", "a\b", "a\x7f", "a/-b"} {
		assert.ErrorContains(t, validateRole(role), "Role")
	}
	for _, id := range []string{strings.Repeat("a", 256), ".", "..", "a\x1f", "a\x7f", `a\b`, "a/b"} {
		assert.Equal(t, "whether the ID "+id+" is refused", validateID(id) != nil, true)
	}
	assert.NoError(t, validateID(strings.Repeat("a", 254)+" "))
}

func TestMalformedResourcesAndAttributesAreRefused(t *testing.T) {
	for _, text := range []string{":1", "cpus:NaN", "cpus:Inf", "ports:[a-2]", "ports:[0-b]", "zones:{a"} {
		_, err := parseResources(text)
		assert.ErrorContains(t, err, text)
	}
	_, err := parseAttributes(":a")
	assert.ErrorContains(t, err, "want name:value")
	resources := assert.Must(parseResources("cpus:1\nzones:{a,,b}"))
	assert.Elements(t, "the set on the second line", resources[len(resources)-1].GetSet().GetItem(), []string{"a", "b"})
}

func TestAnIncompleteCallOfAnExecutorIsRefused(t *testing.T) {
	for typ, want := range map[execproto.Call_Type]string{
		execproto.Call_SUBSCRIBE: "'subscribe'", execproto.Call_UPDATE: "'update'", execproto.Call_MESSAGE: "'message'",
	} {
		assert.ErrorContains(t, validateExecutorCall(&execproto.Call{Type: typ}), want)
	}
	status := &mesos.TaskStatus{UUID: make([]byte, 16), ExecutorID: &mesos.ExecutorID{Value: "other"}}
	assert.ErrorContains(t, validateStatus("own", status), "does not match")
}

func TestAVariableThatAProcessCannotHaveIsRefused(t *testing.T) {
	for want, v := range map[string]mesos.Environment_Variable{
		`"": not a name`:    {},
		`"a=b": not a name`: {Name: "a=b"},
		"NUL byte":          {Name: "a", Value: new("\x00")},
		"no secret store":   {Name: "a", Type: mesos.Environment_Variable_SECRET.Enum(), Secret: &mesos.Secret{Type: mesos.Secret_REFERENCE}},
	} {
		_, err := variableValue(v)
		assert.ErrorContains(t, err, want)
	}
}

func TestOnlyAnExecutableFileIsFoundInThePath(t *testing.T) {
	directory, plain := t.TempDir(), t.TempDir()
	executable := t.TempDir()
	assert.NoError(t, os.Mkdir(filepath.Join(directory, "job"), 0o700))
	assert.NoError(t, os.WriteFile(filepath.Join(plain, "job"), nil, 0o600))
	assert.NoError(t, os.WriteFile(filepath.Join(executable, "job"), nil, 0o700))
	assert.Equal(t, "the program", assert.Must(lookPath("job", "", directory+":"+plain+":"+executable)), filepath.Join(executable, "job"))
}

func TestDurationsAreWrittenAsByMesos(t *testing.T) {
	for d, want := range map[time.Duration]string{0: "0ns", time.Minute: "1mins", 90 * time.Second: "90secs", -time.Second: "-1secs"} {
		assert.Equal(t, d.String(), formatDuration(d), want)
	}
}

func TestOffersMustBeTheFrameworksOwnAndForOneRole(t *testing.T) {
	own, a := &framework{id: "own"}, &agent{}
	m := &Mesos{master: &master{offers: map[string]*offer{
		"first":      {framework: own, agent: a, role: "a"},
		"other role": {framework: own, agent: a, role: "b"},
		"foreign":    {framework: &framework{id: "other"}, agent: a, role: "a"},
	}}}
	for id, want := range map[string]string{"other role": "the same role", "foreign": "invalid framework other"} {
		_, err := m.validateOffers(own, []mesos.OfferID{{Value: "first"}, {Value: id}})
		assert.ErrorContains(t, err, want)
	}
	assert.ErrorContains(t, validateUpdate(&mesos.FrameworkInfo{}, &mesos.FrameworkInfo{Checkpoint: new(true)}), "checkpoint")
}

func TestATaskThatMesosRefusesIsRefused(t *testing.T) {
	f := &framework{tasks: map[string]*task{"running": {}}, unreachable: map[string]*task{"unreachable": {}}}
	executor := func(typ mesos.ExecutorInfo_Type) func(*mesos.TaskInfo) {
		return func(info *mesos.TaskInfo) {
			info.Command, info.Executor = nil, &mesos.ExecutorInfo{Type: typ, ExecutorID: mesos.ExecutorID{Value: "e"}}
		}
	}
	for want, change := range map[string]func(*mesos.TaskInfo){
		"duplicate ID":           func(info *mesos.TaskInfo) { info.TaskID.Value = "running" },
		"of an unreachable task": func(info *mesos.TaskInfo) { info.TaskID.Value = "unreachable" },
		"max_completion_time":    func(info *mesos.TaskInfo) { info.MaxCompletionTime = &mesos.DurationInfo{Nanoseconds: -1} },
		"must be 'CUSTOM'":       executor(mesos.ExecutorInfo_DEFAULT),
		"command' must be set":   executor(mesos.ExecutorInfo_UNKNOWN),
		"multiple allocation roles": func(info *mesos.TaskInfo) {
			info.Resources[0].AllocationInfo = &mesos.Resource_AllocationInfo{Role: new("b")}
		},
	} {
		offered := assert.Must(parseResources("cpus:1"))
		info := &mesos.TaskInfo{TaskID: mesos.TaskID{Value: "t"}, Command: &mesos.CommandInfo{}, Resources: offered.Clone()}
		change(info)
		_, err := new(Mesos).validateTask(f, &agent{}, "a", info, offered)
		assert.ErrorContains(t, err, want)
	}
	small := &mesos.ExecutorInfo{Resources: assert.Must(parseResources("cpus:1"))}
	large := &mesos.ExecutorInfo{Resources: assert.Must(parseResources("cpus:2"))}
	assert.Equal(t, "an executor that has grown is the same", sameExecutor(small, large), false)
	assert.Equal(t, "an executor that has shrunk is the same", sameExecutor(large, small), false)
}
