package apphost

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file validates what clients send: the registration of an application, and the values in later requests.

// The limits on the registration of an application, and on the requests that change one.
const (
	// MinFailoverTimeout and MaxFailoverTimeout limit the failover timeout that an application may
	// request.
	MinFailoverTimeout = time.Second
	MaxFailoverTimeout = 30 * 24 * time.Hour
	// MaxSpecification is the maximum size of an application, including its properties, in bytes.
	MaxSpecification = 256 << 10

	maxProperties  = 5000
	maxPropertyKey = 1024   // bytes
	maxKills       = 10_000 // executors in one request
	maxExecutorID  = 64     // bytes
	maxExclusion   = 366 * 24 * time.Hour
)

// localFileProperties are the properties that name files on the driver's host. They are rejected, because a backend
// would read those files from a node's disk instead.
var localFileProperties = []string{
	mesosutil.CredentialsPrincipalFileKey, mesosutil.CredentialsSecretFileKey,
	sparkconf.AuthSecretFile.Name, sparkconf.AuthSecretDriverFile.Name,
}

// checkApplication validates the fields of a registration that do not depend on the node's configuration.
// Config.complete and the backend check the rest. The error is an *InvalidError.
func checkApplication(a *api.Application) error {
	timeoutMs := a.FailoverTimeoutMs
	switch {
	case a.ID != "" && !isValidID(a.ID):
		return invalid("id", "'id' must have 1 to 200 letters, digits, '.', '_' or '-', and start with a letter or digit")
	case strings.Contains(a.ID, "-retry-"):
		return invalid("id", "'id' must not contain '-retry-', which marks the later attempts of a driver")
	case strings.TrimSpace(a.Name) == "":
		return invalid("name", "'name' is missing")
	case a.DriverURL == "":
		return invalid("driverUrl", "'driverUrl' is missing: executors register with the driver there")
	case strings.ContainsFunc(a.User, func(r rune) bool { return r <= ' ' || r == ':' || r == '/' }):
		return invalid("user", "'user' must not contain spaces, control characters, ':' or '/'")
	case a.SparkVersion != "" && !looksLikeVersion(a.SparkVersion):
		return invalid("sparkVersion", "'sparkVersion' must be a version such as 3.5.1")
	case a.WebUIURL != "" && !isValidWebURL(a.WebUIURL):
		return invalid("webUiUrl", "'webUiUrl' must be an http or https URL, without a user")
	case timeoutMs != 0 && (timeoutMs < MinFailoverTimeout.Milliseconds() || timeoutMs > MaxFailoverTimeout.Milliseconds()):
		return invalid("failoverTimeoutMs", "'failoverTimeoutMs' must be 0 for the default, or between %d and %d",
			MinFailoverTimeout.Milliseconds(), MaxFailoverTimeout.Milliseconds())
	}
	for _, f := range []struct {
		name, value string
		maxBytes    int
	}{
		{"name", a.Name, 1024}, {"sparkVersion", a.SparkVersion, 64}, {"sparkHome", a.SparkHome, 4096},
		{"user", a.User, 255}, {"webUiUrl", a.WebUIURL, 2048},
	} {
		if err := checkText(f.name, f.value, f.maxBytes); err != nil {
			return err
		}
	}
	return checkProperties(a.Properties)
}

// isValidID reports whether id has 1 to 200 letters, digits, '.', '_' or '-', and starts with a letter or a digit.
func isValidID(id string) bool {
	if id == "" || len(id) > 200 || strings.ContainsRune("._-", rune(id[0])) {
		return false
	}
	return strings.Trim(id, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == ""
}

// isValidWebURL reports whether text is an http or https URL with a host and without credentials.
func isValidWebURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil
}

// checkText rejects a value that is longer than maxBytes, has control characters, or is not UTF-8. field names it in
// the error.
func checkText(field, value string, maxBytes int) error {
	switch {
	case len(value) > maxBytes:
		return invalid(field, "'%s' is longer than %d bytes", field, maxBytes)
	case strings.ContainsFunc(value, unicode.IsControl) || !utf8.ValidString(value):
		return invalid(field, "'%s' contains a control character, or is not UTF-8", field)
	}
	return nil
}

