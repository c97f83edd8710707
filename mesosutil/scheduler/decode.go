package scheduler

import (
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/framing"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Field numbers in Mesos' messages.
const (
	fieldEventType       = 1
	fieldEventOffers     = 3
	fieldOffersOffer     = 1
	fieldOfferResource   = 5
	fieldOfferAttribute  = 7
	fieldOfferAllocation = 10
)

// decoder returns the function that reads the next event of a stream.
func (d *Client) decoder(records framing.Reader) func(*scheduler.Event) error {
	if !d.cfg.ReadOnlyOffers || d.cfg.Codec != mesosutil.CodecProtobuf {
		decoder := d.masters.http.Codec.NewDecoder(encoding.Source(func() framing.Reader { return records }))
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
// They make up most of an offer, and are much the same on all agents.
func decodeEvent(record []byte, ev *scheduler.Event) error {
	offers, ok := decodeOffers(record)
	if !ok {
		return ev.Unmarshal(record)
	}
	ev.Type, ev.Offers = scheduler.Event_OFFERS, &scheduler.Event_Offers{Offers: offers}
	return nil
}

// decodeOffers returns false for anything but a valid OFFERS event with the layout that Mesos gives it.
func decodeOffers(record []byte) ([]mesos.Offer, bool) {
	number, eventType, rest := nextInteger(record)
	if number != fieldEventType || eventType != uint64(scheduler.Event_OFFERS) {
		return nil, false
	}
	number, list, rest := nextField(rest)
	if number != fieldEventOffers || len(rest) > 0 {
		return nil, false
	}
	count, rest := fieldRun(list, fieldOffersOffer)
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

// nextField splits off a field of type string or message. The number is 0 if data does not start with one.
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

// nextInteger is nextField for integers and enums.
func nextInteger(data []byte) (number protowire.Number, value uint64, rest []byte) {
	number, kind, n := protowire.ConsumeTag(data)
	if n < 0 || kind != protowire.VarintType {
		return 0, 0, nil
	}
	value, m := protowire.ConsumeVarint(data[n:])
	if m < 0 {
		return 0, 0, nil
	}
	return number, value, data[n+m:]
}

// fieldRun counts the leading fields with this number, and returns what follows them.
func fieldRun(data []byte, number protowire.Number) (count int, rest []byte) {
	for ; ; count++ {
		next, _, rest := nextField(data)
		if next != number {
			return count, data
		}
		data = rest
	}
}

// offerDecoder decodes the offers of one event.
type offerDecoder struct {
	resources  lists[mesos.Resource, *mesos.Resource]
	attributes lists[mesos.Attribute, *mesos.Attribute]
	allocation messages[mesos.Resource_AllocationInfo, *mesos.Resource_AllocationInfo]
	own        []byte // the other fields of the current offer
}

func (d *offerDecoder) decode(data []byte, o *mesos.Offer) bool {
	d.own = d.own[:0]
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
		case number == fieldOfferAllocation: // a second one would be merged into the shared one
			ok = o.AllocationInfo == nil
			o.AllocationInfo = d.allocation.decode(value)
			ok = ok && o.AllocationInfo != nil
		default:
			d.own = append(d.own, data[:len(data)-len(rest)]...)
		}
		if !ok {
			return false
		}
		data = rest
	}
	return o.Unmarshal(d.own) == nil // keeps the fields that are set already
}

type message[T any] interface {
	*T
	Unmarshal([]byte) error
}

// messages remembers decoded messages by their encoding.
type messages[T any, P message[T]] map[string]*T

// decode returns nil if data is invalid.
func (m *messages[T, P]) decode(data []byte) *T {
	if known := (*m)[string(data)]; known != nil {
		return known
	}
	v := new(T)
	if P(v).Unmarshal(data) != nil {
		return nil
	}
	if *m == nil {
		*m = make(messages[T, P])
	}
	(*m)[string(data)] = v
	return v
}

// maxLists limits the lists that are remembered, because each agent's may be unique.
const maxLists = 256

// lists remembers decoded repeated fields, and their elements, by their encoding.
type lists[T any, P message[T]] struct {
	whole    map[string][]T
	elements messages[T, P]
}

// decode decodes the leading fields with this number, and returns what follows them. The list is nil if one is invalid.
func (l *lists[T, P]) decode(data []byte, number protowire.Number) (list []T, rest []byte) {
	count, rest := fieldRun(data, number)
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
	if len(l.whole) < maxLists {
		l.whole[string(encoded)] = list
	}
	return list, rest
}
