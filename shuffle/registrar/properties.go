package registrar

import (
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

// maxSecretFile is the maximum size, in bytes, of a file that holds a secret.
const maxSecretFile = 1 << 20

// FromProperties creates a Registrar from an application's spark.* properties:
// spark.authenticate, spark.authenticate.secret, spark.authenticate.secret.file
// (and .driver.file, which takes precedence, as in Spark),
// spark.authenticate.enableSaslEncryption, spark.network.crypto.enabled,
// .saslFallback, .cipher and .authEngineVersion, spark.network.auth.rpcTimeout.
// Errors never contain the secret. It ignores spark.ssl.rpc.*; see [TLSFromProperties].
func FromProperties(properties map[string]string) (*Registrar, error) {
	r := &sparkconf.Reader{Conf: sparkconf.New(properties)}
	authenticate := r.Bool(sparkconf.Authenticate)
	cfg := Config{Timeout: r.TimeOr(sparkconf.AuthTimeout, sparkconf.SASLTimeout.DefaultValue())}
	if authenticate {
		cfg.Crypto = r.Bool(sparkconf.Crypto)
		cfg.SASLFallback = r.Bool(sparkconf.SASLFallback)
		cfg.Encrypt = r.Bool(sparkconf.SASLEncryption)
		version, err := sparkconf.AuthEngineVersion.Get(r.Conf) // New checks its range
		r.Note(err)
		cfg.EngineVersion = int(version)
		cfg.Cipher = sparkconf.Cipher.Get(r.Conf)
		cfg.Secret, err = lookupSecret(r.Conf)
		r.Note(err)
	}
	if err := errors.Join(r.Errors...); err != nil {
		return nil, err
	}
	return New(cfg)
}

// lookupSecret returns the application's secret: the value of spark.authenticate.secret, or else the contents of the
// first secret file that is configured. As in Spark, the contents of a file are encoded in Base64.
func lookupSecret(conf sparkconf.Conf) (string, error) {
	if text, set := conf.Lookup(sparkconf.AuthSecret.Name); set {
		if text == "" {
			return "", errors.New("spark.authenticate.secret is empty")
		}
		return text, nil
	}
	for _, key := range []string{sparkconf.AuthSecretDriverFile.Name, sparkconf.AuthSecretFile.Name} {
		path, set := conf.Lookup(key)
		if !set {
			continue
		}
		raw, err := readSecretFile(path)
		if err != nil {
			return "", fmt.Errorf("%s: %w", key, err)
		}
		return base64.StdEncoding.EncodeToString(raw), nil
	}
	return "", errors.New("spark.authenticate is on but there is no secret; set spark.authenticate.secret or spark.authenticate.secret.file")
}

// readSecretFile returns the contents of the file at path, which must not be empty or exceed maxSecretFile.
func readSecretFile(path string) ([]byte, error) {
	raw, err := textfile.ReadPrefix(path, maxSecretFile+1)
	switch {
	case err != nil:
		return nil, err
	case len(raw) == 0:
		return nil, errors.New("the file is empty")
	case len(raw) > maxSecretFile:
		return nil, fmt.Errorf("the file is larger than %d bytes", maxSecretFile)
	}
	return raw, nil
}
