package loadgen

import (
	"cmp"
	"crypto/tls"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Mode selects which requests the clients send.
type Mode string

// The modes.
const (
	Submit Mode = "submit" // only submissions
	Status Mode = "status" // only status queries, for Config.IDs
	Mixed  Mode = "mixed"  // both, in the ratio that Config.StatusShare sets
)

// The upper limits of a run.
const (
	maxClients    = 4096
	maxCount      = 5_000_000
	maxDuration   = time.Hour
	maxProperties = 10_000
	maxRate       = 1_000_000
)

// Config configures a load of submissions and status queries. It needs a Count or a
// Duration.
type Config struct {
	Load
	// Servers are base URLs, http://host:port or https://host:port. Client k starts
	// with server k modulo their number, and moves on to the next one when a
	// connection breaks.
	Servers []string
	// AnyHost allows servers that are not on the loopback interface. It is off by default, so that a mistyped address
	// cannot put load on somebody else's server.
	AnyHost bool
	Mode    Mode // default Submit

	CloseConnections bool // use a new connection per request, as spark-submit does
	// Properties is the number of Spark properties in a submission. Default 25; the
	// required ones are always sent.
	Properties int
	// Extra contains properties to add to each submission, not counted in Properties.
	Extra map[string]string
	// IdempotencyKeys sends a unique key with each submission.
	IdempotencyKeys bool
	// StatusShare is the fraction of status queries in Mixed mode, 0 to 1. Each client asks about its own submissions.
	StatusShare float64
	IDs         []string // the submissions to query in Status mode
	Stale       bool     // use consistency=stale for status queries
	// Token is sent as "Authorization: Bearer".
	Token   string
	TLS     *tls.Config   // for https; nil trusts the system's CAs
	Timeout time.Duration // per request; default 30 s

	// Set by withDefaults.
	urls       []*url.URL // Servers, parsed
	submission []byte     // the body of every submission
}

// withDefaults validates c, and returns a copy with its defaults and its unexported fields filled in. An unset Count or
// Duration becomes the upper limit, so every run ends.
func (c Config) withDefaults() (_ Config, err error) {
	if c.Duration == 0 && c.Count == 0 {
		return c, errors.New("set a number of requests or a duration")
	}
	c.Mode = cmp.Or(c.Mode, Submit)
	c.Clients = cmp.Or(c.Clients, 1)
	c.Properties = cmp.Or(c.Properties, usualCount)
	c.Timeout = cmp.Or(c.Timeout, 30*time.Second)
	c.Duration = cmp.Or(c.Duration, maxDuration)
	c.Count = cmp.Or(c.Count, maxCount)
	c.urls, err = c.parseServers()
	if err := errors.Join(c.checkNumbers(), c.checkMode(), err); err != nil {
		return c, err
	}
	c.submission, err = c.submissionBody()
	return c, err
}

// checkNumbers returns an error for every numeric setting that is out of range.
func (c Config) checkNumbers() error {
	var errs []error
	checkRange := func(name string, v, lo, hi float64) {
		if !(v >= lo && v <= hi) { // negated, so that NaN is out of range too
			errs = append(errs, fmt.Errorf("%s %v: must be between %v and %v", name, v, lo, hi))
		}
	}
	checkRange("clients", float64(c.Clients), 1, maxClients)
	checkRange("count", float64(c.Count), 1, maxCount)
	checkRange("duration in seconds", c.Duration.Seconds(), 0.001, maxDuration.Seconds())
	checkRange("rate", c.Rate, 0, maxRate)
	checkRange("properties", float64(c.Properties), 0, maxProperties)
	checkRange("timeout in seconds", c.Timeout.Seconds(), 0.001, maxDuration.Seconds())
	checkRange("status share", c.StatusShare, 0, 1)
	return errors.Join(errs...)
}

func (c Config) checkMode() error {
	switch {
	case !slices.Contains([]Mode{Submit, Status, Mixed}, c.Mode):
		return fmt.Errorf("mode %q: must be %s, %s or %s", c.Mode, Submit, Status, Mixed)
	case c.Mode == Status && len(c.IDs) == 0:
		return errors.New("status queries need ids")
	}
	return nil
}

// parseServers parses c.Servers. It rejects servers that must not get load, and a token that cannot be sent to them.
func (c Config) parseServers() (urls []*url.URL, _ error) {
	if len(c.Servers) == 0 {
		return nil, errors.New("set a server, such as http://127.0.0.1:7077")
	}
	if strings.ContainsAny(c.Token, "\r\n") {
		return nil, errors.New("the token contains a line break")
	}
	for _, s := range c.Servers {
		u, err := url.Parse(s)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
			return nil, fmt.Errorf("server %q: must be http://host:port, with an optional path prefix", s)
		}
		if !c.AnyHost && !netutil.IsLoopback(u.Hostname()) {
			return nil, fmt.Errorf("server %s is not on this machine; add --any-host if you really want to put load on it", s)
		}
		urls = append(urls, u)
	}
	return urls, nil
}

// usualCount is the default number of properties: those that spark-submit always sends, plus usualProperties.
const usualCount = 25

// usualProperties are typical of a team's spark-defaults.conf. None of them keeps a shell command from running.
//
//go:embed usual.conf
var usualProperties string

// UsualSubmission returns the JSON of a submission with the default number of properties.
func UsualSubmission() ([]byte, error) {
	return Config{Properties: usualCount, urls: []*url.URL{{Host: "127.0.0.1:7077"}}}.submissionBody()
}

// submissionBody returns the JSON of a submission like spark-submit's, padded to the configured number of properties.
func (c Config) submissionBody() ([]byte, error) {
	props := map[string]string{
		sparkconf.AppName.Name:    "load",
		sparkconf.Supervise.Name:  "false",
		sparkconf.Jars.Name:       "file:///srv/jobs/app.jar",
		sparkconf.Master.Name:     "mesos://" + c.urls[0].Host,
		sparkconf.DeployMode.Name: "cluster",
	}
	for line := range strings.Lines(usualProperties) {
		if key, value, _ := strings.Cut(strings.TrimSpace(line), " "); len(props) < c.Properties {
			props[key] = value
		}
	}
	for i := len(props); i < c.Properties; i++ {
		props[fmt.Sprintf("spark.load.key%03d", i)] = fmt.Sprintf("value-%03d", i)
	}
	maps.Copy(props, c.Extra)
	resource := "file:///srv/jobs/app.jar"
	if c.Extra[sparkconf.DriverCommand.Name] != "" {
		resource = "" // a shell command needs no jar, and agents would try to fetch it
	}
	return json.Marshal(map[string]any{
		"action":               "CreateSubmissionRequest",
		"appArgs":              []string{"10"},
		"appResource":          resource,
		"clientSparkVersion":   "3.5.1",
		"environmentVariables": map[string]string{"SPARK_ENV": "1"},
		"mainClass":            "org.example.App",
		"sparkProperties":      props,
	})
}
