package backend

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

func TestSparkGetsIPv6AddressesInBrackets(t *testing.T) {
	for _, version := range []string{"2.4.8", "3.5.1"} {
		for _, host := range []string{"fd00::1", "[fd00::1]"} {
			s := settingsOf(t, func(c *Context) { c.SparkVersion = version }, "spark.driver.host", host, "spark.driver.port", "7")
			cmd, err := s.Command(ExecutorSpec{ExecutorID: "0", Host: host, Cores: 1})
			line := cmd.GetValue()
			if err != nil {
				t.Fatalf("Spark %s on %s: the command: got the error %v, want none", version, host, err)
			}
			if !strings.Contains(line, `--hostname "[fd00::1]"`) {
				t.Errorf("Spark %s on %s: the command line: got %q, want %q in it", version, host, line, `--hostname "[fd00::1]"`)
			}
			if !strings.Contains(line, "@[fd00::1]:7") {
				t.Errorf("Spark %s on %s: the command line: got %q, want %q in it", version, host, line, "@[fd00::1]:7")
			}
		}
	}
}

func TestHostsThatSparkNamesInBracketsAreFound(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	offers := large(1, 1, 1)
	offers[0].Hostname, offers[1].Hostname, offers[2].Hostname = "fd00::1", "fd00::2", "fd00::3"
	plan := decideOffers(offerSituation{
		App: &fsm.App{
			Totals:        []*fsm.ProfileTotal{{Total: 3, Hosts: PreferredHosts(map[string]int{"[fd00::1]": 1, "[fd00::2]": 1})}},
			TotalsClockMs: now.UnixMilli(), ExcludedHosts: []string{"[fd00::2]"},
		},
		Settings: settingsOf(t, nil, "spark.dynamicAllocation.enabled", "true", "spark.executor.cores", "1"),
		Offers:   offers, Now: now, Launching: true, LocalitySince: now,
	})
	want := "o1 cpus:1;mem:1408, o2 " + string(framework.ReasonExcluded) + ", o3 " + string(framework.ReasonLocality)
	if got := outcome(plan); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
