package scheduler

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// clusterOffers returns an event with what a master sends of each agent. The agents have the given number of
// different amounts of free memory.
func clusterOffers(agents, sizes int) *scheduler.Event {
	role := &mesos.Resource_AllocationInfo{Role: new("spark")}
	offers := make([]mesos.Offer, agents)
	for i := range offers {
		host := fmt.Sprintf("agent-%d.example.com", i)
		o := mesos.Offer{
			ID: mesos.OfferID{Value: fmt.Sprint("5c1b7e0e-3f5d-4c4e-9d0a-7d1f0c2b9a11-O", i)}, FrameworkID: mesos.FrameworkID{Value: "fw"},
			AgentID: mesos.AgentID{Value: fmt.Sprint("5c1b7e0e-3f5d-4c4e-9d0a-7d1f0c2b9a11-S", i)}, Hostname: host, AllocationInfo: role,
			URL: &mesos.URL{Scheme: "http", Address: mesos.Address{Hostname: &host, IP: new("10.0.0.1"), Port: 5051}, Path: new("/slave(1)")},
			Resources: []mesos.Resource{
				mesosutil.NewScalarResource("cpus", 16, "", nil), mesosutil.NewScalarResource("mem", float64(65536-i%sizes), "", nil),
				mesosutil.NewScalarResource("disk", 1e6, "", nil),
				{Name: "ports", Type: mesos.RANGES.Enum(), Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: 31000, End: 32000}}}},
			},
			Attributes: []mesos.Attribute{
				{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: fmt.Sprint("r", i%50)}},
				{Name: "os", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: "linux"}},
			},
		}
		for r := range o.Resources {
			o.Resources[r].AllocationInfo = role
		}
		offers[i] = o
	}
	return &scheduler.Event{Type: scheduler.Event_OFFERS, Offers: &scheduler.Event_Offers{Offers: offers}}
}

func encoded(t testing.TB, ev *scheduler.Event) []byte {
	t.Helper()
	record, err := ev.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return record
}

func TestSharedOffersEqualThoseOfTheGeneratedDecoder(t *testing.T) {
	ev := clusterOffers(4, 2)
	o := ev.Offers.Offers
	o[1].Attributes, o[2].Resources, o[2].AllocationInfo = nil, nil, nil
	o[3].ExecutorIDs, o[3].Unavailability = []mesos.ExecutorID{{Value: "x"}}, &mesos.Unavailability{}
	o[1].URL.Address.IP, o[2].URL = nil, nil
	valid := encoded(t, ev)
	if _, ok := decodeOffers(valid); !ok {
		t.Fatal("the offers are left to the generated decoder")
	}
	records := [][]byte{
		valid, nil, slices.Concat(valid, valid),
		encoded(t, clusterOffers(2*maxCachedLists, maxCachedLists+9)), encoded(t, clusterOffers(0, 1)),
	}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range valid {
		records = append(records, valid[:i])
		for _, b := range []byte{byte(random.Uint32()), fieldOfferResource<<3 | 2, fieldOfferAllocation<<3 | 2} {
			damaged := slices.Clone(valid)
			damaged[i] = b
			records = append(records, damaged)
		}
	}
	for _, record := range records {
		var got, want scheduler.Event
		gotErr, wantErr := decodeEvent(record, &got), want.Unmarshal(record)
		if (gotErr == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x:\ngot  %v, %v\nwant %v, %v", record, &got, gotErr, &want, wantErr)
		}
	}
}

func TestAnOfferTakesFewAllocations(t *testing.T) {
	const agents = 1000
	record := encoded(t, clusterOffers(agents, 10))
	if n := testing.AllocsPerRun(1, func() { assert.NoError(t, decodeEvent(record, new(scheduler.Event))) }) / agents; n > 15 {
		t.Errorf("%.1f allocations per offer", n)
	}
}

func TestOffersShareResourcesOnlyIfTheyAreReadOnly(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		d, stream := subscribed(t, startMaster(t), func(c *Config) { c.ReadOnlyOffers = readOnly })
		stream.send(clusterOffers(2, 1))
		o := expect[EventOffers](d).Offers
		if shared := o[0].Resources[0].Scalar == o[1].Resources[0].Scalar; shared != readOnly {
			t.Errorf("shared: %t, read-only: %t", shared, readOnly)
		}
	}
}

func TestAnEventWithoutABodyIsIgnored(t *testing.T) {
	for kind := range scheduler.Event_Type_name {
		ev := &scheduler.Event{Type: scheduler.Event_Type(kind)}
		assert.Equal(t, "the event for "+ev.Type.String(), eventOf(ev), nil)
	}
}
