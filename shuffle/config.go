package shuffle

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// Config configures a [Service]. Start from [DefaultConfig] or [FromProperties]: [New] rejects a limit of zero
// unless the field's comment gives zero a meaning.
type Config struct {
	// Addr is the TCP address for Spark's clients.
	Addr string
	// HTTPAddr serves /healthz and /metrics. If it is empty, HTTP is off.
	HTTPAddr string
	// DataDir stores the registrations; empty keeps them in memory only, so a restart
	// loses them.
	DataDir string

	// TLS lets clients use TLS on Addr; nil disables it.
	TLS *tls.Config
	// TLSRequired refuses clients without TLS.
	TLSRequired bool

	// Auth requires a handshake on every connection; nil disables authentication.
	Auth *AuthConfig
	// AllowUnauthenticated lets a service without Auth serve anyone. Otherwise, it listens only on loopback, and a Unix user
	// other than its own and root gets only the files of its own executors.
	AllowUnauthenticated bool
	// AuthTimeout is the time a new connection has to authenticate, and to complete a TLS handshake.
	AuthTimeout time.Duration
	// IdleTimeout closes a connection whose peer takes this long to start a request, to finish one, or to read any
	// more of a response.
	IdleTimeout time.Duration

	// CleanerInterval is how often to check for silent applications.
	CleanerInterval time.Duration
	// OrphanTimeout removes applications that were restored after a restart and have
	// not been active since; zero keeps them forever.
	OrphanTimeout time.Duration
	// OrphanUnregistered also applies OrphanTimeout to applications whose driver
	// never registered. Leave it off outside Mesos, where no driver registers.
	OrphanUnregistered bool
	// AllowedDirs, if not empty, restricts executors' local dirs to these directories. [New] resolves their symbolic links.
	AllowedDirs []string

	// IndexCacheBytes limits the memory for shuffle index files. With zero, none is cached.
	IndexCacheBytes int64
	// OpenFiles limits the shuffle files kept open between requests.
	OpenFiles int
	// SendfileBytes is the minimum size for sending a block with sendfile(2). Smaller
	// blocks are combined into one write, but never blocks of 64 KiB or more. With zero, none is combined.
	SendfileBytes int64

	// MaxConnections limits the number of open connections. Further ones are refused.
	MaxConnections int
	// MaxRequestBytes is the maximum frame size.
	MaxRequestBytes int64
	// MaxOpenChunks limits the chunks that a connection has requested but not yet
	// fetched.
	MaxOpenChunks int64
	// MaxChunksInFlight limits the chunks being sent across all connections. A connection that would exceed it is
	// closed (spark.shuffle.maxChunksBeingTransferred). Zero means no limit.
	MaxChunksInFlight int64
	// MemoryBytes limits the total memory of all connections. Half is for partly received large requests and for
	// large responses, and half for open streams.
	MemoryBytes int64
	// RegistrationBytes limits the memory for registrations.
	RegistrationBytes int64

	// ReceiveBuffer and SendBuffer are the socket buffer sizes. Zero selects the kernel's default.
	ReceiveBuffer, SendBuffer int
	// AccessLogEvery logs every n-th request, or none if it is zero. Failures are always logged, subject to a rate
	// limit.
	AccessLogEvery int
	// Log defaults to slog.Default().
	Log *slog.Logger
	// Now is the clock for application timeouts. The default advances only while the service is listening.
	Now func() time.Time

	// Warnings describes the properties that [FromProperties] found suspicious but did not reject. [New] logs them.
	Warnings []string

	secretsFile *secretsFile // the source of Auth.Secrets, if [FromProperties] has found such a file
}

// AuthConfig determines which of Spark's handshakes a service accepts. [FromProperties] fills it in. Its field Secrets is a
// [Secrets]; with only that set, the service accepts only SASL.
type AuthConfig = auth.Config

// Secrets is a func(appID string) (secret string, ok bool) that returns the shared secret of an application.
type Secrets = auth.Secrets

