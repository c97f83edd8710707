package agent

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	mesostime "github.com/mesos/mesos-go/api/v1/lib/time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// MaxStatusBytes limits one encoded task status to 4 MiB. Only its data and
// message can be large.
const MaxStatusBytes = 4 << 20

// Config configures a Client. Most of it comes from the environment that the
// agent gives an executor (ConfigFromEnv). The ids and AgentEndpoint are
// required; the other fields have defaults.
type Config struct {
	FrameworkID, ExecutorID string
	AgentEndpoint           string // host:port
	// AgentProcess is the name of the agent at its endpoint, such as "slave(1)", because
	// several agents can share an endpoint. It may be empty if there is only one.
	AgentProcess string
	Sandbox      string // the executor's directory; not used by the client
	// Checkpoint is the framework's setting. If it is set, the executor outlives
	// its agent and waits RecoveryTimeout (default 15 min) for the next one,
	// retrying after random pauses of at most SubscriptionBackoffMax (default
	// 2 s).
	Checkpoint                              bool
	RecoveryTimeout, SubscriptionBackoffMax time.Duration
	// ShutdownGracePeriod is the time between the agent's SHUTDOWN and SIGKILL.
	// Default 5 s.
	ShutdownGracePeriod time.Duration
	// Token authenticates the executor if the agent requires it. It is a secret.
	Token string

	// TLS, if set, makes the client use https.
	TLS *tls.Config
	// Dialer connects to the agent. Default: TCP.
	Dialer mesosutil.Dialer
	// allowDowngrade lets the client fall back to plain HTTP if the agent does not speak TLS.
	allowDowngrade bool
	// unverified is true if the environment asks for TLS, but not for verification of the agent's certificate.
	unverified bool
	// Codec defaults to mesosutil.CodecProtobuf.
	Codec mesosutil.Codec
	// Logger defaults to slog.Default().
	Logger *slog.Logger
	// CallTimeout limits a call, and the wait for SUBSCRIBED. Default 10 s.
	CallTimeout time.Duration
	// RetryInterval is how long the client waits for the acknowledgement of an
	// accepted update before it sends the update again. It doubles with each
	// attempt up to 10 min. Default 10 s.
	RetryInterval time.Duration
	// MaxUnacknowledged and MaxUnacknowledgedBytes limit the updates that wait
	// for the agent; at the limit, Update blocks. Defaults 10000 and 8 MiB.
	MaxUnacknowledged, MaxUnacknowledgedBytes int
	// MaxRecordBytes limits one event on the wire. Default 64 MiB.
	MaxRecordBytes int
}

