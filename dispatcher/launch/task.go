package launch

import (
	"fmt"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Placement determines where an attempt of a driver runs, and with which ids.
type Placement struct {
	TaskID      string
	AgentID     string
	Hostname    string // of the agent; not part of the task
	FrameworkID string // the driver's own, which is also its Spark application id; not the dispatcher's
	Attempt     int
	Resources   []mesos.Resource // already taken from the offer
	Nodes       []string         // URLs of the dispatcher's nodes, for drivers that get executors from them
	Secret      string           // with which such a driver registers its application
	// PluginHashes are the SHA-256 hashes, in hex, of the plug-ins that Nodes serve; nil unless all are known.
	PluginHashes []string
	// FileServer is the URL of the node from which the agent fetches uploaded files, and FileToken entitles it to.
	FileServer, FileToken string
	// FileBundles means that this node can send many files as one archive.
	FileBundles bool
}

// builder contains the inputs for the parts of a task.
type builder struct {
	conf        DispatcherConf
	d           *Description
	p           Placement
	submitted   sparkconf.Conf
	hideSecrets bool
	shortened   bool // the submission leaves no room for the optional scripts
}

// Task builds the task of an attempt. It cannot fail for a description that
// Describe has accepted with the same conf. It returns an *InvalidError if the
// dispatcher's configuration has changed since, or if an earlier release has accepted
// a driver that no agent could start.
func Task(conf DispatcherConf, d *Description, p Placement) (mesos.TaskInfo, error) {
	task, err := newBuilder(conf, d, d.Conf(), p).build(mesossize.ExecArg.MayFit)
	if err == nil {
		task.Name = "Driver for " + d.DisplayName(conf.withDefaults().Redaction) // Mesos shows it to everyone
	}
	return task, err
}

func newBuilder(conf DispatcherConf, d *Description, submitted sparkconf.Conf, p Placement) *builder {
	return &builder{conf: conf.withDefaults(), d: d.withoutUploadedURIs(), p: p, submitted: submitted}
}

// build builds a task without its name, which cannot make it fail.
func (b *builder) build(enough func(mesossize.ExecArg) bool) (mesos.TaskInfo, error) {
	var err error
	if b.hideSecrets, err = sparkconf.HideSecrets.GetOr(b.submitted, b.conf.HideSecrets); err != nil {
		return mesos.TaskInfo{}, invalid(err, KeyHideSecrets)
	}
	command, err := b.command(enough)
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	container, err := b.container()
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	if user := b.conf.TaskUser; user != "" {
		if err := taskuser.CheckContainer(b.submitted.Lookup); err != nil {
			return mesos.TaskInfo{}, invalid(err, "")
		}
		command.User = &user
	}
	labels, err := mesosutil.ParseLabels(sparkconf.DriverLabels.Get(b.submitted))
	if err != nil {
		return mesos.TaskInfo{}, invalid(err, KeyLabels)
	}
	killPolicy, err := b.killPolicy()
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	return mesos.TaskInfo{
		TaskID:     mesos.TaskID{Value: b.p.TaskID},
		AgentID:    mesos.AgentID{Value: b.p.AgentID},
		Resources:  b.p.Resources,
		Command:    command,
		Container:  container,
		Labels:     &mesos.Labels{Labels: labels},
		KillPolicy: killPolicy,
	}, nil
}

// command builds the driver's command. An unusually long submission may leave no room for the scripts that keep the
// agent's settings and supervise the driver. It then runs without them.
func (b *builder) command(enough func(mesossize.ExecArg) bool) (*mesos.CommandInfo, error) {
	conf := b.conf
	c, err := b.commandWithPlugin()
	if err != nil || b.fits(c) == nil {
		return c, err
	}
	conf.KeepAgentSettings = false
	b.conf, b.shortened = conf, true
	if c, err = b.commandWithPlugin(); err != nil {
		return nil, err
	}
	return c, b.checkSize(c, enough)
}

// commandWithPlugin includes the plug-in in the command if there is room for it.
func (b *builder) commandWithPlugin() (*mesos.CommandInfo, error) {
	c, err := b.tryCommand()
	if b.writesPlugin() && (err != nil || b.fits(c) != nil) {
		b.conf.Plugin, b.conf.Bootstrap = nil, nil
		return b.tryCommand()
	}
	return c, err
}

func (b *builder) tryCommand() (*mesos.CommandInfo, error) {
	line, secrets, err := b.commandLine()
	if err != nil {
		return nil, err
	}
	uris, err := b.uris()
	if err != nil {
		return nil, err
	}
	variables, err := b.environment(secrets)
	if err != nil {
		return nil, err
	}
	return &mesos.CommandInfo{
		Value:       &line,
		URIs:        b.resolveUploads(uris),
		Environment: &mesos.Environment{Variables: variables},
	}, nil
}

// uris lists the files that the agent fetches: the application, the files of
// the dispatcher and the submission, Python files, and the Spark package.
func (b *builder) uris() ([]mesos.CommandInfo_URI, error) {
	var list []string
	if b.d.AppResource != "" && !b.localInContainer() {
		list = append(list, b.d.AppResource)
	}
	list = append(list, b.conf.URIs...)
	list = append(list, sparkconf.URIs.Get(b.submitted)...)
	list = append(list, b.fetchedPyFiles()...)
	list = append(list, b.executorURI(), b.pluginURI())
	cache, err := sparkconf.FetcherCache.GetOr(b.submitted, b.conf.FetcherCache)
	uris := mesosutil.FetchURIs(list, cache)
	if len(uris) > 0 {
		uris[0].Value = strings.TrimPrefix(uris[0].Value, "file:")
	}
	b.keepPyFiles(uris)
	if b.d.Command != "" {
		return append(uris, b.listedURIs(cache)...), invalid(err, sparkconf.FetcherCache.Name)
	}
	if b.mayOverwriteApplication() {
		uris[0].OutputFile = new(applicationCopy)
	}
	return b.keepArchives(append(uris, b.listedURIs(cache)...)), invalid(err, sparkconf.FetcherCache.Name)
}

// localInContainer reports whether the application is a file in the image.
func (b *builder) localInContainer() bool { return b.resolvedInContainer(b.d.AppResource) }

func (b *builder) resolvedInContainer(uri string) bool {
	return strings.HasPrefix(uri, "local:") && sparkconf.LocalResolutionMode.Get(b.submitted) == "container"
}

// environment returns driverEnv.* first, then the client's variables, then secrets, which are never
// part of the command, because any user can read command lines. Repeated
// names stay repeated; in Mesos, the last one wins.
func (b *builder) environment(secretProperties string) ([]mesos.Environment_Variable, error) {
	var out []mesos.Environment_Variable
	add := func(name, value string) {
		if !exported(name, value) {
			out = append(out, mesos.Environment_Variable{Name: name, Value: &value})
		}
	}
	for _, e := range sortedKV(sparkconf.DriverEnv.Get(b.submitted)) {
		if err := checkEnvName(sparkconf.DriverEnv.Name+e.Key, e.Key); err != nil {
			return nil, err
		}
		add(e.Key, e.Value)
	}
	env := AsMap(b.d.Environment)
	for _, name := range b.clientOnlyVariables() {
		delete(env, name)
	}
	if !b.conf.KeepAgentSettings { // otherwise, see exportFrameworkID
		env["SPARK_SUBMIT_OPTS"] += " -D" + mesosutil.FrameworkIDKey + "=" + b.p.FrameworkID
	}
	for _, e := range sortedKV(env) {
		add(e.Key, e.Value)
	}
	if secretProperties != "" {
		add(secretsVariable, secretProperties)
	}
	if b.p.Secret != "" {
		add(DriverSecretVariable, b.p.Secret)
	}
	secrets, err := b.secretVariables()
	return append(out, secrets...), err
}

// clientOnlyVariables returns the variables that only apply on the client's host. Requests for Spark's standalone
// master contain SPARK_ENV_LOADED, which would make Spark skip the agent's spark-env.sh. The standalone
// master removes the other variables too.
func (b *builder) clientOnlyVariables() []string {
	switch {
	case b.d.Command != "":
		return nil
	case strings.HasPrefix(sparkconf.Master.Get(b.submitted), "spark://"):
		return []string{"SPARK_ENV_LOADED", "SPARK_LOCAL_IP", "SPARK_LOCAL_HOSTNAME"}
	}
	return []string{"SPARK_ENV_LOADED"}
}

func (b *builder) killPolicy() (*mesos.KillPolicy, error) {
	grace, err := sparkconf.KillGracePeriod.GetOr(b.submitted, b.conf.KillGracePeriod)
	if err != nil || grace == 0 {
		return nil, invalid(err, KeyKillGracePeriod)
	}
	return &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: grace.Nanoseconds()}}, nil
}

