package schedules

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file reads and writes the JSON files of 'schedule export' and 'schedule apply'.

// fileSchedule is a named schedule in a file.
type fileSchedule struct {
	Name     string
	Position string // PATH:LINE:COLUMN, for error messages; set by parseFile
	api.NewSchedule
}

// parseFile parses data, the content of the file at path. It rejects unknown keys and duplicate names, and reports all
// invalid schedules together. Its errors give a position in the file, and never quote the value of a setting, which may
// be secret.
func parseFile(path string, data []byte) ([]fileSchedule, error) {
	data = textfile.Normalize(data)
	line, countedTo := 1, 0
	// position formats a byte offset as PATH:LINE:COLUMN, after skipping to the next token. It counts lines
	// incrementally, so the offsets must not decrease from one call to the next.
	position := func(offset int64) string {
		at := min(int(offset), len(data))
		at = len(data) - len(bytes.TrimLeft(data[at:], " \t\r\n,"))
		line, countedTo = line+bytes.Count(data[countedTo:at], []byte("\n")), at
		return fmt.Sprintf("%s:%d:%d", path, line, 1+utf8.RuneCount(data[bytes.LastIndexByte(data[:at], '\n')+1:at]))
	}
	// The two custom unmarshalers only observe: one records where each entry starts, and one rejects null for a string.
	// Returning errors.ErrUnsupported makes the decoder go on with its default behavior.
	var offsets []int64
	var file document
	err := json.Unmarshal(data, &file, json.RejectUnknownMembers(true), json.WithUnmarshalers(json.JoinUnmarshalers(
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, _ *entry) error {
			offsets = append(offsets, d.InputOffset())
			return errors.ErrUnsupported
		}),
		json.UnmarshalFromFunc(func(d *jsontext.Decoder, _ *string) error {
			if d.PeekKind() == jsontext.KindNull { // by default, null would become an empty string
				return errors.New("null")
			}
			return errors.ErrUnsupported
		}),
	)))
	if err != nil {
		offset, reason := describeJSONError(err)
		return nil, fmt.Errorf("%s: %s", position(offset), reason)
	}
	if file.Schedules == nil {
		return nil, fmt.Errorf(`%s: "schedules" is missing; 'ha-dispatcher schedule export' shows the format`, path)
	}
	var out []fileSchedule
	var problems []error
	definedAt := map[string]string{} // the position of each name
	for i, e := range file.Schedules {
		s := fileSchedule{Name: e.Name, Position: position(offsets[i])}
		if s.NewSchedule, err = e.toRequest(); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", s.Position, err))
		} else if at, repeated := definedAt[e.Name]; repeated {
			problems = append(problems, fmt.Errorf("%s: the schedule %q is already defined at %s",
				s.Position, wording.Truncate(e.Name), at))
		} else {
			definedAt[e.Name] = s.Position
		}
		out = append(out, s)
	}
	return out, errors.Join(problems...)
}

// describeJSONError returns the byte offset of a decoding error, and a description for the user. The description
// mentions only keys, because a value may be secret.
func describeJSONError(err error) (offset int64, reason string) {
	keyOf := func(p jsontext.Pointer) string {
		return wording.Truncate(redact.Text(redact.DefaultPattern, p.LastToken()))
	}
	var syntax *jsontext.SyntacticError
	var semantic *json.SemanticError
	switch {
	case errors.As(err, &syntax) && errors.Is(err, jsontext.ErrDuplicateName):
		return syntax.ByteOffset, fmt.Sprintf("duplicate key %q", keyOf(syntax.JSONPointer))
	case syntax != nil && errors.Is(err, io.ErrUnexpectedEOF):
		return syntax.ByteOffset, "the file is empty or incomplete"
	case syntax != nil:
		return syntax.ByteOffset, "this is not valid JSON in UTF-8; look for a missing or extra comma, quote or bracket, or a comment"
	case errors.As(err, &semantic) && errors.Is(err, json.ErrUnknownName):
		return semantic.ByteOffset, fmt.Sprintf("unknown key %q; 'ha-dispatcher schedule apply --help' lists the keys",
			keyOf(semantic.JSONPointer))
	case semantic != nil && semantic.GoType != nil && semantic.JSONPointer != "":
		kinds := map[reflect.Kind]string{
			reflect.String: "a string in double quotes", reflect.Int: "a whole number", reflect.Slice: "a list",
		}
		wanted := semantic.GoType
		if wanted.Kind() == reflect.Pointer {
			wanted = wanted.Elem()
		}
		return semantic.ByteOffset, fmt.Sprintf("the value of %q must be %s",
			keyOf(semantic.JSONPointer), cmp.Or(kinds[wanted.Kind()], "an object"))
	}
	return 0, `the file must be a JSON object with the key "schedules"`
}

