package apphost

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
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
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
// `spark.mesos.driver.frameworkId` is in use, or CodeForbidden if the user may not use the queue.
func (h *Host) Register(ctx context.Context, a api.Application, r propose.Request) (out api.AppRegistration, known bool, err error) {
	// Validate the application before anything is committed. The backend is created only to check the properties, and
	// is then dropped.
	s, err := h.cfg.complete(&a)
	if err != nil {
		return out, false, err
	}
	if err := h.cfg.checkUser(&a); err != nil {
		return out, false, err
	}
	spec, err := encodeSpec(&a)
	if err != nil {
		return out, false, err
	}
	s.backend.AppID = "(new)" // not a valid ID, so the backend finds no application in the state
	b, _, err := h.newBackend(s)
	if err != nil {
		return out, false, err
	}
	// Apply these checks only to a new application, because one that an earlier release has accepted may be running.
	if _, stored := h.cfg.State.App(a.ID); !stored {
		if err := cmp.Or(h.cfg.admit(&a, s, b.Settings()), checkCheckpoint(s)); err != nil {
			return out, false, err
		}
	}

	// The fingerprint lets the state machine reject an idempotency key that is reused for other content. Its lowest bit
	// is set, because 0 means that there is none.
	var fingerprint uint64
	if r.Key != "" {
		sum := sha256.Sum256(append([]byte(a.ID+"\x00"), spec...))
		fingerprint = binary.BigEndian.Uint64(sum[:8]) | 1
	}
	key := cmp.Or(r.Key, secret.Random()) // without a key of its own, the client cannot ask for the secret again
	body := h.registrationCommand(&a, s, b.Settings(), spec, r.User, key)
	hasFrameworkID := b.Settings().Framework.ID != ""
	res, err := h.commitRegistration(ctx, body, a.Properties, r, fingerprint, hasFrameworkID)
	if err != nil {
		return out, false, err
	}
	if err := registrationError(res, namedQueue(&a)); err != nil {
		return out, false, err
	}

	// The registration is committed. Read it back, once this node has applied it.
	known = res.RepeatedRequest || fsm.Code(res.Code) == fsm.CodeUnchanged
	if err = h.Linearize(ctx); err == nil {
		out, err = h.registration(res.AppId, key)
	}
	if err != nil && known { // the secret comes from the stored salt, so the client must repeat the request
		return out, true, fmt.Errorf("%w: %w", raftstore.ErrOutcomeUnknown, err)
	}
	if err != nil { // the application is new, so the command has what the client needs
		out.AppStatus = api.AppStatus{
			ID: res.AppId, Name: a.Name, State: api.AppStarting, FailoverTimeoutMs: s.failoverTimeout.Milliseconds(),
		}
		out.Secret = secretOf(body.SecretSalt, body.SecretHash, key)
	}
	return out, known, nil
}

// registrationCommand returns the command that registers an application for the client user. spec is the result of
// encodeSpec, and key is the registration's idempotency key.
func (h *Host) registrationCommand(
	a *api.Application, s *completedSpec, settings *backend.Settings, spec []byte, user, key string,
) *fsmpb.HostApp {
	// The framework ID is committed with the registration, before Mesos hears of it, so that any leader can repeat the
	// SUBSCRIBE.
	body := &fsmpb.HostApp{
		IdPrefix: "app-" + h.cfg.Clock().UTC().Format("20060102150405") + "-",
		App: &fsmpb.RegisterApp{
			AppId: a.ID, Name: a.Name, Spec: spec, User: s.user, FrameworkId: cmp.Or(settings.Framework.ID, uuid.NewString()),
			MaxAgentFailures: backend.MaxAgentFailures, ExcludeMs: settings.ExcludeFor.Milliseconds(),
			Totals: []*fsm.ProfileTotal{{Total: settings.InitialTotal}}, Checkpoint: settings.Framework.Checkpoint,
		},
		FailoverTimeoutMs: s.failoverTimeout.Milliseconds(), MaxApps: uint32(h.cfg.MaxApplications),
		Queue: h.cfg.queueFor(namedQueue(a)), NamesUser: a.User != "",
	}
	redactText := h.redactor(&fsm.App{Spec: spec})
	body.Summary = &fsmpb.AppSummary{
		Name:   wording.Truncate(redactText(a.Name)),
		Labels: query.LabelsToKeep(h.cfg.secretsIn(a.Properties).TextIfKnown(a.Properties[sparkconf.TaskLabels.Name])),
	}
	if s.fineGrained { // no executors are requested, and Spark itself excludes agents after failures
		body.FineGrained, body.App.Totals, body.App.MaxAgentFailures = true, nil, 0
	}
	// The secret itself is never stored. It is derived from the salt and key, so a client that retries gets the same one.
	body.SecretSalt = []byte(secret.Random())
	body.SecretHash = secret.Hash(secret.OfApp(body.SecretSalt, key))
	body.RegisteredBy = strings.ToValidUTF8(user, "\uFFFD")
	return body
}

