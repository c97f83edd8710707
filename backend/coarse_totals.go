package backend

import (
	"context"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file has the request for a number of executors of each resource profile, and converts it to the form that the
// log stores.

// Profile is a resource profile other than the default one, with its requested number of executors.
// Amounts that are zero default to the application's, except for GPUs and other custom resources.
type Profile struct {
	ID      uint32 // Spark's resource profile id; 1 or higher
	Total   int
	Cores   int
	HeapMiB int64
	// OverheadMiB is the container's memory in addition to HeapMiB. If 0, it is computed in the same
	// way as for the default profile.
	OverheadMiB int64
	GPUs        int
	// Resources are custom resources that agents advertise, in Mesos' notation: fpga:1;nic:2.
	Resources string
}

// Totals is the requested number of executors.
type Totals struct {
	Executors int // the number of executors of the default profile
	Profiles  []Profile
	// Hosts maps each host to the number of tasks of the default profile that prefer it.
	Hosts map[string]int
	// ProfileHosts is like Hosts for the tasks of Profiles, by profile ID.
	ProfileHosts map[uint32]map[string]int
	// ExcludedHosts get no new executors. The list replaces the previous one unless it is nil. It is
	// independent of ExcludeHost.
	ExcludedHosts []string
}

// RequestTotalExecutors sets the total number of executors. It returns once the request is committed;
// from then on, it takes effect even if a node fails. Executors beyond the total are neither killed
// nor replaced.
//
// Errors: *InvalidError for an impossible request; ErrNotStarted; ErrStopped; errors from the log, including
// raftstore.ErrOutcomeUnknown.
func (c *Coarse) RequestTotalExecutors(ctx context.Context, want Totals) error {
	totals, err := c.settings.profileTotals(want)
	if err != nil {
		return err
	}
	body := &fsmpb.SetTotals{AppId: c.cfg.AppID, Totals: totals}
	if want.ExcludedHosts != nil {
		body.Excluded = &fsmpb.Hosts{Names: want.ExcludedHosts}
	}
	c.cfg.Logger.Info(fmt.Sprintf("Capping the total amount of executors to %d", want.Executors))
	r, err := c.request(ctx, fsmpb.NumberSetTotals, body)
	if r != nil && fsm.Code(r.Code) == fsm.CodeMalformed {
		return &InvalidError{Key: "totals", Reason: r.Message}
	}
	return err
}

// profileTotals converts a request to the form that the log stores. Errors: *InvalidError.
func (s *Settings) profileTotals(want Totals) ([]*fsm.ProfileTotal, error) {
	out := []*fsm.ProfileTotal{{Total: int64(want.Executors), Hosts: PreferredHosts(want.Hosts)}}
	for _, p := range want.Profiles {
		if p.ID == 0 {
			return nil, &InvalidError{Key: "Profile.ID", Reason: "0 is the default profile; set Totals.Executors"}
		}
		t := &fsm.ProfileTotal{
			Profile: p.ID, Total: int64(p.Total), Cores: int64(p.Cores), HeapMib: p.HeapMiB, Gpus: int64(p.GPUs), Resources: p.Resources,
			Hosts: PreferredHosts(want.ProfileHosts[p.ID]),
		}
		if p.OverheadMiB > 0 {
			t.MemMib = p.HeapMiB + p.OverheadMiB
		}
		out = append(out, t)
	}
	return out, s.CompleteTotals(out)
}

// CompleteTotals fills in the executor memory of each profile that specifies none or only part of it.
// It returns an *InvalidError if executors are requested for a profile that could never start one.
func (s *Settings) CompleteTotals(totals []*fsm.ProfileTotal) error {
	for _, t := range totals {
		if _, err := parseAmounts(t.Resources); err != nil {
			return err
		}
		switch {
		case t.Profile == 0 && (t.Cores != 0 || t.HeapMib != 0 || t.Gpus != 0 || t.Resources != ""):
			return &InvalidError{Key: "Profile.ID", Reason: "0 is the default profile, " +
				"which takes its resources from the application's properties; use another ID"}
		case t.Cores > s.maxCores && t.Total > 0:
			return &InvalidError{Key: "Profile.Cores", Reason: fmt.Sprintf(
				"an executor of %d cores can never start under spark.cores.max, which allows %d", t.Cores, s.maxCores)}
		case s.MaxGPUs > 0 && t.Gpus > s.MaxGPUs && t.Total > 0:
			return &InvalidError{Key: "Profile.GPUs", Reason: fmt.Sprintf(
				"an executor with %d GPUs can never start under spark.mesos.gpus.max=%d", t.Gpus, s.MaxGPUs)}
		case t.MemMib > 0 && t.HeapMib == 0: // the profile gives only an overhead, which is in MemMib
			t.HeapMib, t.MemMib = s.HeapMiB, s.HeapMiB+t.MemMib
		case t.HeapMib > 0 && t.MemMib == 0:
			t.MemMib = newSettingsReader(s.conf).containerMiB(t.HeapMib)
		}
	}
	return nil
}
