package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

// strict has the rules of encoding/json, but refuses what that would drop or change, and says where.
var strict = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false),
	jsonv2.RejectUnknownMembers(true), jsonv1.UnmarshalArrayFromAnyLength(false),
	jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false),
	jsonv2.WithUnmarshalers(jsonv2.UnmarshalFunc(func(data []byte, n *json.Number) error { return json.Unmarshal(data, n) })))

// decode returns a pointer to the arguments in a body.
func (r *Route) decode(body []byte) (any, error) {
	t := r.types[0]
	if string(body) == "null" && (t.Kind() == reflect.Pointer || t.Kind() == reflect.Struct) {
		return nil, errors.New("it must not be null")
	}
	args := reflect.New(t).Interface()
	if err := jsonv2.Unmarshal(body, args, strict); err != nil || r.typ != httpwire.Kind {
		return args, err
	}
	// A command must not round a number in an interface either, which makes the copy fail.
	exact := reflect.New(t).Interface()
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if err := decoder.Decode(exact); err != nil {
		return nil, err
	}
	return roundtrip.CodecFor(t).Copy(exact)
}
