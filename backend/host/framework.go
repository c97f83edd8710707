package host

import (
	"context"
	"math/rand/v2"
	"strconv"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// hostApp commits a registration. If the application belongs to a driver in cluster mode, it gets a
// framework id that no other application of this driver has had, because Mesos would refuse that.
// fingerprint is that of the client's request; ownID means that the request names a framework id.
func (h *Host) hostApp(ctx context.Context, c *fsmpb.HostApp, r api.Request, fingerprint uint64, ownID bool) (*fsmpb.Result, error) {
	wanted := c.App.FrameworkId
	for round, kind := 1, "register"; ; round++ {
		ofDriver := false
		if ownID {
			if err := h.Linearize(ctx); err != nil {
				return nil, err
			}
			v := h.cfg.State.View()
			if err := query.CheckFrameworkConfirmed(v, wanted); err != nil { // it would escape its driver's limits
				return nil, err
			}
			c.App.FrameworkId, ofDriver = unusedFramework(v, wanted)
		}
		if _, stored := h.cfg.State.App(c.App.AppId); !ofDriver && !stored {
			if err := h.cfg.checkQueue(c.Queue); err != nil {
				return nil, err
			}
		}
		stamp := h.stamp(kind, r)
		stamp.Fingerprint = fingerprint
		res, err := h.resolve(ctx, fsm.NumberHostApp, stamp, c)
		if err != nil || !ofDriver || fsm.Code(res.Code) != fsm.CodeFrameworkID || round == maxRounds {
			return res, err
		}
		// Another process of the driver was faster. The state remembers the refusal under the request's id.
		kind = "register " + strconv.Itoa(round)
	}
}

// maxRounds is how many concurrent registrations of one driver are guaranteed to succeed.
const maxRounds = 64

// unusedFramework returns the wanted framework id or, if it belongs to an attempt of a driver that has
// used it, the next one of this attempt.
func unusedFramework(v *fsm.View, wanted string) (id string, ofDriver bool) {
	_, attempt := v.DriverOfFramework(wanted)
	if attempt == nil {
		return wanted, false
	}
	if attempt.Restored { // nobody knows which numbers it has used since the backup
		return frameworkid.Numbered(attempt.FrameworkID, 100_000_000+rand.IntN(900_000_000)), true
	}
	number, _ := frameworkid.Number(attempt.FrameworkID, wanted)
	for _, a := range query.Applications(v, attempt) {
		used, _ := frameworkid.Number(attempt.FrameworkID, a.Framework.ID)
		number = max(number, used+1)
	}
	return frameworkid.Numbered(attempt.FrameworkID, number), true
}