// ConfigFromEnv reads the MESOS_* variables that an agent sets for an executor;
// get is usually os.Getenv. Errors wrap ErrConfig and name every missing or
// malformed variable, but never contain the token.
//
// With LIBPROCESS_SSL_ENABLED, the client uses TLS as Mesos' own executors do. It
// presents the certificate in LIBPROCESS_SSL_CERT_FILE, and verifies the agent's
// certificate only if a variable such as LIBPROCESS_SSL_VERIFY_SERVER_CERT says so.
// If you set RootCAs in the result's TLS, the agent is always verified against them,
// and the client never falls back to plain HTTP.
func ConfigFromEnv(get func(string) string) (Config, error) {
	// The two helpers below collect their complaints in problems, so that one error can list them all.
	var problems []string
	requiredText := func(name string) string {
		value := get(name)
		if value == "" {
			problems = append(problems, name+" is not set")
		}
		return value
	}
	requiredDuration := func(name string) time.Duration {
		text := requiredText(name)
		if text == "" {
			return 0
		}
		d, err := mesostime.ParseDuration(text)
		if err != nil || d < 0 {
			problems = append(problems, fmt.Sprintf("%s=%q is not a duration such as 2secs", name, text))
		}
		return d
	}
	c := Config{
		FrameworkID:         requiredText("MESOS_FRAMEWORK_ID"),
		ExecutorID:          requiredText("MESOS_EXECUTOR_ID"),
		AgentEndpoint:       requiredText("MESOS_AGENT_ENDPOINT"),
		Sandbox:             requiredText("MESOS_SANDBOX"),
		ShutdownGracePeriod: requiredDuration("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD"),
		Token:               get("MESOS_EXECUTOR_AUTHENTICATION_TOKEN"),
	}
	if process, _, found := strings.Cut(get("MESOS_SLAVE_PID"), "@"); found {
		c.AgentProcess = process
	}
	if text := get("MESOS_CHECKPOINT"); text != "" {
		var err error
		if c.Checkpoint, err = strconv.ParseBool(text); err != nil {
			problems = append(problems, fmt.Sprintf("MESOS_CHECKPOINT=%q is neither 0 nor 1", text))
		}
	}
	if c.Checkpoint {
		c.RecoveryTimeout = requiredDuration("MESOS_RECOVERY_TIMEOUT")
		c.SubscriptionBackoffMax = requiredDuration("MESOS_SUBSCRIPTION_BACKOFF_MAX")
	}
	if len(problems) > 0 {
		return Config{}, fmt.Errorf("%w: %s: a Mesos agent sets these when it starts an executor", ErrConfig, strings.Join(problems, "; "))
	}
	if err := c.readTLS(get); err != nil {
		return Config{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return c, nil
}

// withDefaults returns c with each unset field set to its default.
func (c Config) withDefaults() Config {
	c.RecoveryTimeout = cmp.Or(c.RecoveryTimeout, 15*time.Minute)
	c.SubscriptionBackoffMax = cmp.Or(c.SubscriptionBackoffMax, 2*time.Second)
	c.ShutdownGracePeriod = cmp.Or(c.ShutdownGracePeriod, 5*time.Second)
	c.Codec = cmp.Or(c.Codec, mesosutil.CodecProtobuf)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.CallTimeout = cmp.Or(c.CallTimeout, 10*time.Second)
	c.RetryInterval = cmp.Or(c.RetryInterval, 10*time.Second)
	c.MaxUnacknowledged = cmp.Or(c.MaxUnacknowledged, 10_000)
	c.MaxUnacknowledgedBytes = cmp.Or(c.MaxUnacknowledgedBytes, 8<<20)
	c.MaxRecordBytes = cmp.Or(c.MaxRecordBytes, 64<<20)
	return c
}

// validate returns an error that wraps ErrConfig if c is unusable. It expects the defaults to have been applied.
func (c Config) validate() error {
	for name, d := range map[string]time.Duration{
		"RecoveryTimeout": c.RecoveryTimeout, "SubscriptionBackoffMax": c.SubscriptionBackoffMax,
		"ShutdownGracePeriod": c.ShutdownGracePeriod, "CallTimeout": c.CallTimeout, "RetryInterval": c.RetryInterval,
	} {
		if d < 0 {
			return fmt.Errorf("%w: %s is %v", ErrConfig, name, d)
		}
	}
	switch {
	case c.FrameworkID == "" || c.ExecutorID == "":
		return fmt.Errorf("%w: the framework ID and the executor ID are required", ErrConfig)
	case c.AgentEndpoint == "" || strings.ContainsAny(c.AgentEndpoint, "/?#@ "):
		return fmt.Errorf("%w: agent endpoint %q is not host:port", ErrConfig, c.AgentEndpoint)
	case strings.ContainsAny(c.AgentProcess, "/?#@ "):
		return fmt.Errorf("%w: agent process %q is not a name such as slave(1)", ErrConfig, c.AgentProcess)
	case c.MaxUnacknowledged < 1 || c.MaxUnacknowledgedBytes < 1 || c.MaxRecordBytes < 1:
		return fmt.Errorf("%w: limits must be positive", ErrConfig)
	}
	return nil
}