// DefaultConfig returns a configuration that listens on Spark's port on all addresses, keeps registrations in
// memory and has no authentication, so [New] refuses it until you set Auth, Addr or AllowUnauthenticated. Settings that
// also exist in Spark have Spark's defaults.
func DefaultConfig() Config {
	return Config{
		Addr:              ":" + sparkconf.ShufflePort.Default,
		AuthTimeout:       sparkconf.SASLTimeout.DefaultValue(),
		IdleTimeout:       sparkconf.NetworkTimeout.DefaultValue(),
		CleanerInterval:   sparkconf.ShuffleCleanerInterval.DefaultValue(),
		OrphanTimeout:     sparkconf.ShuffleOrphanTimeout.DefaultValue(),
		IndexCacheBytes:   sparkconf.ShuffleIndexCacheSize.DefaultValue(),
		OpenFiles:         int(sparkconf.ShuffleOpenFiles.DefaultValue()),
		SendfileBytes:     sparkconf.ShuffleSendfileMinSize.DefaultValue(),
		MaxConnections:    int(sparkconf.ShuffleMaxConnections.DefaultValue()),
		MaxRequestBytes:   sparkconf.ShuffleMaxRequestSize.DefaultValue(),
		MaxOpenChunks:     sparkconf.ShuffleMaxOpenChunks.DefaultValue(),
		MemoryBytes:       sparkconf.ShuffleRequestMemory.DefaultValue(),
		RegistrationBytes: sparkconf.ShuffleRegistrationsSize.DefaultValue(),
		AccessLogEvery:    int(sparkconf.ShuffleAccessLogEvery.DefaultValue()),
	}
}

// ErrConfig is wrapped by all errors about the configuration.
var ErrConfig = errors.New("shuffle service configuration")

// validate returns an error that wraps ErrConfig if a limit is not positive, or if the settings for TLS or
// authentication cannot work.
func (c *Config) validate() error {
	for _, v := range []struct {
		name string
		n    int64
	}{
		{"AuthTimeout", int64(c.AuthTimeout)}, {"IdleTimeout", int64(c.IdleTimeout)}, {"CleanerInterval", int64(c.CleanerInterval)},
		{"OpenFiles", int64(c.OpenFiles)}, {"MaxConnections", int64(c.MaxConnections)}, {"MaxRequestBytes", c.MaxRequestBytes},
		{"MaxOpenChunks", c.MaxOpenChunks}, {"MemoryBytes", c.MemoryBytes}, {"RegistrationBytes", c.RegistrationBytes},
	} {
		if v.n <= 0 {
			return fmt.Errorf("%w: %s is %d, must be positive", ErrConfig, v.name, v.n)
		}
	}
	if c.TLSRequired && c.TLS == nil {
		return fmt.Errorf("%w: TLSRequired is set, but TLS is nil", ErrConfig)
	}
	if host, _, err := net.SplitHostPort(c.Addr); (err != nil || !netutil.IsLoopback(host)) && c.Auth == nil && !c.AllowUnauthenticated {
		return fmt.Errorf("%w: other machines can reach %q, and anyone there could read shuffle files and have them deleted: set %s=true, "+
			"or allow it explicitly (--allow-unauthenticated, or Config.AllowUnauthenticated)", ErrConfig, c.Addr, sparkconf.Authenticate.Name)
	}
	if c.Auth != nil {
		if err := c.Auth.Validate(); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return nil
}

// maxLinks is how many symbolic links a path may contain, as in the kernel.
const maxLinks = 40

// withResolvedSymlinks returns each of dirs both as it is written and with its symbolic links resolved, which is the
// form in which Spark registers a directory. New applies it to Config.AllowedDirs.
func withResolvedSymlinks(dirs []string) (all []string) {
	for _, dir := range dirs {
		dir = filepath.Clean(dir)
		all = append(all, dir, resolveSymlinks(dir, maxLinks))
	}
	return slices.Compact(all)
}

// resolveSymlinks is filepath.EvalSymlinks for a path that may not exist until the first executor creates it. It
// resolves the part of path that exists, including a link whose target is missing, and keeps the rest as it is.
// linksLeft limits how many more such links it follows.
func resolveSymlinks(path string, linksLeft int) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	} else if !os.IsNotExist(err) || filepath.Dir(path) == path {
		return path
	}
	parent := resolveSymlinks(filepath.Dir(path), linksLeft)
	target, err := os.Readlink(path)
	switch {
	case err != nil || linksLeft == 0:
		return filepath.Join(parent, filepath.Base(path))
	case filepath.IsAbs(target):
		return resolveSymlinks(filepath.Clean(target), linksLeft-1)
	}
	return resolveSymlinks(filepath.Join(parent, target), linksLeft-1)
}
