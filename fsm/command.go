package fsm

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// RequestID identifies a request: repeating it returns the first outcome. The zero value is refused.
type RequestID [16]byte

// Stamp contains what must be decided before the command enters the log, its
// identity and time, because Apply has neither a clock nor randomness.
type Stamp struct {
	RequestID   RequestID
	TimeMs      int64  // Unix time in milliseconds
	Fingerprint uint64 // of the request; a repeat with a different one is refused; 0: unchecked, and no client key
	// FormerID is the id that releases before command set 4 gave the same request, if it differs. It
	// only finds requests that such a release may have written.
	FormerID RequestID
	// Answer is kept if the command succeeds; see View.Answer. It may be nil.
	Answer *fsmpb.Answer
}

// Encode returns a log entry with a command.
func Encode(n Number, s Stamp, body proto.Message) ([]byte, error) {
	// These bytes are stored, and the generated code would write others: it puts FormerID after the body, and
	// omits an empty body.
	size := proto.Size(body)
	b := make([]byte, 0, commandHead+size)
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
			return nil, fmt.Errorf("encode %s: %w", n.Name(), err)
		}
		b = protowire.AppendBytes(protowire.AppendTag(b, 9, protowire.BytesType), answer)
	}
	b = protowire.AppendVarint(protowire.AppendTag(b, 5, protowire.BytesType), uint64(size))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, body)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", n.Name(), err)
	}
	return b, nil
}

// commandHead is an upper bound for the size of everything before a command's body.
const commandHead = 64

// StampClock adds the log time and the command set in use to an encoded command, if that set, which
// all members support, has these fields. It may modify data.
func StampClock(data []byte, clockMs int64, set uint32) []byte {
	if set < commandset.ClockSince {
		return data
	}
	data = protowire.AppendTag(data, 6, protowire.VarintType)
	data = protowire.AppendVarint(data, uint64(clockMs))
	if set < commandset.SetSince {
		return data
	}
	return protowire.AppendVarint(protowire.AppendTag(data, 7, protowire.VarintType), uint64(set))
}

// CheckCommand returns an error for a command that only a later release knows. It
// accepts entries that are not commands at all: Apply refuses those on every
// node.
func CheckCommand(data []byte) error {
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

// DecodeResult decodes the result of Apply.
func DecodeResult(data []byte) (*fsmpb.Result, error) {
	r := new(fsmpb.Result)
	if err := proto.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("decode result: %w", err)
	}
	return r, nil
}
