package raftstore

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

// namedHost would lose its name, because Go 1.27 prefers the AppendText of the address.
type namedHost struct {
	netip.Addr
	Name string
}

func (h namedHost) MarshalText() ([]byte, error) { return []byte(h.String() + " " + h.Name), nil }

// curedHost follows the advice in the error.
type curedHost struct{ namedHost }

func (h curedHost) AppendText(b []byte) ([]byte, error) {
	text, err := h.MarshalText()
	return append(b, text...), err
}

// dateOnly is stored by the MarshalJSON of its time, unless it is the key of a Go map.
type dateOnly struct{ time.Time }

func (d dateOnly) MarshalText() ([]byte, error) { return []byte(d.Format(time.DateOnly)), nil }

// stateError returns the reason why a program with the state S is rejected, or nil.
func stateError[S any]() error {
	return completeProgram(Config{}, typed.ProgramOf(func(*S, int) (int, error) { return 0, nil }), reflect.TypeFor[Timers[int]]()).Err
}

func TestTypesThatGo126StoredDifferentlyAreRefusedWithTheRemedy(t *testing.T) {
	type (
		priced struct {
			Price int `json:"price€"`
		}
		formatted struct {
			At time.Time `json:"at,format:unix"`
		}
		flattened struct {
			Labels map[string]int `json:",embed"`
		}
		amount struct {
			json.Number
			Unit string
		}
		server struct{ namedHost }
	)
	for want, err := range map[string]error{
		`priced.Price has "price€"`:      stateError[ordered.Map[priced, int]](),
		`formatted.At has "format:unix"`: stateError[formatted](),
		`flattened.Labels has "embed"`:   stateError[ordered.Map[int, flattened]](),
		"amount embeds json.Number":      stateError[struct{ A amount }](),
		"namedHost gets AppendText":      stateError[map[string][]*namedHost](),
		"server gets AppendText":         stateError[[]server](),
		"dateOnly gets AppendText":       stateError[map[dateOnly]int](),
	} {
		assert.ErrorContains(t, err, want)
	}
}

func TestTypesThatGo126StoredAlikeAreAccepted(t *testing.T) {
	type address struct{ netip.Addr }
	assert.NoError(t, stateError[struct {
		Cured   map[curedHost]curedHost
		Date    dateOnly
		Visits  map[time.Time]address
		Number  json.Number `json:"größe in $,omitempty"`
		Raw     json.RawMessage
		Unknown any
		Cache   namedHost `json:"-"`
	}]())
}
