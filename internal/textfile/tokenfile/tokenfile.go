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

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile/filewatch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile/textfile"
)

// Tokens is the set of tokens that a server accepts. Its methods reload the file if it has changed. It is safe for
// concurrent use, and a nil *Tokens is an empty set.
type Tokens struct {
	log *slog.Logger

	mu     sync.Mutex // guards file and tokens
	file   filewatch.Files
	tokens []token // replaced as a whole, so it may be read after mu is released
}

// token is one entry of a server's file. Only the hash of the secret is kept, so that comparisons take the same time
// for any length, and a core dump doesn't reveal the secret.
type token struct {
	name string
	hash [sha256.Size]byte
}

// Load reads the server's token file at path. Later reloads and their errors are reported to log.
func Load(path string, log *slog.Logger) (*Tokens, error) {
	t := &Tokens{log: log, file: filewatch.Files{Paths: []string{path}}}
	return t, t.refresh()
}

// Find returns the name of the token with this secret. If several have it, the one called name comes first. Find
// compares all tokens, so that its duration does not reveal which one has matched.
func (t *Tokens) Find(secret, name string) (found string, ok bool) {
	hash := sha256.Sum256([]byte(secret))
	tokens, _ := t.current()
	for _, known := range tokens {
		match := subtle.ConstantTimeCompare(hash[:], known.hash[:]) == 1
		if match && (!ok || found != name) {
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

// Err returns the reason why the current content of the file cannot be used, or nil. While there is one, the old tokens
// stay valid.
func (t *Tokens) Err() error {
	_, err := t.current()
	return err
}

// current reloads the file if it has changed. It returns the valid tokens, and the error that Err describes.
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

// refresh reloads the file if it has changed, and returns each error once. The caller must hold t.mu, unless t is not
// shared yet.
func (t *Tokens) refresh() error {
	_, err := t.file.Reload(t.install)
	if errors.As(err, new(*fs.PathError)) {
		return fmt.Errorf("token file: %w", err)
	}
	return err
}

// install is the callback for filewatch.Files.Reload. It replaces the tokens only if the whole file is valid.
func (t *Tokens) install(raw [][]byte) error {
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

// minTokenLen is the minimum length of a secret. It rules out guessable ones: 16 characters of base64 are 96 bits.
const minTokenLen = 16

// serverTokenWithComment matches a whole token with a comment after it. Otherwise, a # belongs to the token.
var serverTokenWithComment = regexp.MustCompile(`^\S{16,}\s+#`)

// parse parses the content of a server's file. path is only used in errors.
func parse(path string, raw []byte) (tokens []token, err error) {
	wrap := func(err error) error { return fmt.Errorf("token file %s, %w", path, err) }
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, wrap(err)
	}
	for _, line := range lines {
		name, secret, found := strings.Cut(line.Text, ":")
		name, secret = strings.TrimSpace(name), strings.TrimSpace(secret)
		switch {
		case !found || name == "" || len(secret) < minTokenLen:
			return nil, wrap(line.Errorf("must be name:token, with a token of at least %d characters", minTokenLen))
		case serverTokenWithComment.MatchString(secret):
			return nil, wrap(line.Errorf("put the comment on a line of its own; here, it would belong to the token"))
		}
		tokens = append(tokens, token{name, sha256.Sum256([]byte(secret))})
	}
	if len(tokens) == 0 {
		return nil, fmt.Errorf("token file %s contains no tokens", path)
	}
	return tokens, nil
}

// ErrEmpty is wrapped by the error of First if the file has nothing but white space.
var ErrEmpty = errors.New("empty")

// clientTokenWithComment matches a client's token that is followed by a comment.
var clientTokenWithComment = regexp.MustCompile(`^\S+\s+#`)

// First returns the first token in the client's file at path. The file may contain just the token, or name:token lines
// like a server's file.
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
	secret := lines[0].Text
	if _, after, hasName := strings.Cut(secret, ":"); hasName {
		secret = strings.TrimSpace(after)
	}
	if clientTokenWithComment.MatchString(secret) { // servers refuse it, too
		return "", fmt.Errorf("token file %s, %w", path, lines[0].Errorf("put the comment after the token on a line of its own"))
	}
	return secret, nil
}
