package shuffle

import (
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
)

// sparkFileSecret is how Spark interprets spark.authenticate.secret.file: as
// the Base64 of the file's bytes.
func sparkFileSecret(raw []byte) string { return base64.StdEncoding.EncodeToString(raw) }

// secretsFile maps applications to secrets, with one "<application id>
// <secret>" per line. It is read again when it changes, so
// secrets of new applications need no restart.
type secretsFile struct {
	path   string
	common string // for applications not listed in the file; may be empty

	mu      sync.Mutex
	stamp   fileStamp
	secrets map[string]string
}

type fileStamp struct {
	mtime time.Time
	size  int64
}

// stampAge is how old the file's modification time must be before it is trusted. A more recent file may have
// changed again while it was being read.
const stampAge = 2 * time.Second

// maxSecretsFile is the maximum size of the file.
const maxSecretsFile = 16 << 20

func newSecretsFile(path, common string) (*secretsFile, error) {
	s := &secretsFile{path: path, common: common}
	return s, s.refresh()
}

// lookup implements auth.Secrets.
func (s *secretsFile) lookup(appID string) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.refresh() // if the file is damaged or missing, its last contents remain valid
	if secret, ok := s.secrets[appID]; ok {
		return secret, true
	}
	return s.common, s.common != ""
}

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
	if s.secrets = secrets; time.Since(stamp.mtime) > stampAge {
		s.stamp = stamp
	}
	return nil
}

func parseSecrets(raw []byte) (map[string]string, error) {
	lines, err := textfile.Lines(raw)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, line := range lines {
		fields := strings.Fields(line.Text)
		if len(fields) != 2 {
			return nil, fmt.Errorf("line %d is not \"<application id> <secret>\"", line.Number) // never quote the line: it may contain a secret
		}
		out[fields[0]] = fields[1]
	}
	return out, nil
}
