package fsm

import (
	"cmp"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file defines the contract of the log: the table of commands, the encoding of an entry, the result codes, the
// limits on input, and the gates that are public. Entries are stored and replayed by later releases, so none of this
// may change for a command set that has been released.

// CommandVersion is the newest command set that this code supports. A leader must not write a command from a set that
// some member doesn't support; see Number.Since. Set 5 has no new commands, but introduced the log entries that restore
// a backup. From set 6 on, nodes remember the requests of all known drivers.
const CommandVersion = 13

// Number identifies a type of command in the log.
type Number = fsmpb.Number

// command is a row in the table of commands.
type command struct {
	name  string
	since uint32 // the command set that introduced it
	// deduplicated means that the response is cached, and that a repeated request returns it instead of running again.
	// Most client commands need that. The leader's own commands are idempotent instead: if an outcome is unknown, the
	// leader decides again from the state.
	deduplicated bool
	handler
}

// The values of command.deduplicated, named so that the rows of the table explain themselves.
const (
	deduplicated = true
	idempotent   = false
)

// handler decodes and applies the body of a command. Each entry gets a newly decoded message, so apply may modify the
// message and keep parts of it in the state.
type handler struct {
	decode func([]byte) (proto.Message, bool) // false if the body is malformed
	apply  func(*txn, proto.Message) *fsmpb.Result
}

// handlerOf adapts a function for one type of message to a handler. P is the pointer type *M, which lets the handler
// allocate the message.
func handlerOf[M any, P interface {
	*M
	proto.Message
}](apply func(*txn, P) *fsmpb.Result) handler {
	return handler{
		decode: func(data []byte) (proto.Message, bool) {
			m := P(new(M))
			return m, unmarshalOptions.Unmarshal(data, m) == nil
		},
		apply: func(t *txn, m proto.Message) *fsmpb.Result { return apply(t, m.(P)) },
	}
}

// commands is the table of all commands. Every node refuses unknown numbers in the same way.
var commands = map[Number]command{
	fsmpb.NumberSubmitDriver:   {"submit driver", 1, deduplicated, handlerOf(applySubmitDriver)},
	fsmpb.NumberKillDriver:     {"kill driver", 1, deduplicated, handlerOf(applyKillDriver)},
	fsmpb.NumberLaunchDrivers:  {"launch drivers", 1, idempotent, handlerOf(applyLaunchDrivers)},
	fsmpb.NumberRejectDriver:   {"reject driver", 1, idempotent, handlerOf(applyRejectDriver)},
	fsmpb.NumberRecordStatuses: {"record statuses", 1, idempotent, handlerOf(applyRecordStatuses)},
	fsmpb.NumberSetPolicy:      {"set policy", 1, idempotent, handlerOf(applySetPolicy)},
	fsmpb.NumberFrameworkEvent: {"framework event", 1, idempotent, handlerOf(applyFrameworkEvent)},
	fsmpb.NumberUpsertNode:     {"upsert node", 1, idempotent, handlerOf(applyUpsertNode)},
	fsmpb.NumberRemoveNode:     {"remove node", 1, idempotent, handlerOf(applyRemoveNode)},
	fsmpb.NumberImportDriver:   {"import driver", 1, idempotent, handlerOf(applyImportDriver)},
	fsmpb.NumberImportDrivers:  {"import drivers", 2, idempotent, handlerOf(applyImportDrivers)},
	fsmpb.NumberRecordFailure:  {"record failure", 3, idempotent, handlerOf(applyRecordFailure)},
	fsmpb.NumberCreateToken:    {"create token", 4, deduplicated, handlerOf(applyCreateToken)},
	fsmpb.NumberRevokeToken:    {"revoke token", 4, deduplicated, handlerOf(applyRevokeToken)},
	fsmpb.NumberRecordEvent:    {"record event", 4, deduplicated, handlerOf(applyRecordEvent)},

	fsmpb.NumberSetSchedule:     {"set schedule", 6, deduplicated, handlerOf(applySetSchedule)},
	fsmpb.NumberPauseSchedule:   {"pause schedule", 6, deduplicated, handlerOf(applyPauseSchedule)},
	fsmpb.NumberDeleteSchedule:  {"delete schedule", 6, deduplicated, handlerOf(applyDeleteSchedule)},
	fsmpb.NumberAdvanceSchedule: {"advance schedule", 6, idempotent, handlerOf(applyAdvanceSchedule)},
	fsmpb.NumberRunSchedule:     {"run schedule", 6, deduplicated, handlerOf(applyRunSchedule)},
	fsmpb.NumberCancelBackfill:  {"cancel backfill", 7, deduplicated, handlerOf(applyCancelBackfill)},
	fsmpb.NumberGiveSchedule:    {"give schedule", 7, deduplicated, handlerOf(applyGiveSchedule)},
	fsmpb.NumberSetQuota:        {"set quota", 6, deduplicated, handlerOf(applySetQuota)},
	fsmpb.NumberExpireDrivers:   {"expire drivers", 6, idempotent, handlerOf(applyExpireDrivers)},
	fsmpb.NumberConfirmLaunches: {"confirm launches", 8, idempotent, handlerOf(applyConfirmLaunches)},
	fsmpb.NumberSetRetired:      {"set retired", 9, idempotent, handlerOf(applySetRetired)},
	fsmpb.NumberSetOwner:        {"set owner", 10, idempotent, handlerOf(applySetOwner)},

	fsmpb.NumberAddFile:     {"add file", 8, idempotent, handlerOf(applyAddFile)},
	fsmpb.NumberUpdateFiles: {"update files", 8, idempotent, handlerOf(applyUpdateFiles)},
	fsmpb.NumberPruneFiles:  {"prune files", 10, deduplicated, handlerOf(applyPruneFiles)},

	fsmpb.NumberMarkTokens: {"mark tokens", 8, idempotent, handlerOf(applyMarkTokens)},

	fsmpb.NumberSetWebhook:           {"set webhook", 13, deduplicated, handlerOf(applySetWebhook)},
	fsmpb.NumberUpdateWebhook:        {"update webhook", 13, idempotent, handlerOf(applyUpdateWebhook)},
	fsmpb.NumberChangeAgentExclusion: {"change agent exclusion", 13, idempotent, handlerOf(applyChangeAgentExclusion)},
	fsmpb.NumberPauseAgent:           {"pause agent", 13, deduplicated, handlerOf(applyPauseAgent)},

	fsmpb.NumberRegisterApp:            {"register app", 1, deduplicated, handlerOf(applyRegisterApp)},
	fsmpb.NumberAppFrameworkEvent:      {"app framework event", 1, idempotent, handlerOf(applyAppFrameworkEvent)},
	fsmpb.NumberSetTotals:              {"set totals", 1, deduplicated, handlerOf(applySetTotals)},
	fsmpb.NumberLaunchExecutors:        {"launch executors", 1, idempotent, handlerOf(applyLaunchExecutors)},
	fsmpb.NumberRecordExecutorStatuses: {"record executor statuses", 1, idempotent, handlerOf(applyRecordExecutorStatuses)},
	fsmpb.NumberKillExecutors:          {"kill executors", 1, deduplicated, handlerOf(applyKillExecutors)},
	fsmpb.NumberExcludeHost:            {"exclude host", 1, deduplicated, handlerOf(applyExcludeHost)},
	fsmpb.NumberStopApp:                {"stop app", 1, deduplicated, handlerOf(applyStopApp)},
	fsmpb.NumberHostApp:                {"host app", 2, deduplicated, handlerOf(applyHostApp)},
	fsmpb.NumberKeepApp:                {"keep app", 2, idempotent, handlerOf(applyKeepApp)},
	fsmpb.NumberExpireApp:              {"expire app", 2, idempotent, handlerOf(applyExpireApp)},
	fsmpb.NumberAnnounceMaintenance:    {"announce maintenance", 4, idempotent, handlerOf(applyAnnounceMaintenance)},
	fsmpb.NumberEnforceGuarantees:      {"enforce guarantees", 8, idempotent, handlerOf(applyEnforceGuarantees)},

	fsmpb.NumberLaunchTasks:      {"launch tasks", 2, idempotent, handlerOf(applyLaunchTasks)},
	fsmpb.NumberEndAgentExecutor: {"end agent executor", 2, idempotent, handlerOf(applyEndAgentExecutor)},
}

// CommandName returns a command's name, for logs and metrics.
func CommandName(n Number) string {
	if c, known := commands[n]; known {
		return c.name
	}
	return fmt.Sprintf("unknown command %d", uint32(n))
}

// CommandSince returns the command set that introduced a command, or 0 if it is unknown.
func CommandSince(n Number) uint32 { return commands[n].since }

// RequestID identifies a request: repeating it returns the first outcome. The zero value is refused.
type RequestID [16]byte

// Stamp contains a command's identity and time. Both must be decided before the command enters the log, because Apply
// has neither a clock nor randomness.
type Stamp struct {
	RequestID RequestID
	TimeMs    int64 // Unix time in milliseconds
	// Fingerprint is a hash of the request. A repeated request with a different fingerprint is refused. 0 means that it
	// is not checked, and that the client has supplied no idempotency key.
	Fingerprint uint64
	// FormerID is the id that releases before command set 4 gave the same request, if it differs. It
	// only finds requests that such a release may have written.
	FormerID RequestID
	// Answer is kept if the command succeeds; see View.Answer. It may be nil.
	Answer *fsmpb.Answer
}

// Encode returns a log entry with a command.
func Encode(n Number, s Stamp, body proto.Message) ([]byte, error) {
	// Encode an fsmpb.Command by hand; the numbers below are its field numbers. The stored bytes must stay as they are,
	// and the generated code would write others: it puts FormerID after the body, and omits an empty body.
	size := proto.Size(body)
	b := make([]byte, 0, commandHeaderSize+size)
	b = protowire.AppendVarint(protowire.AppendTag(b, 1, protowire.VarintType), uint64(n))
	b = protowire.AppendBytes(protowire.AppendTag(b, 2, protowire.BytesType), s.RequestID[:])
	b = protowire.AppendVarint(protowire.AppendTag(b, 3, protowire.VarintType), uint64(s.TimeMs))
	if s.Fingerprint != 0 {
		b = protowire.AppendFixed64(protowire.AppendTag(b, 4, protowire.Fixed64Type), s.Fingerprint)
	}
	if s.FormerID != (RequestID{}) {
		b = protowire.AppendBytes(protowire.AppendTag(b, 8, protowire.BytesType), s.FormerID[:])
	}
	if s.Answer != nil {
		answer, err := proto.Marshal(s.Answer)
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", CommandName(n), err)
		}
		b = protowire.AppendBytes(protowire.AppendTag(b, 9, protowire.BytesType), answer)
	}
	b = protowire.AppendVarint(protowire.AppendTag(b, 5, protowire.BytesType), uint64(size))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, body)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", CommandName(n), err)
	}
	return b, nil
}

