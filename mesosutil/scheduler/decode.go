package scheduler

import (
	"bytes"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/framing"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file implements Config.ReadOnlyOffers. Resources and attributes make up most of an offer, and are much the same
// on all agents. So decodeEvent walks the protobuf encoding of an OFFERS event itself, and lets offers share the values
// whose encodings are equal. This is only an optimization: whatever it does not expect is left to the generated
// Unmarshal, which also reports the errors.

// Protobuf field numbers in Mesos' messages Event, Event.Offers and Offer.
const (
	fieldEventType       = 1
	fieldEventOffers     = 3
	fieldOffersOffer     = 1
	fieldOfferResource   = 5
	fieldOfferAttribute  = 7
	fieldOfferAllocation = 10
)

// offersType is the encoding of the type field of an OFFERS event.
var offersType = protowire.AppendVarint(protowire.AppendTag(nil, fieldEventType, protowire.VarintType), uint64(scheduler.Event_OFFERS))

// decoder returns a function that decodes the next event from records.
func (c *Client) decoder(records framing.Reader) func(*scheduler.Event) error {
	if !c.cfg.ReadOnlyOffers || c.cfg.Codec != mesosutil.CodecProtobuf {
		decoder := c.masters.http.Codec.NewDecoder(encoding.Source(func() framing.Reader { return records }))
		return func(ev *scheduler.Event) error { return decoder.Decode(ev) }
	}
	return func(ev *scheduler.Event) error {
		record, err := records.ReadFrame()
		if err != nil {
			return err
		}
		return decodeEvent(record, ev)
	}
}

// decodeEvent is like ev.Unmarshal, but decodes the resources and attributes that offers have in common only once.
func decodeEvent(record []byte, ev *scheduler.Event) error {
	offers, ok := decodeOffers(record)
	if !ok {
		return ev.Unmarshal(record)
	}
	ev.Type, ev.Offers = scheduler.Event_OFFERS, &scheduler.Event_Offers{Offers: offers}
	return nil
}

// decodeOffers returns the offers in record. It returns false unless record is a valid OFFERS event with the layout
// that Mesos gives it: the type, followed by a list of at least one offer, and nothing else.
func decodeOffers(record []byte) ([]mesos.Offer, bool) {
	rest, isOffers := bytes.CutPrefix(record, offersType)
	if !isOffers {
		return nil, false
	}
	number, list, rest := nextField(rest)
	if number != fieldEventOffers || len(rest) > 0 {
		return nil, false
	}
	count, rest := countLeadingFields(list, fieldOffersOffer)
	if count == 0 || len(rest) > 0 {
		return nil, false
	}
	var d offerDecoder
	offers := make([]mesos.Offer, count)
	for i := range offers {
		var offer []byte
		if _, offer, list = nextField(list); !d.decode(offer, &offers[i]) {
			return nil, false
		}
	}
	return offers, true
}

// nextField splits the first field off data, if that field is a string or a message. It returns the field's number and
// contents, and the remaining data. The number is 0 if data does not start with such a field.
func nextField(data []byte) (number protowire.Number, value, rest []byte) {
	number, kind, n := protowire.ConsumeTag(data)
	if n < 0 || kind != protowire.BytesType {
		return 0, nil, nil
	}
	value, m := protowire.ConsumeBytes(data[n:])
	if m < 0 {
		return 0, nil, nil
	}
	return number, value, data[n+m:]
}

// countLeadingFields counts the consecutive fields with the given number at the start of data, and returns what follows
// them.
func countLeadingFields(data []byte, number protowire.Number) (count int, rest []byte) {
	for ; ; count++ {
		next, _, rest := nextField(data)
		if next != number {
			return count, data
		}
		data = rest
	}
}

// offerDecoder decodes the offers of one event. Its caches last only for that event, so different events share nothing.
type offerDecoder struct {
	resources  listCache[mesos.Resource, *mesos.Resource]
	attributes listCache[mesos.Attribute, *mesos.Attribute]
	allocation messageCache[mesos.Resource_AllocationInfo, *mesos.Resource_AllocationInfo]
	unshared   []byte // the encoding of the current offer's other fields
}

// decode decodes one offer from data into o, and reports whether it succeeded. It takes the resources, attributes and
// allocation info from the caches, and passes all other fields to o.Unmarshal.
func (d *offerDecoder) decode(data []byte, o *mesos.Offer) bool {
	d.unshared = d.unshared[:0]
	for len(data) > 0 {
		number, value, rest := nextField(data)
		ok := true
		switch {
		case number == 0:
			ok = false
		case number == fieldOfferResource && o.Resources == nil:
			o.Resources, rest = d.resources.decode(data, number)
			ok = o.Resources != nil
		case number == fieldOfferAttribute && o.Attributes == nil:
			o.Attributes, rest = d.attributes.decode(data, number)
			ok = o.Attributes != nil
		case number == fieldOfferAllocation:
			// Protobuf merges a second occurrence into the first, which is shared, so leave such an offer to Unmarshal.
			isFirst := o.AllocationInfo == nil
			o.AllocationInfo = d.allocation.decode(value)
			ok = isFirst && o.AllocationInfo != nil
		default:
			d.unshared = append(d.unshared, data[:len(data)-len(rest)]...)
		}
		if !ok {
			return false
		}
		data = rest
	}
	return o.Unmarshal(d.unshared) == nil // keeps the fields that are set already
}

// message is a pointer to the generated protobuf type T.
type message[T any] interface {
	*T
	Unmarshal([]byte) error
}

// messageCache holds decoded messages, keyed by their encoding. The zero value is an empty cache.
type messageCache[T any, P message[T]] map[string]*T

// decode returns the message that data encodes, or nil if data is invalid. Equal data yields the same pointer.
func (m *messageCache[T, P]) decode(data []byte) *T {
	if cached := (*m)[string(data)]; cached != nil {
		return cached
	}
	v := new(T)
	if P(v).Unmarshal(data) != nil {
		return nil
	}
	if *m == nil {
		*m = make(messageCache[T, P])
	}
	(*m)[string(data)] = v
	return v
}

// maxCachedLists limits the number of lists in a listCache, because each agent's list may be unique.
const maxCachedLists = 256

// listCache holds decoded repeated fields, keyed by their encoding. It also caches single elements, so that lists that
// differ only in part still share the nested messages of their equal elements.
type listCache[T any, P message[T]] struct {
	whole    map[string][]T
	elements messageCache[T, P]
}

// decode decodes the consecutive fields with the given number at the start of data, and returns them along with the
// remaining data. The list is nil if any element is invalid.
func (l *listCache[T, P]) decode(data []byte, number protowire.Number) (list []T, rest []byte) {
	count, rest := countLeadingFields(data, number)
	encoded := data[:len(data)-len(rest)]
	if list = l.whole[string(encoded)]; list != nil {
		return list, rest
	}
	list = make([]T, count)
	for i := range list {
		var value []byte
		_, value, data = nextField(data)
		element := l.elements.decode(value)
		if element == nil {
			return nil, nil
		}
		list[i] = *element
	}
	if l.whole == nil {
		l.whole = make(map[string][]T)
	}
	if len(l.whole) < maxCachedLists {
		l.whole[string(encoded)] = list
	}
	return list, rest
}