// fits returns an error unless c is small enough to start, with room for what the agent adds.
func (b *builder) fits(c *mesos.CommandInfo) error {
	return b.checkSize(c, mesossize.ExecArg.Fits)
}

// checkSize returns an *InvalidError unless enough accepts the text needed to start c.
func (b *builder) checkSize(c *mesos.CommandInfo, enough func(mesossize.ExecArg) bool) error {
	container, err := b.container()
	if err != nil {
		return err
	}
	if t := mesossize.LargestExecArg(&mesos.TaskInfo{Command: c, Container: container}); !enough(t) {
		return b.tooLarge(t.Largest, t.Problem())
	}
	longest := mesossize.Part{Kind: mesossize.CommandLine, Size: len(c.GetValue())}
	for _, v := range c.GetEnvironment().GetVariables() {
		if n := len(v.Name) + len(v.GetValue()); n > longest.Size {
			longest = mesossize.Part{Kind: mesossize.Variable, Name: v.Name, Size: n}
		}
	}
	if longest.Size > MaxCommandLength {
		return b.tooLarge(longest, fmt.Sprintf("%s would have %d bytes, "+
			"but at most %d are allowed", longest, longest.Size, MaxCommandLength))
	}
	return nil
}

// tooLarge adds the remedy for the largest part to a problem.
func (b *builder) tooLarge(largest mesossize.Part, problem string) error {
	key := "submission"
	switch {
	case largest.Kind == mesossize.CommandLine, largest.Name == secretsVariable:
		problem += ". The longest text is " + b.longestText()
	case largest.Kind != mesossize.URIs:
		key = "environmentVariables"
	}
	return &InvalidError{Key: key, Reason: "the driver is too large to start: " + problem + ". " + largest.Remedy()}
}

// longestText names the longest argument or property, with its length.
func (b *builder) longestText() string {
	name, size := "the name of the application's file", len(b.d.AppResource)
	for i, a := range b.d.Args {
		if len(a) > size {
			name, size = fmt.Sprintf("argument %d", i+1), len(a)
		}
	}
	for _, p := range b.layered() {
		if len(p.Value) > size {
			name, size = fmt.Sprintf("%.100s", p.Key), len(p.Value)
		}
	}
	return fmt.Sprintf("%s, with %d bytes", name, size)
}
