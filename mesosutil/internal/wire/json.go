package wire

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strings"

	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/framing"
)

// unknownEnum is a number that none of Mesos' enums uses. It stands for a name that mesos-go doesn't know, so that the
// value is unknown just as it would be with protobuf. Leaving it out would make it the default, such as TASK_STAGING.
const unknownEnum = math.MaxInt32

// newJSONDecoder returns a decoder that, unlike mesos-go's, accepts the enum values of a newer Mesos.
func newJSONDecoder(source encoding.Source) encoding.Decoder {
	decoder := framing.NewDecoder(source(), unmarshalJSON)
	return encoding.DecoderFunc(func(message encoding.Unmarshaler) error { return decoder.Decode(message) })
}

// unmarshalJSON decodes data into the struct that message points to. It looks for unknown names only after a failure.
func unmarshalJSON(data []byte, message any) error {
	err := json.Unmarshal(data, message)
	if err == nil || !json.Valid(data) {
		return err
	}
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber() // a float64 would round 64-bit integers
	if err := decoder.Decode(&tree); err != nil {
		return err
	}
	if data, err = json.Marshal(replaceUnknownEnums(tree, reflect.TypeOf(message))); err != nil {
		return err
	}
	reflect.ValueOf(message).Elem().SetZero()
	return json.Unmarshal(data, message)
}

// replaceUnknownEnums returns value, which is the JSON of a t, with unknownEnum for each name that its enum lacks.
func replaceUnknownEnums(value any, t reflect.Type) any {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	switch v := value.(type) {
	case []any:
		for i := range v {
			v[i] = replaceUnknownEnums(v[i], t)
		}
	case map[string]any:
		for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
			name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
			if field, found := v[name]; found {
				v[name] = replaceUnknownEnums(field, t.Field(i).Type)
			}
		}
	case string:
		enum, ok := reflect.New(t).Interface().(json.Unmarshaler)
		if ok && t.Kind() == reflect.Int32 && enum.UnmarshalJSON([]byte(`"`+v+`"`)) != nil {
			return unknownEnum
		}
	}
	return value
}
