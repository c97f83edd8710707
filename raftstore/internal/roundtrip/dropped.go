package roundtrip

import "encoding/json"

// Dropped is a field that accepts any value and discards it. Types that embed it behave the same way.
type Dropped struct{}

// MarshalJSON returns null, which a field of any type reads as zero.
func (Dropped) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// UnmarshalJSON ignores the value.
func (*Dropped) UnmarshalJSON([]byte) error { return nil }

func (Dropped) dropped() {}

// dropper is implemented by the types that embed Dropped.
type dropper interface{ dropped() }

var (
	_ dropper          = Dropped{}
	_ json.Marshaler   = Dropped{}
	_ json.Unmarshaler = (*Dropped)(nil)
)