// commandHeaderSize is the space that Encode reserves for the fields before the body. It is enough unless there is an Answer.
const commandHeaderSize = 64

// StampClock adds the log time and the command set in use to an encoded command. set is the command set that all
// members support, and a field that it lacks is left out. StampClock may modify data.
func StampClock(data []byte, clockMs int64, set uint32) []byte {
	if set < commandset.ClockSince {
		return data
	}
	// Fields 6 and 7 of fsmpb.Command can simply be appended, because protobuf accepts fields in any order.
	data = protowire.AppendTag(data, 6, protowire.VarintType)
	data = protowire.AppendVarint(data, uint64(clockMs))
	if set < commandset.SetSince {
		return data
	}
	return protowire.AppendVarint(protowire.AppendTag(data, 7, protowire.VarintType), uint64(set))
}

// CheckCommand returns an error for a command that only a later release knows. It accepts entries that are not commands
// at all, because Apply refuses those on every node.
func CheckCommand(data []byte) error {
	// Encode writes the command's number first, so there is no need to decode the rest.
	field, kind, n := protowire.ConsumeTag(data)
	if n < 0 || field != 1 || kind != protowire.VarintType {
		return nil
	}
	number, n := protowire.ConsumeVarint(data[n:])
	if n < 0 || number > math.MaxUint32 {
		return nil
	}
	if _, known := commands[Number(number)]; !known {
		return fmt.Errorf("fsm: command %d is of a later release", number)
	}
	return nil
}

