package host

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Register registers an application. If one with the same id and content exists, it returns that one
// and sets known. It returns once the registration is committed; Mesos may not know the application
// yet. Without an id and an idempotency key, each call registers a new application. The secret is
// returned only if the key is the one that the application was registered with. If a driver in cluster
// mode has already used its framework id, the application gets that id with a number appended.
//
// Errors: *InvalidError; errors from the log, including raftstore.ErrOutcomeUnknown; *fsm.RefusedError
// with CodeConflict if the id exists with different content, CodeTerminated if it belongs to a stopped
// application, CodeQueueFull if Config.MaxApplications is reached, CodeFrameworkID if
// `spark.mesos.driver.frameworkId` is in use, CodeForbidden if the user may not use the queue, or CodeNotReady
// while a node runs a release without applications.
func (h *Host) Register(ctx context.Context, a api.Application, r api.Request) (out api.AppRegistration, known bool, err error) {
	s, err := h.cfg.complete(&a)
	if err != nil {
		return out, false, err
	}
	if err := h.cfg.checkUser(&a); err != nil {
		return out, false, err
	}
	spec, err := encode(&a)
	if err != nil {
		return out, false, err
	}
	s.backend.AppID = "(new)" // which no application can have
	b, _, err := h.build(s)
	if err != nil {
		return out, false, err
	}
	if _, stored := h.cfg.State.App(a.ID); !stored { // one that an earlier release has accepted may be running
		if err := cmp.Or(checkSize(s, b.Settings()), h.cfg.checkCheckpoint(s)); err != nil {
			return out, false, err
		}
	}
	if set := h.cfg.CommandSet(); set < commandset.HostedAppsSince || s.fine && set < commandset.HostedFineSince {
		return out, false, &fsm.RefusedError{Code: fsm.CodeNotReady, Message: h.cfg.tooOld(set+1, "to host this application")}
	}
	var fingerprint uint64
	if r.Key != "" {
		sum := sha256.Sum256(append([]byte(a.ID+"\x00"), spec...))
		fingerprint = binary.BigEndian.Uint64(sum[:8]) | 1
	}
	set, namedQueue := b.Settings(), sparkconf.AppQueue.Get(sparkconf.New(a.Properties))
	body := &fsmpb.HostApp{
		IdPrefix: "app-" + h.cfg.Clock().UTC().Format("20060102150405") + "-",
		App: &fsmpb.RegisterApp{
			AppId: a.ID, Name: a.Name, Spec: spec, User: s.user, FrameworkId: cmp.Or(set.Framework.ID, uuid.NewString()),
			MaxAgentFailures: backend.MaxAgentFailures, ExcludeMs: set.ExcludeFor.Milliseconds(),
			Totals: []*fsm.ProfileTotal{{Total: set.InitialTotal}}, Checkpoint: set.Framework.Checkpoint,
		},
		FailoverTimeoutMs: s.timeout.Milliseconds(), MaxApps: uint32(h.cfg.MaxApplications),
		Queue: h.cfg.queueFor(namedQueue),
	}
	if s.fine { // no executors are requested, and Spark itself excludes agents after failures
		body.FineGrained, body.App.Totals, body.App.MaxAgentFailures = true, nil, 0
	}
	key := cmp.Or(r.Key, secret.Random()) // without one, the client cannot ask for the secret again
	h.addSecret(body, key)
	if h.cfg.CommandSet() >= fsm.RegisteredBySince {
		body.RegisteredBy = strings.ToValidUTF8(r.User, "\uFFFD")
	}
	res, err := h.hostApp(ctx, body, r, fingerprint, set.Framework.ID != "")
	if err != nil {
		return out, false, err
	}
	if err := registrationError(res, namedQueue); err != nil {
		return out, false, err
	}
	known = res.RepeatedRequest || fsm.Code(res.Code) == fsm.CodeUnchanged
	if err = h.Linearize(ctx); err == nil {
		out, err = h.registration(res.AppId, key)
	}
	if err != nil && known { // the client needs the secret, and may repeat the request
		return out, true, fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, err)
	}
	if err != nil { // it is registered all the same; a later read tells the rest
		out.AppStatus = api.AppStatus{ID: res.AppId, Name: a.Name, State: api.AppStarting, FailoverTimeoutMs: s.timeout.Milliseconds()}
		out.Secret = secretOf(body.SecretSalt, body.SecretHash, key)
	}
	return out, known, nil
}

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

// addSecret gives a new application a secret, once all members know secrets. key is the
// idempotency key of the registration.
func (h *Host) addSecret(c *fsmpb.HostApp, key string) {
	if h.cfg.CommandSet() < fsm.SecretsSince {
		return
	}
	c.SecretSalt = []byte(secret.Random())
	c.SecretHash = secret.Hash(secret.OfApp(c.SecretSalt, key))
}

// secretOf returns an application's secret, or "" if it was registered with another key.
func secretOf(salt, hash []byte, key string) string {
	if s := secret.OfApp(salt, key); secret.Matches(hash, s) {
		return s
	}
	return ""
}

// registration returns the answer to a client that has sent key. Errors: ErrNotFound.
func (h *Host) registration(id, key string) (api.AppRegistration, error) {
	v := h.cfg.State.View()
	status, err := h.App(v, id)
	if err != nil {
		return api.AppRegistration{}, err
	}
	a, _ := v.App(id)
	return api.AppRegistration{AppStatus: status, Secret: secretOf(a.SecretSalt, a.SecretHash, key)}, nil
}
