package roundtrip

import (
	"reflect"
	"sync"
)

var sharedCodecs sync.Map // by type

// CodecFor returns a codec for messages that are not stored, and so need no version.
func CodecFor(t reflect.Type) *Codec {
	c, ok := sharedCodecs.Load(t)
	if !ok {
		c, _ = sharedCodecs.LoadOrStore(t, new(NewCodec(t, 0)))
	}
	return c.(*Codec)
}

// Copy returns what a message would be after it was sent.
func (c Codec) Copy(v any) (any, error) {
	data, err := c.EncodeMessage(v)
	if err != nil {
		return nil, err
	}
	if copied, ok := c.DecodeMessage(data); ok {
		return copied, nil
	}
	return c.Decode(data, c.Notes(v))
}
