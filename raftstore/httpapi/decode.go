package httpapi

import (
	"bytes"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// strictRules has the rules of encoding/json, but rejects what that package would silently drop or change: unknown
// fields, duplicate names, arrays of the wrong length, invalid UTF-8, and numbers that lose precision. Its errors say
// where the problem is.
var strictRules = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false),
	jsonv2.RejectUnknownMembers(true), json.UnmarshalArrayFromAnyLength(false),
	jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false))

var (
	// strictTypes extends strictRules to the types that need a function for that.
	strictTypes = jsonv2.JoinUnmarshalers(
		jsonv2.UnmarshalFunc(decodeNumber), jsonv2.UnmarshalFunc(decodeAny), jsonv2.UnmarshalFromFunc(decodeMapStrictly))
	// readOptions decode the arguments of queries and watches.
	readOptions = jsonv2.JoinOptions(strictRules, jsonv2.WithUnmarshalers(strictTypes))
	// commandOptions decode those of commands, which apply may store.
	commandOptions = jsonv2.JoinOptions(strictRules,
		jsonv2.WithUnmarshalers(jsonv2.JoinUnmarshalers(jsonv2.UnmarshalFromFunc(decodeTime), strictTypes)))
)

// decode decodes body as the route's arguments, and returns a pointer to them.
func (r *Route) decode(body []byte) (any, error) {
	t := r.argsType
	if string(body) == "null" && (t.Kind() == reflect.Pointer || t.Kind() == reflect.Struct) {
		return nil, errors.New("it must not be null")
	}
	if err := checkNumbers(body); err != nil {
		return nil, err
	}
	args, options := reflect.New(t).Interface(), readOptions
	if r.typ == httpwire.RouteKind {
		options = commandOptions
	}
	err := jsonv2.Unmarshal(body, args, options)
	if e, ok := errors.AsType[*jsonv2.SemanticError](err); ok && errors.Is(err, jsonv2.ErrUnknownName) {
		return nil, fmt.Errorf("there is no field %s", e.JSONPointer)
	}
	return args, err
}

// maxNumberLength limits the characters of a number in a body, because the time to parse a number exactly grows with
// the square of its length.
const maxNumberLength = 1000

// checkNumbers returns an error if body has a number of more than maxNumberLength characters. It leaves syntax errors
// to the decoder.
func checkNumbers(body []byte) error {
	if len(body) <= maxNumberLength {
		return nil
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(body))
	for token, err := d.ReadToken(); err == nil; token, err = d.ReadToken() {
		if token.Kind() == '0' && len(token.String()) > maxNumberLength { // '0' is the kind of all numbers
			return fmt.Errorf("a number may have at most %d characters", maxNumberLength)
		}
	}
	return nil
}

// decodeNumber leaves a json.Number to encoding/json, whose type it is.
func decodeNumber(data []byte, into *json.Number) error { return json.Unmarshal(data, into) }

// timeUnmarshaler is implemented by a time.Time, and by a struct that embeds one.
type timeUnmarshaler interface {
	json.Unmarshaler
	UTC() time.Time
}

// decodeTime decodes a time as usual, but rejects one that JSON could not store after apply has converted it to UTC. In the
// state, such a time would stop all snapshots.
func decodeTime(d *jsontext.Decoder, into timeUnmarshaler) error {
	parent, tokens := d.StackIndex(d.StackDepth())
	data, err := d.ReadValue()
	if err != nil {
		return err
	}
	var plain time.Time
	if jsonv2.Unmarshal(data, &plain, strictRules) == nil { // the struct may have another format
		if year := plain.UTC().Year(); year < 0 || year > 9999 {
			return fmt.Errorf("%s is in the year %d in UTC, which cannot be stored; the latest time is 9999-12-31T23:59:59Z", data, year)
		}
	}
	if key, ok := into.(encoding.TextUnmarshaler); ok && parent == '{' && tokens%2 == 0 { // the key of a map
		text, _ := jsontext.AppendUnquote(nil, data) // the decoder has checked it
		return key.UnmarshalText(text)
	}
	return jsonv2.Unmarshal(data, into, strictRules)
}

// decodeAny decodes into an interface value as encoding/json does, but rejects a number that a float64 would round.
func decodeAny(data []byte, into *any) error {
	var exact any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&exact); err != nil {
		return err
	}
	exact = withFloats(exact)
	if _, err := roundtrip.CodecFor(reflect.TypeFor[any]()).EncodeMessage(&exact); err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// withFloats replaces each json.Number in decoded JSON that is a float64 printed with more digits than it needs, as 0.10000000000000001
// is 0.1. It leaves integers alone, because a long one may be an ID, which must come back with the same digits.
func withFloats(tree any) any {
	switch v := tree.(type) {
	case map[string]any:
		for name, member := range v {
			v[name] = withFloats(member)
		}
	case []any:
		for i, element := range v {
			v[i] = withFloats(element)
		}
	case json.Number:
		f, err := v.Float64()
		digits := significantDigits(v.String())
		if err == nil && strings.ContainsAny(v.String(), ".eE") && digits == significantDigits(strconv.FormatFloat(f, 'e', len(digits)-1, 64)) {
			return f
		}
	}
	return tree
}

// significantDigits returns the digits of a number without its exponent, and without zeros at either end.
func significantDigits(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}

// decodeMapStrictly decodes an ordered map entry by entry, so that the options apply within it, which they would not
// in its UnmarshalJSON. It is called for every json.Unmarshaler.
func decodeMapStrictly(d *jsontext.Decoder, into json.Unmarshaler) error {
	m := reflect.ValueOf(into).Elem()
	if !anymap.IsOrdered(m.Type()) || d.PeekKind() != '[' {
		return errors.ErrUnsupported // makes the decoder use the type's own method
	}
	return roundtrip.DecodeOrderedMap(d, m, func(entry reflect.Value) error { return jsonv2.UnmarshalDecode(d, entry.Addr().Interface()) })
}
