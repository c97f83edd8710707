package fsm

import (
	"cmp"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// RetiredReason says why a cluster refuses requests after a rollback; see View.WhyRetired.
const RetiredReason = "this cluster was retired by 'ha-dispatcher migrate --rollback'; use the old dispatcher, " +
	"or see 'ha-dispatcher cluster reinstate --help'"

// drillReason is the message of a cluster that was retired before it had done anything.
const drillReason = "this cluster is only for a restore drill, so it stays away from Mesos; delete it when you are done, " +
	"or see 'ha-dispatcher cluster reinstate --help' if it is to replace a lost cluster"

// WhyRetired says why a retired cluster refuses requests.
func (v *View) WhyRetired() string {
	why := v.scalars.framework.Message
	for e := range v.Journal { // command set 9 has no other place for the reason
		if why != "" || e.What == JournalClusterRetired || e.What == JournalMesosConnected {
			break
		}
		if e.What == JournalFrameworkYielded {
			why = e.Message
		}
	}
	return cmp.Or(why, RetiredReason)
}

// worksWhenRetired lists the commands that a retired cluster still executes. They keep its nodes running and let
// operators in. Any other would outdate the plan of the rollback.
var worksWhenRetired = map[Number]bool{
	NumberSetRetired: true, NumberSetPolicy: true, NumberUpsertNode: true, NumberRemoveNode: true, NumberRecordEvent: true,
	NumberCreateToken: true, NumberRevokeToken: true, NumberMarkTokens: true, NumberUpdateFiles: true,
	NumberImportDrivers: true, // the plan asks which drivers could have been imported
}

func applySetRetired(t *txn, c *fsmpb.SetRetired) *fsmpb.Result {
	fw := t.scalars.framework
	// A new cluster passes through SUBSCRIBED when it commits its id, before Mesos knows it.
	unused := t.set >= commandset.OwnersSince && fw.Master == "" && t.records.bySeq.Len() == 0
	reclaimed := !c.Retired && t.reclaimApps()
	switch {
	case reclaimed && !fw.Retired:
		return ok()
	case fw.Retired == c.Retired:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	case fw.State == FrameworkSubscribed && !c.EvenIfSubscribed && !unused:
		return refuse(CodeConflict, "the cluster is connected to Mesos")
	}
	fw.setRetired(c.Retired)
	if fw.Owner.YieldedTo != "" {
		fw.reclaim(fw.Owner.YieldedTo)
	}
	if c.Retired && unused {
		fw.Message = drillReason
	}
	t.storeFramework(nil, fw, true)
	return ok()
}

func (f *Framework) setRetired(retired bool) {
	f.Retired = retired
	f.stayAway("")
}

// stayRetired carries a retirement over into the state from an archive.
func (f *Framework) stayRetired(before Framework) {
	f.setRetired(true)
	f.Message, f.Owner.YieldedTo = before.Message, before.Owner.YieldedTo
	if before.Message == drillReason {
		f.Master = "" // or the nodes would ask it about agents and files
	}
}

// Retirement returns Framework().Retired, and a channel that is closed when that changes.
func (s *State) Retirement() (retired bool, changed <-chan struct{}) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.framework.Retired, s.retirement
}

func (s *State) announceRetirement(before bool) {
	if s.scalars.framework.Retired != before {
		close(s.retirement)
		s.retirement = make(chan struct{})
	}
}