// Code is the outcome of a command. Codes are stored with request ids and so are
// part of the log's contract: numbers are never reused.
type Code uint32

// The outcomes. From 100 on, they are refusals, which change nothing.
const (
	CodeOK              Code = 0
	CodeKillingRunning  Code = 1 // a launched driver is being killed
	CodeKilledQueued    Code = 2 // a queued driver was removed
	CodeKilledRetrying  Code = 3 // a driver between two attempts was removed
	CodeStale           Code = 4 // a status of an old attempt: recorded but not acted on
	CodeDuplicate       Code = 5 // this status is already recorded
	CodeUnknownTask     Code = 6 // a status of a task that belongs to no known driver
	CodeUnchanged       Code = 7 // the request was already satisfied
	CodeAttached        Code = 8 // the named run has a live driver
	CodeSucceeded       Code = 9 // the named run has succeeded
	CodeNotReady        Code = 100
	CodeQueueFull       Code = 101
	CodeNotFound        Code = 102
	CodeTerminated      Code = 103
	CodeIllegal         Code = 104 // the lifecycle has no such transition
	CodeConflict        Code = 105 // the state has changed since the command was created
	CodeMalformed       Code = 106
	CodeUnknownCommand  Code = 107
	CodeRequestMismatch Code = 108 // the request id was used for a different request
	CodeFrameworkID     Code = 109 // not the committed framework id
	CodeForbidden       Code = 110 // the user may not use the queue
	CodeOtherJob        Code = 111 // the named run has another job
)

