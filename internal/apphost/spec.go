package apphost

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// An application's specification is stored in the log as the client has sent it. The cluster's defaults are not part of
// it: each node fills them in when it creates the backend.

// ImageSparkHome is Spark's directory in the official Spark container images.
const ImageSparkHome = "/opt/spark"

// completedSpec is an application's specification with the cluster's defaults filled in.
type completedSpec struct {
	user            string                 // the OS user to store with the application; see user.go
	failoverTimeout time.Duration          // how long the driver may be silent
	fineGrained     bool                   // in fine-grained mode
	credentials     *mesosutil.Credentials // for Mesos; may be nil
	backend         backend.Config         // without the fields that Host.newBackend sets
}

// complete validates an application and fills in the cluster's defaults, without modifying a. The error is an
// *InvalidError.
func (c *Config) complete(a *api.Application) (*completedSpec, error) {
	if err := checkApplication(a); err != nil {
		return nil, err
	}
	conf := sparkconf.New(a.Properties)
	coarse, err := sparkconf.Coarse.Get(conf)
	if err != nil {
		return nil, invalidFrom(err, sparkconf.Coarse.Name)
	}
	if !coarse {
		if err := c.checkFine(conf); err != nil {
			return nil, err
		}
	}
	out := &completedSpec{user: cmp.Or(a.User, c.User), fineGrained: !coarse}
	if out.failoverTimeout, err = c.failoverTimeout(a, conf); err != nil {
		return nil, err
	}
	if out.credentials, err = credentialsOf(conf); err != nil {
		return nil, invalidProperty(mesosutil.CredentialsPrincipalKey, err.Error())
	}
	props := maps.Clone(a.Properties)
	if !sparkconf.Role.IsSet(conf) && c.Role != "" {
		props = conf.With(map[string]string{sparkconf.Role.Name: c.Role}).Map()
	}
	home := cmp.Or(a.SparkHome, c.SparkHome)
	if a.SparkHome == "" && sparkconf.DockerImage.Get(conf) != "" {
		home = ImageSparkHome
	}
	out.backend.Context = backend.Context{
		AppName: query.Redact(c.secretsIn(a.Properties).TextIfKnown(a.Name)), User: out.user, SparkHome: home,
		SparkVersion: a.SparkVersion,
		WebUIURL:     a.WebUIURL, DriverURL: a.DriverURL, Conf: props,
	}
	if on, _ := sparkconf.ShuffleService.Get(conf); on && c.Shuffle != nil {
		if out.backend.Shuffle, err = c.Shuffle(props); err != nil {
			return nil, invalidFrom(err, sparkconf.ShuffleService.Name)
		}
	}
	return out, nil
}

// checkFine rejects settings that fine-grained mode does not support.
func (c *Config) checkFine(conf sparkconf.Conf) error {
	if len(c.TaskExecutor) == 0 {
		return invalidProperty(sparkconf.Coarse.Name, "must be true: only coarse-grained backends are hosted")
	}
	const instead = "this is not supported in fine-grained mode; remove it, or set spark.mesos.coarse=true"
	for _, key := range []*sparkconf.Property[bool]{sparkconf.IOEncryption, sparkconf.ShuffleService} {
		if on, _ := key.Get(conf); on {
			return invalidProperty(key.Name, instead)
		}
	}
	for name := range sparkconf.ExecutorResources.Get(conf) {
		if strings.HasSuffix(name, ".amount") {
			return invalidProperty(sparkconf.ExecutorResources.Name+name, instead)
		}
	}
	return nil
}

// checkCheckpoint rejects a new application that explicitly asks for checkpointing, but cannot have it.
func checkCheckpoint(s *completedSpec) error {
	key, conf := sparkconf.Checkpoint, sparkconf.New(s.backend.Context.Conf)
	if on, _ := key.Get(conf); on && key.IsSet(conf) && s.fineGrained {
		return invalidProperty(key.Name,
			"Spark's fine-grained executors cannot reconnect to their agent; remove it, or set spark.mesos.coarse=true")
	}
	return nil
}

// failoverTimeout returns how long the driver of an application may be silent. The request's field takes precedence
// over Spark's property, and that over the cluster's default.
func (c *Config) failoverTimeout(a *api.Application, conf sparkconf.Conf) (time.Duration, error) {
	if a.FailoverTimeoutMs != 0 { // checkApplication has validated it
		return time.Duration(a.FailoverTimeoutMs) * time.Millisecond, nil
	}
	seconds, err := sparkconf.DriverFailoverTimeout.Get(conf)
	if err != nil {
		return 0, invalidFrom(err, sparkconf.DriverFailoverTimeout.Name)
	}
	if seconds == 0 { // Spark's default, which would kill the executors immediately
		return c.FailoverTimeout, nil
	}
	if !(seconds >= MinFailoverTimeout.Seconds() && seconds <= MaxFailoverTimeout.Seconds()) { // negated to reject NaN
		return 0, invalidProperty(sparkconf.DriverFailoverTimeout.Name,
			fmt.Sprintf("must lie between %v and %v", MinFailoverTimeout, MaxFailoverTimeout))
	}
	return time.Duration(seconds * float64(time.Second)), nil
}

// credentialsOf returns the Mesos credentials in an application's properties, or nil if it has none. It ignores the
// environment, which is the node's and not the driver's.
func credentialsOf(conf sparkconf.Conf) (*mesosutil.Credentials, error) {
	emptyEnv := func(string) (string, bool) { return "", false }
	return mesosutil.CredentialsFrom(conf.Lookup, emptyEnv)
}

// specification is an application as the log stores it: its content, including secrets, without its ID. The encoding
// must never change, because the bytes are compared to recognize a driver that registers the same application again.
type specification struct {
	api.Application
	Properties      map[string]string `json:"properties,omitempty"`
	FailoverTimeout time.Duration     `json:"failoverTimeout,omitempty"`
}

// encodeSpec returns the bytes to store for an application. It returns an *InvalidError if they exceed
// MaxSpecification.
func encodeSpec(a *api.Application) ([]byte, error) {
	s := specification{Application: *a, Properties: a.Properties, FailoverTimeout: time.Duration(a.FailoverTimeoutMs) * time.Millisecond}
	s.ID, s.FailoverTimeoutMs = "", 0
	spec, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode the application: %w", err)
	}
	if len(spec) > MaxSpecification {
		return nil, invalid("properties", "'properties' and the rest of the application have %d bytes together; at most %d are allowed",
			len(spec), MaxSpecification)
	}
	return spec, nil
}

// decodeSpec returns the specification that is stored with an application.
func decodeSpec(a *fsm.App) (*api.Application, error) {
	var s specification
	if err := json.Unmarshal(a.Spec, &s); err != nil {
		return nil, fmt.Errorf("specification of application %s: %w", a.ID, err)
	}
	s.ID, s.Application.Properties, s.FailoverTimeoutMs = a.ID, s.Properties, s.FailoverTimeout.Milliseconds()
	return &s.Application, nil
}
