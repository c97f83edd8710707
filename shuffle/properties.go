package shuffle

import (
	"encoding/base64"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/auth"
)

// secretEnv is the variable in which Spark's own launchers pass the secret.
const secretEnv = "_SPARK_AUTH_SECRET"

// noTimeout, which is about a century, stands for a timeout that is turned off.
const noTimeout = 100 * 365 * 24 * time.Hour

// maxSASLBlock is the largest value that package auth accepts for Config.MaxEncryptedBlock.
const maxSASLBlock = 1 << 20

// FromProperties applies Spark's settings, and this service's extensions, to [DefaultConfig]. It ignores unrelated
// keys, because the file is usually spark-defaults.conf. The error wraps [ErrConfig] and lists every invalid value
// with its key.
func FromProperties(props map[string]string) (Config, error) {
	c := DefaultConfig()
	p := newProperties(props)
	if sparkconf.ShufflePort.IsSet(p.conf) {
		port := p.intBetween(sparkconf.ShufflePort, 0, math.MaxUint16) // 0 picks a free port
		c.Addr = net.JoinHostPort("", strconv.FormatInt(port, 10))
	}
	// Each timeout has a specific property, which defaults to a more general one. AuthTimeout cannot be turned off.
	networkTimeout := quantityOrOff(p, sparkconf.NetworkTimeout, c.IdleTimeout, noTimeout)
	c.IdleTimeout = quantityOrOff(p, sparkconf.ShuffleIdleTimeout, networkTimeout, noTimeout)
	saslTimeout := quantityOrOff(p, sparkconf.SASLTimeout, c.AuthTimeout, c.AuthTimeout)
	c.AuthTimeout = quantityOrOff(p, sparkconf.AuthTimeout, saslTimeout, c.AuthTimeout)
	c.CleanerInterval = quantity(p, sparkconf.ShuffleCleanerInterval)
	c.IndexCacheBytes = quantityOrOff(p, sparkconf.ShuffleIndexCacheSize, c.IndexCacheBytes, 0)
	c.MaxChunksInFlight = max(0, p.int(sparkconf.ShuffleMaxChunks))
	if c.MaxChunksInFlight == math.MaxInt64 { // Spark's value for "no limit"
		c.MaxChunksInFlight = 0
	}
	c.ReceiveBuffer = int(quantityOrOff(p, sparkconf.ShuffleReceiveBuffer, 0, 0))
	c.SendBuffer = int(quantityOrOff(p, sparkconf.ShuffleSendBuffer, 0, 0))

	// Spark's own service does not have these properties.
	c.OrphanTimeout = quantity(p, sparkconf.ShuffleOrphanTimeout)
	c.OrphanUnregistered = p.bool(sparkconf.ShuffleOrphanUnregistered)
	c.AllowedDirs = sparkconf.ShuffleAllowedDirs.Get(p.conf)
	c.OpenFiles = int(p.int(sparkconf.ShuffleOpenFiles))
	c.SendfileBytes = quantity(p, sparkconf.ShuffleSendfileMinSize)
	c.MaxConnections = int(p.int(sparkconf.ShuffleMaxConnections))
	c.MaxRequestBytes = quantity(p, sparkconf.ShuffleMaxRequestSize)
	c.MaxOpenChunks = p.int(sparkconf.ShuffleMaxOpenChunks)
	c.MemoryBytes = quantity(p, sparkconf.ShuffleRequestMemory)
	c.RegistrationBytes = quantity(p, sparkconf.ShuffleRegistrationsSize)
	c.AccessLogEvery = int(p.int(sparkconf.ShuffleAccessLogEvery))

	c.Auth, c.secretsFile = p.readAuth()
	c.TLS, c.TLSRequired = p.readTLS(props)
	for _, m := range sparkconf.ShuffleMisspellings(p.conf) {
		if m.Meant == "" {
			p.warn("unknown property %s; check the spelling", m.Name)
		} else {
			p.warn("unknown property %s; did you mean %s?", m.Name, m.Meant)
		}
	}
	c.Warnings = p.warnings
	if len(p.problems) > 0 {
		slices.Sort(p.problems)
		return c, fmt.Errorf("%w: %s", ErrConfig, strings.Join(p.problems, "; "))
	}
	return c, nil
}

// readAuth returns the settings for authentication, and the secrets file that they use, if any. Both are nil if spark.authenticate is off.
func (p *properties) readAuth() (*auth.Config, *secretsFile) {
	if !p.bool(sparkconf.Authenticate) {
		return nil, nil
	}
	maxBlock := quantityOrOff(p, sparkconf.SASLMaxBlockSize, sparkconf.SASLMaxBlockSize.DefaultValue(), 0)
	c := &auth.Config{
		Crypto:            p.bool(sparkconf.Crypto),
		SASLFallback:      p.bool(sparkconf.SASLFallback),
		Legacy:            p.bool(sparkconf.ShuffleLegacyAuth),
		Cipher:            sparkconf.Cipher.GetOr(p.conf, auth.AESCTR),
		EngineVersion:     int(p.int(sparkconf.AuthEngineVersion)),
		AlwaysEncrypt:     p.bool(sparkconf.SASLAlwaysEncrypt),
		MaxEncryptedBlock: int(min(maxBlock, maxSASLBlock)),
	}
	// Accept the name of the cipher regardless of upper or lower case.
	for _, cipher := range []string{auth.AESCTR, auth.AESGCM} {
		if strings.EqualFold(c.Cipher, cipher) {
			c.Cipher = cipher
		}
	}
	secrets, file, err := p.readSecrets()
	c.Secrets = secrets
	if err != nil {
		p.addProblem("%v", err)
	} else if err := c.Validate(); err != nil {
		p.addProblem("%v", err)
	}
	return c, file
}

// readSecrets returns the function that looks up an application's secret, and the secrets file that it reads, if any.
// An entry in that file takes precedence over the secret that all applications share. The shared secret is the first
// that is set of spark.authenticate.secret, the variable secretEnv and spark.authenticate.secret.file.
func (p *properties) readSecrets() (auth.Secrets, *secretsFile, error) {
	shared := sparkconf.AuthSecret.GetOr(p.conf, os.Getenv(secretEnv))
	if file := sparkconf.AuthSecretFile.Get(p.conf); file != "" && shared == "" {
		raw, err := textfile.ReadRaw(file)
		if err != nil {
			return nil, nil, fmt.Errorf("spark.authenticate.secret.file: %w", err)
		}
		shared = base64.StdEncoding.EncodeToString(raw) // as in Spark
	}
	file := sparkconf.ShuffleSecretsFile.Get(p.conf)
	switch {
	case file != "":
		s, err := newSecretsFile(file, shared)
		if err != nil {
			return nil, nil, fmt.Errorf("spark.shuffle.service.secretsFile: %w", err)
		}
		return s.lookup, s, nil
	case shared == "":
		return nil, nil, fmt.Errorf("spark.authenticate is on but there is no secret; set spark.authenticate.secret, "+
			"spark.authenticate.secret.file, spark.shuffle.service.secretsFile or the environment variable %s", secretEnv)
	}
	return func(string) (string, bool) { return shared, true }, nil, nil
}
