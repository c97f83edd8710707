// Package tokenfile reads files of name:token lines, for servers that check tokens and for clients that send one.
package tokenfile

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"regexp"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/filewatch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// Tokens are the tokens in a server's file, which is read again when it changes. A nil pointer has none. They are
// safe for concurrent use.
type Tokens struct {
	log *slog.Logger

	mu     sync.Mutex
	file   filewatch.Files
	tokens []token
}

// token is stored as a hash, so that comparisons take the same time for any length, and a core dump doesn't reveal it.
type token struct {
	name string
	hash [sha256.Size]byte
}

// Load reads a server's file. It logs later changes.
func Load(path string, log *slog.Logger) (*Tokens, error) {
	t := &Tokens{log: log, file: filewatch.Files{Paths: []string{path}}}
	return t, t.refresh()
}

// Find returns the name of the token with this secret. If name is not empty, it must match too.
func (t *Tokens) Find(secret, name string) (found string, ok bool) {
	hash := sha256.Sum256([]byte(secret))
	tokens, _ := t.current()
	for _, known := range tokens {
		match := subtle.ConstantTimeCompare(hash[:], known.hash[:]) == 1
		if match && (name == "" || name == known.name) {
			found, ok = known.name, true
		}
	}
	return found, ok
}

// Names returns the names of the tokens that are valid now.
func (t *Tokens) Names() (names []string) {
	tokens, _ := t.current()
	for _, known := range tokens {
		names = append(names, known.name)
	}
	return names
}

// Err returns why the current content of the file cannot be used, or nil. Until it can, the old tokens stay valid.
func (t *Tokens) Err() error {
	_, err := t.current()
	return err
}

func (t *Tokens) current() ([]token, error) {
	if t == nil {
		return nil, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.refresh(); err != nil {
		t.log.Error("cannot use the changed token file; keeping the old tokens", "err", err)
	}
	return t.tokens, t.file.Err()
}

func (t *Tokens) refresh() error {
	_, err := t.file.Reload(t.use)
	if errors.As(err, new(*fs.PathError)) {
		return fmt.Errorf("token file: %w", err)
	}
	return err
}

func (t *Tokens) use(raw [][]byte) error {
	tokens, err := parse(t.file.Paths[0], raw[0])
	if err != nil {
		return err
	}
	if t.tokens != nil {
		t.log.Info("tokens reloaded", "count", len(tokens))
	}
	t.tokens = tokens
	return nil
}

// minToken rules out guessable tokens: 16 characters of base64 are 96 bits.
const minToken = 16

// endsInComment matches a whole token with a comment after it. Otherwise, a # belongs to the token.
var endsInComment = regexp.MustCompile(`^\S{16,}\s+#`)

func parse(path string, raw []byte) (tokens []token, err error) {
	wrong := func(err error) error { return fmt.Errorf("token file %s, %w", path, err) }
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, wrong(err)
	}
	for _, line := range lines {
		name, secret, found := strings.Cut(line.Text, ":")
		name, secret = strings.TrimSpace(name), strings.TrimSpace(secret)
		switch {
		case !found || name == "" || len(secret) < minToken:
			return nil, wrong(line.Errorf("must be name:token, with a token of at least %d characters", minToken))
		case endsInComment.MatchString(secret):
			return nil, wrong(line.Errorf("put the comment on a line of its own; here, it would belong to the token"))
		}
		tokens = append(tokens, token{name, sha256.Sum256([]byte(secret))})
	}
	if len(tokens) == 0 {
		return nil, fmt.Errorf("token file %s contains no tokens", path)
	}
	return tokens, nil
}

// ErrEmpty ends the error for a client's file that has nothing in it.
var ErrEmpty = errors.New("empty")

var hasComment = regexp.MustCompile(`^\S+\s+#`)

// First returns the first token in a client's file. That may have just the token, or be a server's file.
func First(path string) (string, error) {
	raw, err := textfile.ReadRaw(path)
	if err != nil {
		return "", fmt.Errorf("token file: %w", err)
	}
	lines, err := textfile.Lines(raw)
	if err != nil {
		return "", fmt.Errorf("token file %s, %w", path, err)
	}
	if len(lines) == 0 && !bytes.ContainsRune(raw, '#') {
		return "", fmt.Errorf("token file %s is %w", path, ErrEmpty)
	}
	if len(lines) == 0 {
		return "", fmt.Errorf("token file %s contains no token; if the token starts with #, write it as NAME:TOKEN", path)
	}
	token := lines[0].Text
	if _, after, named := strings.Cut(token, ":"); named {
		token = strings.TrimSpace(after)
	}
	if hasComment.MatchString(token) { // servers refuse it, too
		return "", fmt.Errorf("token file %s, %w", path, lines[0].Errorf("put the comment after the token on a line of its own"))
	}
	return token, nil
}
