package textfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// This file reads files of name:token lines, for servers that check tokens and for clients that send one.

// Tokens is the set of tokens that a server accepts. Its methods reload the file if it has changed. It is safe for
// concurrent use, and a nil *Tokens is an empty set.
type Tokens struct {
	log      *slog.Logger
	distinct bool // see LoadDistinctTokens

	mu     sync.Mutex // guards file and tokens
	file   Watch
	tokens tokenSet // replaced as a whole, so it may be read after mu is released
}

// tokenSet holds the entries of a server's file. Only the hashes of the secrets are kept, so that the time of a lookup reveals
// nothing about them, and neither does a core dump.
type tokenSet struct {
	names  []string                       // in the order of the file
	byHash map[[sha256.Size]byte][]string // likewise
}

// LoadTokens reads the server's token file at path. Later reloads and their errors are reported to log.
func LoadTokens(path string, log *slog.Logger) (*Tokens, error) {
	t := &Tokens{log: log, file: Watch{Paths: []string{path}}}
	return t, t.refresh()
}

// LoadDistinctTokens is like LoadTokens for a file whose names decide what a caller may see. It refuses two names with the same token.
func LoadDistinctTokens(path string, log *slog.Logger) (*Tokens, error) {
	t := &Tokens{log: log, distinct: true, file: Watch{Paths: []string{path}}}
	return t, t.refresh()
}

// Find returns the name of the token with this secret. If several have it, the one called name comes first, and otherwise the last.
func (t *Tokens) Find(secret, name string) (found string, ok bool) {
	tokens, _ := t.current()
	names := tokens.byHash[sha256.Sum256([]byte(secret))]
	switch {
	case len(names) == 0:
		return "", false
	case slices.Contains(names, name):
		return name, true
	}
	return names[len(names)-1], true
}

// Names returns the names of the tokens that are valid now.
func (t *Tokens) Names() []string {
	tokens, _ := t.current()
	return slices.Clone(tokens.names)
}

// SharesWith reports whether a secret is valid in both t and other.
func (t *Tokens) SharesWith(other *Tokens) bool {
	own, _ := t.current()
	others, _ := other.current()
	for hash := range own.byHash {
		if others.byHash[hash] != nil {
			return true
		}
	}
	return false
}

// Err returns the reason why the current content of the file cannot be used, or nil. While there is one, the old tokens
// stay valid.
func (t *Tokens) Err() error {
	_, err := t.current()
	return err
}

// current reloads the file if it has changed. It returns the valid tokens, and the error that Err describes.
func (t *Tokens) current() (tokenSet, error) {
	if t == nil {
		return tokenSet{}, nil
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

// install is the callback for Watch.Reload. It replaces the tokens only if the whole file is valid.
func (t *Tokens) install(raw [][]byte) error {
	tokens, err := parse(t.file.Paths[0], raw[0], t.distinct)
	if err != nil {
		return err
	}
	if t.tokens.names != nil {
		t.log.Info("tokens reloaded", "count", len(tokens.names))
	}
	t.tokens = tokens
	return nil
}

// minTokenLen is the minimum length of a secret. It rules out guessable ones: 16 characters of base64 are 96 bits.
const minTokenLen = 16

// serverTokenWithComment matches a whole token with a comment after it. Otherwise, a # belongs to the token.
var serverTokenWithComment = regexp.MustCompile(`^\S{16,}\s+#`)

// parse parses the content of a server's file. path is only used in errors. For distinct, see LoadDistinctTokens.
func parse(path string, raw []byte, distinct bool) (tokenSet, error) {
	fail := func(err error) (tokenSet, error) { return tokenSet{}, fmt.Errorf("token file %s, %w", path, err) }
	lines, err := Lines(raw)
	if err != nil {
		return fail(err)
	}
	tokens := tokenSet{byHash: map[[sha256.Size]byte][]string{}}
	for _, line := range lines {
		name, secret, found := strings.Cut(line.Text, ":")
		name, secret = strings.TrimSpace(name), strings.TrimSpace(secret)
		hash := sha256.Sum256([]byte(secret))
		switch others := tokens.byHash[hash]; {
		case !found || name == "" || len(secret) < minTokenLen:
			return fail(line.Errorf("must be name:token, with a token of at least %d characters", minTokenLen))
		case serverTokenWithComment.MatchString(secret):
			return fail(line.Errorf("put the comment on a line of its own; here, it would belong to the token"))
		case distinct && len(others) > 0 && others[0] != name:
			return fail(line.Errorf("%q and %q have the same token; give each its own", others[0], name))
		}
		tokens.names = append(tokens.names, name)
		tokens.byHash[hash] = append(tokens.byHash[hash], name)
	}
	if len(lines) == 0 {
		return tokenSet{}, fmt.Errorf("token file %s contains no tokens", path)
	}
	return tokens, nil
}

// ErrNoTokens is wrapped by the error of FirstToken if the file has nothing but white space.
var ErrNoTokens = errors.New("empty")

// clientTokenWithComment matches a client's token that is followed by a comment.
var clientTokenWithComment = regexp.MustCompile(`^\S+\s+#`)

// FirstToken returns the first token in the client's file at path. The file may contain just the token, or name:token lines
// like a server's file.
func FirstToken(path string) (string, error) {
	raw, err := ReadRaw(path)
	if err != nil {
		return "", fmt.Errorf("token file: %w", err)
	}
	lines, err := Lines(raw)
	if err != nil {
		return "", fmt.Errorf("token file %s, %w", path, err)
	}
	if len(lines) == 0 && !bytes.ContainsRune(raw, '#') {
		return "", fmt.Errorf("token file %s is %w", path, ErrNoTokens)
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