// writeFile writes schedules to w as indented JSON, in the given order. It sorts the keys of maps, so that equal schedules
// always yield the same text.
func writeFile(w io.Writer, schedules ...fileSchedule) error {
	var f document
	for _, s := range schedules {
		f.Schedules = append(f.Schedules, entryOf(s.Name, &s.NewSchedule))
	}
	data, err := json.Marshal(f, json.Deterministic(true), jsontext.WithIndent("  "))
	if err == nil {
		_, err = w.Write(append(data, '\n'))
	}
	return err
}

// equalSchedules reports whether two schedules would be written the same way.
func equalSchedules(a, b api.NewSchedule) bool {
	var textA, textB bytes.Buffer
	err := errors.Join(writeFile(&textA, fileSchedule{NewSchedule: a}), writeFile(&textB, fileSchedule{NewSchedule: b}))
	return err == nil && bytes.Equal(textA.Bytes(), textB.Bytes())
}

// document is the JSON form of a file.
type document struct {
	Schedules []entry `json:"schedules"`
}

// entry is the JSON form of one schedule. An omitted key stands for the default of 'schedule set'.
type entry struct {
	Name                 string            `json:"name"`
	Cron                 string            `json:"cron"`
	Timezone             string            `json:"timezone"`
	Overlap              string            `json:"overlap"`
	CatchUp              string            `json:"catchUp"`
	Jitter               string            `json:"jitter"`
	Keep                 *int              `json:"keep"`
	AppResource          string            `json:"appResource,omitempty"`
	MainClass            string            `json:"mainClass,omitempty"`
	AppArgs              []string          `json:"appArgs,omitempty"`
	SparkProperties      map[string]string `json:"sparkProperties"`
	EnvironmentVariables map[string]string `json:"environmentVariables,omitempty"`
	ClientSparkVersion   string            `json:"clientSparkVersion,omitempty"`
}

// entryOf converts a schedule to its JSON form.
func entryOf(name string, s *api.NewSchedule) entry {
	sub := s.Submission
	e := entry{
		Name: name, Cron: s.Cron, Timezone: s.Timezone, Overlap: s.Overlap, Jitter: shortDuration(s.JitterMs), Keep: &s.Keep,
		AppResource: sub.AppResource, MainClass: sub.MainClass, AppArgs: sub.AppArgs,
		SparkProperties: sub.SparkProperties, EnvironmentVariables: sub.EnvironmentVariables, ClientSparkVersion: sub.ClientSparkVersion,
	}
	if s.CatchUpMs != nil {
		e.CatchUp = shortDuration(*s.CatchUpMs)
	}
	return e
}

// toRequest validates e and converts it to a request. If e does not name the application, the schedule's name is used.
// The server checks the rest, such as the cron expression.
func (e *entry) toRequest() (s api.NewSchedule, err error) {
	catchUp, catchUpErr := units.ParseDuration(cmp.Or(e.CatchUp, "24h"))
	jitter, jitterErr := units.ParseDuration(cmp.Or(e.Jitter, "0s"))
	switch {
	case e.Name == "" || e.Cron == "":
		return s, errors.New(`a schedule needs "name" and "cron"`)
	case strings.Trim(e.Name, "./") == "": // such a name would not reach the server in a URL path
		return s, errors.New("the name of a schedule begins with a letter or a digit")
	case catchUpErr != nil || jitterErr != nil || catchUp < 0 || jitter < 0:
		return s, errors.New(`"catchUp" and "jitter" must be durations such as "0s", "90m" or "24h"`)
	case e.Keep != nil && *e.Keep < 1:
		return s, errors.New(`"keep" must be at least 1`)
	}
	s.ScheduleTimes = api.ScheduleTimes{
		Cron: e.Cron, Timezone: e.Timezone, Overlap: e.Overlap, CatchUpMs: new(catchUp.Milliseconds()), JitterMs: jitter.Milliseconds(),
	}
	if e.Keep != nil {
		s.Keep = *e.Keep
	}
	if e.SparkProperties == nil {
		e.SparkProperties = map[string]string{}
	}
	if _, hasName := e.SparkProperties[sparkconf.AppName.Name]; !hasName {
		e.SparkProperties[sparkconf.AppName.Name] = e.Name
	}
	sparkconf.NormalizeSubmission(e.SparkProperties)
	s.Submission = api.CreateRequest{
		AppResource: e.AppResource, MainClass: e.MainClass, AppArgs: e.AppArgs,
		SparkProperties: e.SparkProperties, EnvironmentVariables: e.EnvironmentVariables, ClientSparkVersion: e.ClientSparkVersion,
	}
	return s, nil
}

// shortDuration formats milliseconds as a duration without trailing zero units, such as 24h instead of 24h0m0s.
func shortDuration(ms int64) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace((time.Duration(ms) * time.Millisecond).String())
}
