package sparkwire

import (
	"encoding/json/jsontext"
	"errors"
	"io"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// This file decodes and validates a CreateSubmissionRequest. It follows Spark's server even where that is surprising,
// as with repeated keys and nulls, so that any client of Spark's dispatcher gets the same result here.

// fieldSet is a bit mask of the known fields of a message.
type fieldSet uint8

const (
	fieldAction fieldSet = 1 << iota
	fieldClientVersion
	fieldResource
	fieldMainClass
	fieldArgs
	fieldProperties
	fieldEnvironment
	fieldMessage
)

// fieldsByName maps the JSON keys that Spark's server knows to their bits.
var fieldsByName = map[string]fieldSet{
	"action": fieldAction, "clientSparkVersion": fieldClientVersion, "appResource": fieldResource,
	"mainClass": fieldMainClass, "appArgs": fieldArgs, "sparkProperties": fieldProperties,
	"environmentVariables": fieldEnvironment, "message": fieldMessage,
}

// CreateRequest is a CreateSubmissionRequest as received.
type CreateRequest struct {
	Action     string
	Submission launch.Submission
	// Unknown lists the keys that Spark's server would report in unknownFields:
	// those it doesn't know, and repeated ones after their first occurrence.
	Unknown []string

	present fieldSet // the fields whose last occurrence was not null
}

// DecodeCreate decodes a message and keeps no reference to data. Like Spark's
// server, it ignores anything after the object. Errors are *MalformedError.
func DecodeCreate(data []byte) (*CreateRequest, error) {
	s := newScanner(data)
	if s.PeekKind() != jsontext.KindBeginObject {
		switch err := s.SkipValue(); {
		case errors.Is(err, io.EOF):
			return nil, Malformed("the body is empty; it must be a JSON object, a %s", api.ActionCreate)
		case err != nil:
			return nil, syntaxError(err)
		}
		return nil, Malformed("Action field not found in JSON: the body must be an object, a %s", api.ActionCreate)
	}
	m := &CreateRequest{}
	var seen fieldSet
	err := s.readObject(func(key string) error {
		f := fieldsByName[key]
		if f == 0 {
			m.Unknown = append(m.Unknown, key)
			return s.skip()
		}
		if seen&f != 0 {
			m.Unknown = append(m.Unknown, key)
		}
		first := seen&f == 0
		seen |= f
		return m.readField(s, key, f, first)
	})
	if err != nil {
		return nil, err
	}
	return m, nil
}

// readField reads the value of the known field f, whose JSON key is key. first says whether this is its first
// occurrence. If a field is repeated, the last value counts, and a null makes the field absent again. Only for the
// action, which Spark looks up separately, does the first value count.
func (m *CreateRequest) readField(s scanner, key string, f fieldSet, first bool) error {
	switch f {
	case fieldArgs:
		return m.readArgs(s)
	case fieldProperties, fieldEnvironment:
		return m.readMap(s, key, f)
	case fieldAction:
		if s.PeekKind() != jsontext.KindString { // Spark only recognizes a string here
			return s.skip()
		}
	}
	v, wrongKind, err := s.readScalar()
	switch {
	case err != nil:
		return err
	case wrongKind == kindNull:
		m.present &^= f
		if f == fieldMessage { // Spark drops it and so reports it as unknown
			m.Unknown = append(m.Unknown, key)
		}
		return nil
	case wrongKind != "":
		return Malformed("field '%s' must be a string, not %s", key, wrongKind)
	}
	m.present |= f
	switch f {
	case fieldAction:
		if first {
			m.Action = v
		}
	case fieldClientVersion:
		m.Submission.ClientSparkVersion = v
	case fieldResource:
		m.Submission.AppResource = v
	case fieldMainClass:
		m.Submission.MainClass = v
	}
	return nil
}

// readArgs reads the value of appArgs, which is an array of strings or null.
func (m *CreateRequest) readArgs(s scanner) error {
	switch s.PeekKind() {
	case jsontext.KindBeginArray:
	case jsontext.KindNull:
		m.present &^= fieldArgs
		return s.skip()
	default:
		return Malformed("field 'appArgs' must be an array of strings")
	}
	args := []string{}
	err := s.readArray(func() error {
		v, wrongKind, err := s.readScalar()
		if wrongKind != "" && err == nil {
			return Malformed("element %d of 'appArgs' must be a string, not %s", len(args), wrongKind)
		}
		args = append(args, v)
		return err
	})
	m.Submission.Args = args
	m.present |= fieldArgs
	return err
}

// readMap reads the value of sparkProperties or environmentVariables, which is an object of strings or null. name is the
// JSON key of the field f, for error messages.
func (m *CreateRequest) readMap(s scanner, name string, f fieldSet) error {
	switch s.PeekKind() {
	case jsontext.KindBeginObject:
	case jsontext.KindNull:
		m.present &^= f
		return s.skip()
	default:
		return Malformed("field '%s' must be an object whose values are strings", name)
	}
	values := make(map[string]string)
	err := s.readObject(func(key string) error {
		v, wrongKind, err := s.readScalar()
		switch {
		case err != nil:
			return err
		case wrongKind == kindNull:
			return Malformed("null value for '%s' in '%s': omit the key or give it a value", key, name)
		case wrongKind != "":
			return Malformed("value of '%s' in '%s' must be a string, not %s", key, name, wrongKind)
		}
		values[key] = v
		return nil
	})
	if f == fieldProperties {
		m.Submission.Properties = values
	} else {
		m.Submission.Environment = values
	}
	m.present |= f
	return err
}

// validationFailed is the message of Spark's server for an invalid submission. Here the reason follows it, which Spark
// doesn't reveal.
const validationFailed = "Validation of message CreateSubmissionRequest failed! "

// Validate checks what the protocol requires of a submission, whatever the server does with it. The checks are in the
// same order as in Spark's server. Like Spark 4, it does not require appArgs and environmentVariables. A submission of
// a shell command needs neither appResource nor mainClass, and one of Spark's servers no appResource.
func (m *CreateRequest) Validate() error {
	isCommand := m.Submission.Properties[launch.KeyCommand] != ""
	switch {
	case m.present&fieldProperties == 0:
		return Malformed("%sNo Spark properties set! ('sparkProperties' is missing)", validationFailed)
	case m.present&fieldClientVersion == 0:
		return Malformed("%s'clientSparkVersion' is missing in message CreateSubmissionRequest.", validationFailed)
	case m.present&fieldResource == 0 && !isCommand && !sparkconf.IsServer(m.Submission.MainClass):
		return Malformed("%s'appResource' is missing in message CreateSubmissionRequest.", validationFailed)
	}
	if err := ValidateProperties(m.Submission.Properties); err != nil {
		return err
	}
	if m.present&fieldMainClass == 0 && !isCommand {
		return Malformed("Main class 'mainClass' is missing. (For Python and R it is the empty string.)")
	}
	return nil
}

func isMemory(v string) bool {
	_, ok := sparkconf.ParseMemory(v)
	return ok
}

func isNumeric(v string) bool {
	_, ok := sparkconf.ParseDouble(v)
	return ok
}

// isBoolean reports whether v is true or false, in any case. It is stricter than sparkconf, because Spark allows no
// spaces here.
func isBoolean(v string) bool {
	return strings.EqualFold(v, "true") || strings.EqualFold(v, "false")
}

// propertyRules lists the properties whose format Spark's server validates. kind is the word for the format in Spark's
// message, and allowed is the explanation that is added to it.
var propertyRules = [...]struct {
	key, kind, allowed string
	valid              func(string) bool
}{
	{sparkconf.Supervise.Name, "boolean", "true or false", isBoolean},
	{sparkconf.DriverCores.Name, "numeric", "a number such as 1 or 0.5", isNumeric},
	{sparkconf.CoresMax.Name, "numeric", "a number such as 8", isNumeric},
	{sparkconf.DriverMemory.Name, "memory", "a whole number with k, m, g, t or p, such as 2g", isMemory},
	{sparkconf.ExecutorMemory.Name, "memory", "a whole number with k, m, g, t or p, such as 2g", isMemory},
}

// ValidateProperties is the part of Validate that checks the properties.
func ValidateProperties(p map[string]string) error {
	if _, hasName := p[sparkconf.AppName.Name]; !hasName {
		return Malformed("%s'spark.app.name' is missing in message CreateSubmissionRequest.", validationFailed)
	}
	for i := range propertyRules {
		r := &propertyRules[i]
		if v, set := p[r.key]; set && !r.valid(v) {
			return Malformed("%sProperty '%s' expected %s value: actual was '%s'. It must be %s.",
				validationFailed, r.key, r.kind, v, r.allowed)
		}
	}
	return nil
}

// IsOtherAction reports whether action is a message of the protocol that is not a
// submission.
func IsOtherAction(action string) bool {
	switch action {
	case api.ActionCreateResponse, api.ActionKillResponse, api.ActionStatusResponse, api.ActionError:
		return true
	}
	return false
}