// checkHost rejects a value that cannot be a host name. field names it in the error.
func checkHost(field, host string) error {
	forbidden := func(r rune) bool { return r <= ' ' || r == 0x7f || r == '/' || r == '\\' }
	if host == "" || len(host) > 255 || strings.ContainsFunc(host, forbidden) {
		return invalid(field, "'%s': %.200q is not a host name (1 to 255 bytes, no blank, no slash)", field, host)
	}
	return nil
}

// checkProperties validates the properties. Its errors never contain a value.
func checkProperties(properties map[string]string) error {
	if len(properties) > maxProperties {
		return invalid("properties", "'properties' has more than %d entries", maxProperties)
	}
	for k, v := range properties {
		switch {
		case !strings.HasPrefix(k, "spark.") || len(k) > maxPropertyKey ||
			strings.ContainsFunc(k, unicode.IsControl) || !utf8.ValidString(k):
			return invalid("properties", "'properties' holds the key %.200q: keys begin with spark. and have at most %d bytes",
				k, maxPropertyKey)
		case strings.ContainsRune(v, 0) || !utf8.ValidString(v):
			return invalid("properties", "'properties': the value of %.200s contains a zero byte, or is not UTF-8", k)
		}
	}
	conf := sparkconf.New(properties)
	for _, key := range localFileProperties {
		if _, set := conf.Lookup(key); set {
			return invalidProperty(key, "names a file that the nodes of the cluster do not have; give the value itself")
		}
	}
	var errs []error
	for _, err := range sparkconf.Check(conf, sparkconf.Application|sparkconf.Submission).Wrong {
		errs = append(errs, err)
	}
	return invalidFrom(errors.Join(errs...), "properties")
}

// checkNames rejects an unknown property of the dispatcher, and an empty queue. It is only for a new application in client mode:
// a driver in cluster mode was checked when it was submitted, or is older than this check.
func checkNames(properties map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		if problem := sparkconf.CheckProperty(name, properties[name]); problem != "" {
			return invalidProperty(name, problem)
		}
	}
	return nil
}

// checkSize rejects an application whose executors an agent may be unable to start, because their command or
// environment is too large for Linux. The error is an *InvalidError.
func checkSize(task *mesos.TaskInfo) error {
	if t := mesossize.LargestExecArg(task); !t.Fits() {
		return invalid("properties", "'properties': executors would be too large to start: %s. %s", t.Problem(), t.Largest.Remedy())
	}
	return nil
}

// sampleTask returns a task with an executor's command and container, and generous placeholders for ids, the
// host name and log links.
func sampleTask(s *completedSpec, settings *backend.Settings) (*mesos.TaskInfo, error) {
	container, err := mesosutil.ParseContainer(sparkconf.View(s.backend.Context.Conf).Lookup)
	if err != nil {
		return nil, err
	}
	id, link := strings.Repeat("x", 100), strings.Repeat("x", 400)
	if s.fineGrained {
		executor, err := settings.AgentExecutor(backend.AgentExecutorSpec{AppID: id, ExecutorID: id, Host: id})
		if err != nil {
			return nil, err
		}
		return &mesos.TaskInfo{Executor: executor}, nil
	}
	command, err := settings.Command(backend.ExecutorSpec{
		AppID: id, ExecutorID: "1000000", Host: id, AgentID: id, Logs: map[string]string{"stdout": link, "stderr": link, "sandbox": link},
	})
	if err != nil {
		return nil, err
	}
	return &mesos.TaskInfo{Command: command, Container: container.Info()}, nil
}

// checkHostTasks validates a map from preferred hosts to their numbers of tasks.
func checkHostTasks(hosts map[string]int) error {
	for host, tasks := range hosts {
		if err := checkHost("hosts", host); err != nil {
			return err
		}
		if tasks < 0 || tasks > fsm.Unlimited {
			return invalid("hosts", "'hosts': the number of tasks of %s must lie between 0 and %d", host, int64(fsm.Unlimited))
		}
	}
	return nil
}

// looksLikeVersion reports whether s starts with a digit and contains a dot. s must not be empty.
func looksLikeVersion(s string) bool {
	return s[0] >= '0' && s[0] <= '9' && strings.Contains(s, ".")
}
