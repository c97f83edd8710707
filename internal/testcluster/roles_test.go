package testcluster_test

import (
	"errors"
	"io"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
)

// underQuota returns a cluster on a real Mesos with 16 cores, of which the nodes' role may use 4.
func underQuota(t *testing.T, conf map[string]string) *burst {
	m := realmesos.Require(t, realmesos.Options{Agents: 4, Resources: "cpus:4;mem:16384"})
	const quota = `{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[{"role":"batch","limits":{"cpus":{"value":4}}}]}}`
	if err := new(mesosapi.Client).Call(t.Context(), m.URL()+"/api/v1", []byte(quota), new(any)); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	conf["spark.mesos.role"] = "batch"
	return newBurstOn(t, m.Addr(), conf)
}

func TestABurstFinishesUnderAQuotaOfTheRealMesos(t *testing.T) {
	b := underQuota(t, map[string]string{})
	b.submit(4)
	const reason = "Mesos role 'batch' uses 4 of 4 cores in total, and this driver with one executor needs 2"
	b.settled(2, reason)
	b.WaitReady().Crash()
	b.settled(2, reason)
	b.finish(b.ids)
}

func TestExecutorsOfAnotherRoleNeedNoRoomUnderTheDriversQuotaOnTheRealMesos(t *testing.T) {
	const prefix = "spark.mesos.dispatcher.driverDefault."
	b := underQuota(t, map[string]string{prefix + "spark.mesos.role": "executors", prefix + "spark.executor.cores": "2"})
	b.submit(5)
	b.settled(4, "Mesos role 'batch' uses 4 of 4 cores in total, and this driver needs 1")
}

func TestAnApplicationSaysThatDriversFillItsQuotaOnTheRealMesos(t *testing.T) {
	b := underQuota(t, map[string]string{"spark.mesos.dispatcher.reserveForExecutors": "false"})
	b.submit(4)
	for _, id := range b.ids {
		b.WaitDriverState(id, fsm.DriverRunning)
	}
	d, _ := b.WaitReady().State().Driver(b.ids[3])
	a := application(d.Name, "spark.mesos.driver.frameworkId", d.Current().FrameworkID)
	delete(a.Properties, "spark.dynamicAllocation.enabled")
	b.register(a)
	b.settled(4, "Mesos role 'batch' uses 4 of its quota of 4 cpus, and an executor needs")
}
