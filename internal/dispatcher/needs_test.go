package dispatcher

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestEqualDriversShareANeed(t *testing.T) {
	n := newNeedCache(&Service{state: fsm.New()})
	driver := func(name string, change func(*launch.Description)) *fsm.Driver {
		desc := &launch.Description{
			Name: name, Args: []string{name}, Cores: 1, MemoryMiB: 1024, Constraints: "rack:a",
			Properties: []launch.KV{{Key: "spark.app.name", Value: name}, {Key: "spark.mesos.executor.docker.image", Value: "image"}},
		}
		change(desc)
		spec, err := EncodeSpec(desc)
		if err != nil {
			t.Fatal(err)
		}
		return &fsm.Driver{ID: name, Spec: spec}
	}
	of := func(d *fsm.Driver) *driverplan.Need {
		need, err := n.get(d)
		if err != nil {
			t.Fatal(err)
		}
		return need
	}
	first := of(driver("first", func(*launch.Description) {}))
	for i := range 3 {
		d := driver(fmt.Sprint("run", i), func(*launch.Description) {})
		if key := appendNeedKey(nil, d.Spec); n.bySpec[string(key)] != first {
			t.Errorf("%s would be decoded", d.ID)
		}
	}
	if of(driver("supervised", func(d *launch.Description) { d.Supervise = true })) != first {
		t.Error("an equal need is not shared")
	}
	for name, change := range map[string]func(*launch.Description){
		"cores":       func(d *launch.Description) { d.Cores = 2 },
		"overhead":    func(d *launch.Description) { d.OverheadMiB = 2 },
		"gpus":        func(d *launch.Description) { d.GPUs = 1 },
		"constraints": func(d *launch.Description) { d.Constraints = "rack:b" },
		"port mappings": func(d *launch.Description) {
			d.Properties = append(d.Properties, launch.KV{Key: mesosutil.DockerPortMapsKey, Value: "31000:80"}, launch.KV{Key: mesosutil.NetworkNameKey, Value: "net"},
				launch.KV{Key: "spark.mesos.containerizer", Value: "docker"})
		},
	} {
		if of(driver(name, change)).Shape == first.Shape {
			t.Errorf("%s make no difference", name)
		}
	}
}

func TestRunsWhoseConstraintsHavePlaceholdersShareNoNeed(t *testing.T) {
	cache := newNeedCache(&Service{state: fsm.New()})
	spec := assert.Must(EncodeSpec(&launch.Description{Cores: 1, MemoryMiB: 1024, Constraints: "job:{{HA_DISPATCHER_SCHEDULE}}"}))
	shapeOf := func(schedule string) string {
		return assert.Must(cache.get(&fsm.Driver{ID: schedule, Spec: spec, Run: fsm.Run{Schedule: schedule}})).Shape
	}
	assert.Equal(t, "the same shape", shapeOf("a") == shapeOf("b"), false)
	assert.Equal(t, "cached needs of unknown drivers", len(cache.byID), 0)
}
