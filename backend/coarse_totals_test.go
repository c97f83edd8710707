package backend

import (
	"errors"
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestAProfileThatCouldNeverStartIsRefused(t *testing.T) {
	s := settingsOf(t, nil, "spark.mesos.gpus.max", "2", "spark.cores.max", "4")
	for _, c := range []struct {
		total *fsm.ProfileTotal
		key   string // empty if it is accepted
	}{
		{&fsm.ProfileTotal{HeapMib: 1}, "Profile.ID"},
		{&fsm.ProfileTotal{Gpus: 1}, "Profile.ID"},
		{&fsm.ProfileTotal{Resources: "fpga:1"}, "Profile.ID"},
		{&fsm.ProfileTotal{Profile: 1, Total: 1, Gpus: 3}, "Profile.GPUs"},
		{&fsm.ProfileTotal{Profile: 1, Total: 1, Gpus: 2, Cores: 4, Resources: "fpga:1;nic:2"}, ""},
		{&fsm.ProfileTotal{Profile: 1, Gpus: 3, Cores: 5}, ""},
		{&fsm.ProfileTotal{Profile: 1, Resources: "fpga:0"}, "resources"},
		{&fsm.ProfileTotal{Profile: 1, Resources: "fpga:3000000000"}, "resources"},
		{&fsm.ProfileTotal{Profile: 1, Resources: "fpga:1;cpus:1"}, "resources"},
	} {
		assert.Equal(t, fmt.Sprint("the fault in ", c.total), invalidKey(s.CompleteTotals([]*fsm.ProfileTotal{c.total})), c.key)
	}
	_, err := ParseSettings(Context{
		AppName: "a", SparkHome: "/s", Conf: props("spark.mesos.gpus.max", "2", "spark.executor.resource.gpu.amount", "3"),
	})
	assert.Equal(t, "the fault in the default profile", invalidKey(err), "spark.executor.resource.gpu.amount")
}

// invalidKey returns the key of an *InvalidError, the text of another error, or "".
func invalidKey(err error) string {
	if bad, is := errors.AsType[*InvalidError](err); is {
		return bad.Key
	} else if err != nil {
		return err.Error()
	}
	return ""
}

func TestAProfileIsStoredWithItsOwnMemoryAndHosts(t *testing.T) {
	totals, err := settingsOf(t, nil).profileTotals(Totals{
		Executors: 1, Hosts: map[string]int{"default": 1}, ProfileHosts: map[uint32]map[string]int{2: {"own": 1}},
		Profiles: []Profile{
			{ID: 1, Total: 2, Cores: 3, HeapMiB: 2000, OverheadMiB: 100, GPUs: 4, Resources: "fpga:5"},
			{ID: 2, OverheadMiB: 100}, {ID: 3, HeapMiB: 2000},
		},
	})
	assert.NoError(t, err)
	var got []string
	for _, p := range totals {
		got = append(got, fmt.Sprint(p.Profile, p.Total, p.Cores, p.HeapMib, p.MemMib, p.Gpus, len(p.Hosts), []string{p.Resources}))
	}
	assert.Elements(t, "profile, total, cores, heap, memory, GPUs, hosts and resources", got,
		[]string{"0 1 0 0 0 0 1 []", "1 2 3 2000 2100 4 0 [fpga:5]", "2 0 0 1024 1124 0 1 []", "3 0 0 2000 2384 0 0 []"})
}

func TestAProfileInheritsCoresAndMemoryButNoGPUs(t *testing.T) {
	s := settingsOf(t, nil, "spark.executor.cores", "2", "spark.mesos.gpus.max", "4", "spark.executor.resource.gpu.amount", "1")
	for total, want := range map[*fsm.ProfileTotal]string{
		{}:           "{2 1408 1 []}",
		{Profile: 1}: "{2 1408 0 []}",
		{Profile: 1, Cores: 3, MemMib: 500, Gpus: 4, Resources: "fpga:5;nic:6"}: "{3 500 4 [{fpga 5} {nic 6}]}",
	} {
		assert.Equal(t, "cores, memory, GPUs and other resources", fmt.Sprint(s.need(total)), want)
	}
}
