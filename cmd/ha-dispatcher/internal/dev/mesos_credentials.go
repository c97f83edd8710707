package dev

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file reads the file of 'mesos --credentials', which lists the principals that may use the small Mesos.

// readCredentials reads a file in one of the formats of mesos-master --credentials, and returns the secret of each
// principal. It rejects a file that is open to all users of the host.
func readCredentials(file string) (secrets map[string]string, err error) {
	st, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if st.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("every user of this host can use it: run 'chmod o= %s'", file)
	}
	raw, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, err
	}
	list, err := parseCredentials(raw)
	if err != nil {
		return nil, err
	}
	secrets = make(map[string]string)
	for _, c := range list {
		if _, err := mesosutil.NewCredentials(c.Principal, c.Secret); err != nil {
			return nil, fmt.Errorf("%s: %w", c.position, err)
		}
		if c.Secret == "" {
			return nil, fmt.Errorf("%s has no secret", c.position)
		}
		secrets[c.Principal] = c.Secret
	}
	if len(secrets) == 0 {
		return nil, errors.New("it names no principal")
	}
	return secrets, nil
}

// credential is an entry of a credentials file. The exported fields are decoded from JSON.
type credential struct {
	Principal, Secret string

	position string // where the entry is in the file, for error messages
}

// parseCredentials parses a credentials file: either JSON, or lines of the form PRINCIPAL SECRET.
func parseCredentials(raw []byte) (list []credential, err error) {
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, err
	}
	if len(lines) > 0 && strings.HasPrefix(lines[0].Text, "{") {
		return parseJSONCredentials(lines)
	}
	for _, line := range lines {
		words := strings.Fields(line.Text)
		if len(words) != 2 {
			return nil, line.Errorf("must be 'PRINCIPAL SECRET', or a comment on a line of its own")
		}
		list = append(list, credential{words[0], words[1], fmt.Sprint("line ", line.Number)})
	}
	return list, nil
}

// parseJSONCredentials parses the JSON form of a credentials file. It takes lines, so that a syntax error can name its
// line in the original file.
func parseJSONCredentials(lines []textfile.Line) ([]credential, error) {
	var text []byte
	for _, line := range lines {
		text = append(text, line.Text+"\n"...)
	}
	var file struct{ Credentials []credential }
	if err := json.Unmarshal(text, &file); err != nil { // don't wrap err, which may reveal part of a secret
		const want = `must be JSON such as {"credentials": [{"principal": "NAME", "secret": "SECRET"}]}`
		if syntax := new(json.SyntaxError); errors.As(err, &syntax) {
			return nil, lines[bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n"))].Errorf(want)
		}
		return nil, errors.New(want)
	}
	for i := range file.Credentials {
		file.Credentials[i].position = fmt.Sprint("principal ", i+1)
	}
	return file.Credentials, nil
}
