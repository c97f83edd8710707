package node

import (
	"fmt"
	"os"
	"slices"
)

// Exposed warns of secrets that every user of this host can read.
func (c Config) Exposed() (warnings []string) {
	files := []string{c.REST.TLS.KeyFile, c.WebTLS.KeyFile, c.REST.Auth.TokenFile, c.EncryptionKeyFile}
	if c.RaftTLS != nil {
		files = append(files, c.RaftTLS.KeyFile)
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		if st, err := os.Stat(file); err == nil && st.Mode().Perm()&0o004 != 0 {
			warnings = append(warnings, fmt.Sprintf("every user of this host can read %s; run 'chmod o= %s'", file, file))
		}
	}
	return warnings
}