// firstRefusal is the lowest code that is a refusal.
const firstRefusal Code = 100

// codeNames has the names that Code.String returns.
var codeNames = map[Code]string{
	CodeOK: "ok", CodeKillingRunning: "killing_running", CodeKilledQueued: "killed_queued",
	CodeKilledRetrying: "killed_retrying", CodeStale: "stale", CodeDuplicate: "duplicate",
	CodeUnknownTask: "unknown_task", CodeUnchanged: "unchanged", CodeNotReady: "not_ready",
	CodeQueueFull: "queue_full", CodeNotFound: "not_found", CodeTerminated: "terminated",
	CodeIllegal: "illegal", CodeConflict: "conflict", CodeMalformed: "malformed",
	CodeUnknownCommand: "unknown_command", CodeRequestMismatch: "request_mismatch",
	CodeFrameworkID: "framework_id", CodeForbidden: "forbidden", CodeAttached: "attached", CodeSucceeded: "succeeded",
	CodeOtherJob: "other_job",
}

// String returns the code's name, such as "queue_full".
func (c Code) String() string {
	if n, known := codeNames[c]; known {
		return n
	}
	return fmt.Sprintf("code_%d", uint32(c))
}

// Refused reports whether the command was refused and so changed nothing.
func (c Code) Refused() bool { return c >= firstRefusal }

// RefusedError is a refusal as an error.
type RefusedError struct {
	Code    Code
	Message string
	Subcode string // optional: the code for clients of the REST API, in api.ErrorResponse.Code
}

// Error returns the message or, if there is none, the code's name.
func (e *RefusedError) Error() string { return cmp.Or(e.Message, e.Code.String()) }

// ResultError returns a *RefusedError if the result is a refusal, or else nil.
func ResultError(r *fsmpb.Result) error {
	if c := Code(r.Code); c.Refused() {
		return &RefusedError{Code: c, Message: r.Message}
	}
	return nil
}

// ok returns a result with CodeOK.
func ok() *fsmpb.Result { return &fsmpb.Result{} }

// refuse returns a result with the refusal code c and a formatted message. The message of a deduplicated command is
// cached in the state, so it must be deterministic, and rewording it needs a gate.
func refuse(c Code, format string, args ...any) *fsmpb.Result {
	return &fsmpb.Result{Code: uint32(c), Message: fmt.Sprintf(format, args...)}
}

// The limits on what comes in through the log. They are part of the log's contract: nodes with different limits would
// disagree about which entries to refuse, so a change needs a new command set.
const (
	maxCommand  = 16 << 20 // bytes, per entry
	maxText     = 4 << 10  // bytes in a message or reason, or in all names of a launch or status
	maxDriverID = 200      // bytes; Mesos accepts task ids of 255 bytes, and -retry-N needs some of them
)

// validTime reports whether ms lies between 1970 and the year 9999, so that sums
// of times can't overflow and every format can print them.
func validTime(ms int64) bool { return ms >= 0 && ms <= fsmpb.MaxTimeMs }

// clip is fsmpb.Clip with the limit for messages and reasons.
func clip(s string) string { return fsmpb.Clip(s, maxText) }

// finite reports whether f is neither NaN nor infinite. NaN in particular would break the order of the trees.
func finite(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }
