package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/anymap"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// strict has the rules of encoding/json, but refuses what that would drop or change, and says where.
var strict = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false),
	jsonv2.RejectUnknownMembers(true), jsonv1.UnmarshalArrayFromAnyLength(false),
	jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false),
	jsonv2.WithUnmarshalers(jsonv2.JoinUnmarshalers(
		jsonv2.UnmarshalFunc(decodeNumber), jsonv2.UnmarshalFunc(decodeAny), jsonv2.UnmarshalFromFunc(decodeMapStrictly))))

// decode returns a pointer to the arguments in a body.
func (r *Route) decode(body []byte) (any, error) {
	t := r.types[0]
	if string(body) == "null" && (t.Kind() == reflect.Pointer || t.Kind() == reflect.Struct) {
		return nil, errors.New("it must not be null")
	}
	if err := checkNumbers(body); err != nil {
		return nil, err
	}
	args := reflect.New(t).Interface()
	err := jsonv2.Unmarshal(body, args, strict)
	if e, ok := errors.AsType[*jsonv2.SemanticError](err); ok && errors.Is(err, jsonv2.ErrUnknownName) {
		return nil, fmt.Errorf("there is no field %s", e.JSONPointer)
	}
	return args, err
}

// longestNumber keeps a request quick, because the time to parse a number exactly grows with the square of its length.
const longestNumber = 1000

func checkNumbers(body []byte) error {
	if len(body) <= longestNumber {
		return nil
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(body))
	for token, err := d.ReadToken(); err == nil; token, err = d.ReadToken() { // the decoding reports any error
		if token.Kind() == '0' && len(token.String()) > longestNumber {
			return fmt.Errorf("a number may have at most %d characters", longestNumber)
		}
	}
	return nil
}

func decodeNumber(data []byte, into *json.Number) error { return json.Unmarshal(data, into) }

// decodeAny refuses a number that a float64 would round.
func decodeAny(data []byte, into *any) error {
	var exact any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&exact); err != nil {
		return err
	}
	if _, err := roundtrip.CodecFor(reflect.TypeFor[any]()).EncodeMessage(&exact); err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// decodeMapStrictly carries the rules into an ordered map.
func decodeMapStrictly(d *jsontext.Decoder, into json.Unmarshaler) error {
	m := reflect.ValueOf(into).Elem()
	if !anymap.IsOrdered(m.Type()) || d.PeekKind() != '[' {
		return errors.ErrUnsupported // which selects the type's own method
	}
	return roundtrip.DecodeOrderedMap(d, m, func(entry reflect.Value) error { return jsonv2.UnmarshalDecode(d, entry.Addr().Interface()) })
}
