package shuffle

import (
	"fmt"
	"math"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/auth"
)

// secretEnv is the variable in which Spark's own launchers pass the secret.
const secretEnv = "_SPARK_AUTH_SECRET"

// never stands for a timeout that is turned off.
const never = 100 * 365 * 24 * time.Hour

// maxSASLBlock is the largest MaxEncryptedBlock that package auth takes.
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
	c.IdleTimeout = limit(p, sparkconf.ShuffleIdleTimeout, limit(p, sparkconf.NetworkTimeout, c.IdleTimeout, never), never)
	c.AuthTimeout = limit(p, sparkconf.AuthTimeout, limit(p, sparkconf.SASLTimeout, c.AuthTimeout, c.AuthTimeout), c.AuthTimeout)
	c.CleanerInterval = quantity(p, sparkconf.ShuffleCleanerInterval)
	c.IndexCacheBytes = limit(p, sparkconf.ShuffleIndexCacheSize, c.IndexCacheBytes, 0)
	c.MaxChunksInFlight = max(0, p.int(sparkconf.ShuffleMaxChunks))
	if c.MaxChunksInFlight == math.MaxInt64 { // Spark's value for "no limit"
		c.MaxChunksInFlight = 0
	}
	c.ReceiveBuffer = int(limit(p, sparkconf.ShuffleReceiveBuffer, 0, 0))
	c.SendBuffer = int(limit(p, sparkconf.ShuffleSendBuffer, 0, 0))
	p.extensions(&c)
	c.Auth = p.auth()
	p.tls(&c, props)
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

// extensions reads the keys that only this service has.
func (p *properties) extensions(c *Config) {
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
}

func (p *properties) auth() *auth.Config {
	if !p.bool(sparkconf.Authenticate) {
		return nil
	}
	c := &auth.Config{
		Crypto:            p.bool(sparkconf.Crypto),
		SASLFallback:      p.bool(sparkconf.SASLFallback),
		Legacy:            p.bool(sparkconf.ShuffleLegacyAuth),
		Cipher:            sparkconf.Cipher.GetOr(p.conf, auth.AESCTR),
		EngineVersion:     int(p.int(sparkconf.AuthEngineVersion)),
		AlwaysEncrypt:     p.bool(sparkconf.SASLAlwaysEncrypt),
		MaxEncryptedBlock: int(min(limit(p, sparkconf.SASLMaxBlockSize, sparkconf.SASLMaxBlockSize.DefaultValue(), 0), maxSASLBlock)),
	}
	for _, cipher := range []string{auth.AESCTR, auth.AESGCM} {
		if strings.EqualFold(c.Cipher, cipher) {
			c.Cipher = cipher
		}
	}
	var err error
	if c.Secrets, err = p.secrets(); err != nil {
		p.problem("%v", err)
	} else if err := c.Validate(); err != nil {
		p.problem("%v", err)
	}
	return c
}

// secrets combines the secret shared by all applications with the file of per-application secrets, which take
// precedence.
func (p *properties) secrets() (auth.Secrets, error) {
	common := sparkconf.AuthSecret.GetOr(p.conf, os.Getenv(secretEnv))
	if file := sparkconf.AuthSecretFile.Get(p.conf); file != "" && common == "" {
		raw, err := textfile.ReadRaw(file)
		if err != nil {
			return nil, fmt.Errorf("spark.authenticate.secret.file: %w", err)
		}
		common = sparkFileSecret(raw)
	}
	file := sparkconf.ShuffleSecretsFile.Get(p.conf)
	switch {
	case file != "":
		s, err := newSecretsFile(file, common)
		if err != nil {
			return nil, fmt.Errorf("spark.shuffle.service.secretsFile: %w", err)
		}
		return s.lookup, nil
	case common == "":
		return nil, fmt.Errorf("spark.authenticate is on but there is no secret; set spark.authenticate.secret, "+
			"spark.authenticate.secret.file, spark.shuffle.service.secretsFile or the environment variable %s", secretEnv)
	}
	return func(string) (string, bool) { return common, true }, nil
}

// properties reads sparkconf's keys by this service's rules, and collects all problems. Unlike a
// sparkconf.Reader, it treats a blank value as not set, and allows spaces before a unit.
type properties struct {
	conf     sparkconf.Conf
	problems []string
	warnings []string
}

func newProperties(values map[string]string) *properties {
	trimmed := make(map[string]string, len(values))
	for key, value := range values {
		if value = strings.TrimSpace(value); value != "" {
			trimmed[key] = value
		}
	}
	return &properties{conf: sparkconf.View(trimmed)}
}

func (p *properties) problem(format string, args ...any) {
	p.problems = append(p.problems, fmt.Sprintf(format, args...))
}

func (p *properties) warn(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

func (p *properties) bool(key *sparkconf.Property[bool]) bool {
	v, err := key.Get(p.conf)
	if err != nil {
		p.problem("%s is %q, must be true or false", key.Name, key.Raw(p.conf))
	}
	return v
}

func (p *properties) int(key *sparkconf.Property[int64]) int64 {
	least, most := key.Range()
	return p.intBetween(key, least, most)
}

func (p *properties) intBetween(key *sparkconf.Property[int64], least, most int64) int64 {
	n, err := key.Get(p.conf)
	switch {
	case !key.IsSet(p.conf), err == nil && n >= least && n <= most:
		return n
	case least == math.MinInt64:
		p.problem("%s is %q, must be a whole number", key.Name, key.Raw(p.conf))
	case most == math.MaxInt64:
		p.problem("%s is %q, must be a whole number from %d", key.Name, key.Raw(p.conf), least)
	default:
		p.problem("%s is %q, must be a whole number from %d to %d", key.Name, key.Raw(p.conf), least, most)
	}
	return key.DefaultValue()
}

var withUnit = regexp.MustCompile(`^\+?(-?[0-9]+)\s*([a-z]*)$`)

// limit reads a duration or a size for which Spark takes any number. It returns off for one that is zero, negative
// or too large to represent.
func limit[T ~int64](p *properties, key *sparkconf.Property[T], def, off T) T {
	if m := withUnit.FindStringSubmatch(strings.ToLower(key.Raw(p.conf))); m != nil && key.IsSet(p.conf) {
		_, knownUnit := key.Parse("1" + m[2])
		if n, ok := key.Parse(m[1] + m[2]); knownUnit && (!ok || n <= 0) {
			return off
		}
	}
	return quantityOr(p, key, def)
}

// quantity reads a positive duration or a size.
func quantity[T ~int64](p *properties, key *sparkconf.Property[T]) T {
	return quantityOr(p, key, key.DefaultValue())
}

func quantityOr[T ~int64](p *properties, key *sparkconf.Property[T], def T) T {
	if !key.IsSet(p.conf) {
		return def
	}
	v := strings.ToLower(key.Raw(p.conf))
	if n, ok := key.Parse(withUnit.ReplaceAllString(v, "$1$2")); ok && n > 0 {
		return n
	}
	p.problem("%s is %q, must be a positive whole number, optionally with one of the units %s",
		key.Name, v, strings.Join(key.Units(), " "))
	return def
}