// namedQueue returns the queue that an application names, or "".
func namedQueue(a *api.Application) string {
	return sparkconf.AppQueue.Get(sparkconf.New(a.Properties))
}

// commitRegistration commits a registration. fingerprint identifies the content of the client's request, and
// hasFrameworkID tells whether that request names a framework ID. If the ID belongs to a driver in cluster mode, the
// application gets a variant that no other application of that driver has had, because Mesos would refuse a used one.
func (h *Host) commitRegistration(
	ctx context.Context, c *fsmpb.HostApp, properties map[string]string, r propose.Request, fingerprint uint64, hasFrameworkID bool,
) (*fsmpb.Result, error) {
	wanted := c.App.FrameworkId
	for attempt, kind := 1, "register"; ; attempt++ {
		ofDriver := false
		if hasFrameworkID {
			if err := h.Linearize(ctx); err != nil {
				return nil, err
			}
			v := h.cfg.State.View()
			// After a restore, the ID may belong to an attempt that the state has yet to learn of. An application that
			// was registered before then would escape its driver's limits.
			if err := query.CheckFrameworkConfirmed(v, wanted); err != nil {
				return nil, err
			}
			c.App.FrameworkId, ofDriver = unusedFrameworkID(v, wanted)
		}
		if _, stored := h.cfg.State.App(c.App.AppId); !ofDriver && !stored {
			err := cmp.Or(checkNames(properties), h.cfg.checkQueue(c.Queue), checkDriverQueue(h.cfg.State.View(), properties, c.Queue))
			if err != nil {
				return nil, err
			}
		}
		stamp := h.stamp(kind, r)
		stamp.Fingerprint = fingerprint
		res, err := h.propose(ctx, fsmpb.NumberHostApp, stamp, c, r.Trace)
		if err != nil || !ofDriver || fsm.Code(res.Code) != fsm.CodeFrameworkID || attempt == maxRegisterTries {
			return res, err
		}
		// Another process of the driver has taken the ID first. The state remembers the rejection under the request ID,
		// so the retry needs a new one.
		kind = "register " + strconv.Itoa(attempt)
	}
}

// maxRegisterTries limits how often commitRegistration proposes a command. It only retries if another registration has
// succeeded, so this many concurrent registrations of one driver are guaranteed to succeed.
const maxRegisterTries = 64

// unusedFrameworkID returns the framework ID for an application that asks for wanted, and whether that belongs to an
// attempt of a driver. If so, the result is the attempt's ID with a number that none of its applications has used.
// Otherwise it is wanted.
func unusedFrameworkID(v *fsm.View, wanted string) (id string, ofDriver bool) {
	_, attempt := v.DriverOfFramework(wanted)
	if attempt == nil {
		return wanted, false
	}
	// The numbers that the attempt has used since the backup are unknown, so choose a random one of nine digits.
	if attempt.Restored {
		return frameworkid.Numbered(attempt.FrameworkID, 100_000_000+rand.IntN(900_000_000)), true
	}
	number, _ := frameworkid.Number(attempt.FrameworkID, wanted)
	for _, a := range query.Applications(v, attempt) {
		usedNumber, _ := frameworkid.Number(attempt.FrameworkID, a.Framework.ID)
		number = max(number, usedNumber+1)
	}
	return frameworkid.Numbered(attempt.FrameworkID, number), true
}

// secretOf derives an application's secret from its salt and an idempotency key. It returns "" if the result does not
// match hash, which means that the application was registered with another key or has no secret.
func secretOf(salt, hash []byte, key string) string {
	if s := secret.OfApp(salt, key); secret.Matches(hash, s) {
		return s
	}
	return ""
}

// registration returns the response to a client that has registered an application with key. It returns ErrNotFound if
// this node's state lacks the application.
func (h *Host) registration(id, key string) (api.AppRegistration, error) {
	v := h.cfg.State.View()
	status, err := h.App(v, id)
	if err != nil {
		return api.AppRegistration{}, err
	}
	a, _ := v.App(id)
	return api.AppRegistration{AppStatus: status, Secret: secretOf(a.SecretSalt, a.SecretHash, key)}, nil
}
