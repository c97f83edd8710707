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
