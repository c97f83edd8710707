package shuffle

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile/textfile"
)

// secretsFile provides the secrets in spark.shuffle.service.secretsFile, which has one "<application id> <secret>" per
// line. The file is read again when it changes, so secrets of new applications need no restart. A secretsFile is safe
// for concurrent use.
type secretsFile struct {
	path   string
	shared string // the secret of applications that the file does not list; may be empty

	mu      sync.Mutex        // guards the fields below
	stamp   fileStamp         // while the file has this stamp, it is not read again
	secrets map[string]string // by application ID
}

// fileStamp identifies a version of a file's contents.
type fileStamp struct {
	mtime time.Time
	size  int64
}

// minStampAge is how old the file's modification time must be before its stamp is trusted. A more recent file may have
// changed again while it was being read, so the next lookup reads it again.
const minStampAge = 2 * time.Second

// maxSecretsFile is the maximum size of the secrets file, in bytes.
const maxSecretsFile = 16 << 20

// newSecretsFile reads the file at path for the first time. Unlike later reads, this one reports its error.
func newSecretsFile(path, shared string) (*secretsFile, error) {
	s := &secretsFile{path: path, shared: shared}
	return s, s.refresh()
}

// lookup implements auth.Secrets. It returns the application's own secret if the file lists one, and otherwise the
// shared one.
func (s *secretsFile) lookup(appID string) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.refresh() // if the file is damaged or missing, its last contents remain valid
	if secret, ok := s.secrets[appID]; ok {
		return secret, true
	}
	return s.shared, s.shared != ""
}

// refresh reads the file if it has changed. It rejects a file that is accessible to users other than its owner and
// group. After an error, s is unchanged. The caller must hold s.mu, or have exclusive access to s.
func (s *secretsFile) refresh() error {
	st, err := os.Stat(s.path)
	if err != nil {
		return err
	}
	stamp := fileStamp{st.ModTime(), st.Size()}
	if stamp == s.stamp {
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
	s.secrets = secrets
	if time.Since(stamp.mtime) > minStampAge {
		s.stamp = stamp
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
