package mesosutil

import (
	"encoding"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
)

const (
	// maxCredentialFileBytes limits the size of a file that holds a principal or a secret.
	maxCredentialFileBytes = 64 << 10
	// redacted is printed in place of the secret.
	redacted = "[redacted]"
)

// Keys and environment variables that CredentialsFrom reads.
const (
	CredentialsPrincipalKey     = "spark.mesos.principal"
	CredentialsPrincipalFileKey = "spark.mesos.principal.file"
	CredentialsPrincipalEnv     = "SPARK_MESOS_PRINCIPAL"
	CredentialsPrincipalFileEnv = "SPARK_MESOS_PRINCIPAL_FILE"
	CredentialsSecretKey        = "spark.mesos.secret"
	CredentialsSecretFileKey    = "spark.mesos.secret.file"
	CredentialsSecretEnv        = "SPARK_MESOS_SECRET"
	CredentialsSecretFileEnv    = "SPARK_MESOS_SECRET_FILE"
)

// Credentials are a principal and, if the master requires one, its secret, sent
// as HTTP basic authentication. The secret is omitted wherever credentials are
// printed, logged or encoded.
type Credentials struct {
	principal string
	secret    string
}

// Credentials implements these interfaces so that logs and encoders never show the secret.
var (
	_ fmt.Stringer           = Credentials{}
	_ slog.LogValuer         = Credentials{}
	_ encoding.TextMarshaler = Credentials{}
)

// NewCredentials checks and stores the principal and the secret. An empty
// secret tells Mesos who the framework is without proving it. The principal
// must not be empty or contain ':' (which ends it in basic authentication), and
// neither may contain control characters. Errors wrap ErrCredentials.
func NewCredentials(principal, secret string) (*Credentials, error) {
	switch {
	case principal == "" && secret != "":
		return nil, fmt.Errorf("%w; %s must be configured when %s is set", ErrCredentials, CredentialsPrincipalKey, CredentialsSecretKey)
	case principal == "":
		return nil, fmt.Errorf("%w; the principal is empty", ErrCredentials)
	case strings.Contains(principal, ":"):
		return nil, fmt.Errorf("%w; the principal contains ':', which HTTP basic authentication does not allow", ErrCredentials)
	case !utf8.ValidString(principal), strings.ContainsFunc(principal, unicode.IsControl):
		return nil, fmt.Errorf("%w; the principal is not plain UTF-8 text", ErrCredentials)
	case !utf8.ValidString(secret), strings.ContainsFunc(secret, unicode.IsControl):
		return nil, fmt.Errorf("%w; the secret is not plain UTF-8 text", ErrCredentials)
	}
	return &Credentials{principal: principal, secret: secret}, nil
}

// CredentialsFrom finds the credentials as Spark does. The principal is the
// first that exists of: the key spark.mesos.principal, the variable
// SPARK_MESOS_PRINCIPAL, the file named by spark.mesos.principal.file, and the
// file named by SPARK_MESOS_PRINCIPAL_FILE. The same applies to the secret. It
// returns nil if there are none.
//
// A byte order mark and one newline at the end of a file are removed; Spark
// makes them part of the value, which no master accepts. A file has no
// comments, so a secret may start with #. An empty value counts as missing, but an
// empty file is an error. conf and env return a value and whether it is set,
// like os.LookupEnv. Errors wrap ErrCredentials.
func CredentialsFrom(conf, env func(string) (string, bool)) (*Credentials, error) {
	principal, err := lookupCredential(conf, env,
		CredentialsPrincipalKey, CredentialsPrincipalEnv, CredentialsPrincipalFileKey, CredentialsPrincipalFileEnv)
	if err != nil {
		return nil, err
	}
	secret, err := lookupCredential(conf, env,
		CredentialsSecretKey, CredentialsSecretEnv, CredentialsSecretFileKey, CredentialsSecretFileEnv)
	if err != nil {
		return nil, err
	}
	if principal == "" && secret == "" {
		return nil, nil
	}
	return NewCredentials(principal, secret)
}

// lookupCredential returns the principal or the secret from the first source that is set and not empty: the property
// key, the environment variable, the file that the property fileKey names, or the file that fileVariable names. It
// returns "" if there is none.
func lookupCredential(conf, env func(string) (string, bool), key, variable, fileKey, fileVariable string) (string, error) {
	if v, ok := conf(key); ok && v != "" {
		return v, nil
	}
	if v, ok := env(variable); ok && v != "" {
		return v, nil
	}
	if path, ok := conf(fileKey); ok && path != "" {
		return readCredentialFile(fileKey, path)
	}
	if path, ok := env(fileVariable); ok && path != "" {
		return readCredentialFile(fileVariable, path)
	}
	return "", nil
}

// readCredentialFile returns the contents of the file at path, without a byte order mark and a final newline. setting
// is the property or variable that named the file, for error messages.
func readCredentialFile(setting, path string) (string, error) {
	raw, err := textfile.ReadPrefix(path, maxCredentialFileBytes+1)
	if err != nil {
		return "", fmt.Errorf("%w; %s: %w", ErrCredentials, setting, err)
	}
	if len(raw) > maxCredentialFileBytes {
		return "", fmt.Errorf("%w; %s: %s has more than %d bytes", ErrCredentials, setting, path, maxCredentialFileBytes)
	}
	value := strings.TrimSuffix(string(textfile.Normalize(raw)), "\n")
	if value == "" {
		return "", fmt.Errorf("%w; %s: %s is empty", ErrCredentials, setting, path)
	}
	return value, nil
}

// Principal returns the name to authenticate as, or "" if c is nil.
func (c *Credentials) Principal() string {
	if c == nil {
		return ""
	}
	return c.principal
}

// Secret returns the secret in the clear, for a task that needs it, or "" if c is nil.
func (c *Credentials) Secret() string {
	if c == nil {
		return ""
	}
	return c.secret
}

// String returns the principal, followed by a placeholder for the secret.
func (c Credentials) String() string { return c.principal + ":" + redacted }

// Format prevents every verb of fmt from printing the secret.
func (c Credentials) Format(s fmt.State, _ rune) { _, _ = io.WriteString(s, c.String()) }

// LogValue prevents slog from printing the secret.
func (c Credentials) LogValue() slog.Value { return slog.StringValue(c.String()) }

// MarshalText prevents encoders from writing the secret.
func (c Credentials) MarshalText() ([]byte, error) { return []byte(c.String()), nil }
