package shuffle

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// secretsFile provides the secrets in spark.shuffle.service.secretsFile, which has one "<application id> <secret>" per
// line. The file is read again when it changes, so secrets of new applications need no restart. A secretsFile is safe
// for concurrent use.
//
// It does not use a textfile.Watch, which notices a change up to half a second late: a new application would be refused meanwhile.
type secretsFile struct {
	path   string
	shared string // the secret of applications that the file does not list; may be empty

	mu      sync.Mutex        // guards the fields below
	log     *slog.Logger      // see logTo
	loaded  os.FileInfo       // the file that secrets came from; nil if the next lookup must read it again
	secrets map[string]string // by application ID
	problem string            // why the latest lookup could not read the file, or ""
}

// minTrustedAge is how old the file's modification time must be before it is trusted. A more recent file may change
// again and keep that time, so the next lookup reads it again.
const minTrustedAge = 2 * time.Second

// maxSecretsFile is the maximum size of the secrets file, in bytes.
const maxSecretsFile = 16 << 20

// newSecretsFile reads the file at path for the first time. Later reads only log their errors.
func newSecretsFile(path, shared string) (*secretsFile, error) {
	s := &secretsFile{path: path, shared: shared, log: slog.Default()}
	return s, s.refresh()
}

// logTo sends the errors of later reads to a service's log, which is not known yet when the properties are read.
func (s *secretsFile) logTo(log *slog.Logger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = log
}

// lookup implements auth.Secrets. It returns the application's own secret if the file lists one, and otherwise the
// shared one.
func (s *secretsFile) lookup(appID string) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report(s.refresh())
	if secret, ok := s.secrets[appID]; ok {
		return secret, true
	}
	return s.shared, s.shared != ""
}

// report logs an error of refresh, unless the previous lookup had the same one. The caller must hold s.mu.
func (s *secretsFile) report(err error) {
	if err == nil {
		s.problem = ""
	} else if err.Error() != s.problem {
		s.problem = err.Error()
		s.log.Error("shuffle: the secrets file cannot be used, so its earlier secrets stay valid until you correct it", "error", err)
	}
}

// refresh reads the file if it has changed. It rejects a file that is accessible to users other than its owner and
// group. After an error, s is unchanged. The caller must hold s.mu, or have exclusive access to s.
func (s *secretsFile) refresh() error {
	st, err := os.Stat(s.path)
	if err != nil {
		return err
	}
	if os.SameFile(st, s.loaded) && st.ModTime().Equal(s.loaded.ModTime()) && st.Size() == s.loaded.Size() {
		return nil
	}
	if st.Mode().Perm()&0o007 != 0 {
		return fmt.Errorf("%s is accessible to everyone; chmod it to 600 or 640", s.path)
	}
	if st.Size() > maxSecretsFile {
		return fmt.Errorf("%s has %d bytes, the limit is %d", s.path, st.Size(), maxSecretsFile)
	}
	raw, err := textfile.ReadRaw(s.path)
	if err != nil {
		return err
	}
	secrets, err := parseSecrets(raw)
	if err != nil {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	s.secrets, s.loaded = secrets, nil
	if time.Since(st.ModTime()) > minTrustedAge {
		s.loaded = st
	}
	return nil
}

// parseSecrets parses the contents of a secrets file into secrets by application ID.
func parseSecrets(raw []byte) (map[string]string, error) {
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, line := range lines {
		fields := strings.Fields(line.Text)
		if len(fields) != 2 {
			// Never quote the line, which may contain a secret.
			return nil, fmt.Errorf("line %d is not \"<application id> <secret>\"", line.Number)
		}
		out[fields[0]] = fields[1]
	}
	return out, nil
}
