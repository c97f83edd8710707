package launch

import (
	"cmp"
	"fmt"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Placement determines where an attempt of a driver runs, and with which ids.
type Placement struct {
	TaskID      string
	AgentID     string
	FrameworkID string           // the driver's own, which is also its Spark application id; not the dispatcher's
	Attempt     int              // the attempt's number; successive attempts fetch the plug-in from different nodes
	Resources   []mesos.Resource // already taken from the offer
	Nodes       []string         // URLs of the dispatcher's nodes, for drivers that get executors from them
	Secret      string           // the credential with which a driver that uses Nodes registers its application
	// PluginHashes are the SHA-256 hashes, in hex, of the plug-ins that Nodes serve; nil unless all are known.
	PluginHashes []string
	// ExitIfThrown means that all of those plug-ins can end a driver whose main method throws.
	ExitIfThrown bool
	// FileServer is the URL of the node from which the agent fetches uploaded files, and FileToken entitles it to.
	FileServer, FileToken string
	// QueueUser is the Unix user of the driver's queue, if that has its own. It replaces DispatcherConf.TaskUser, and
	// users outside its group cannot read the files that the driver creates or fetches.
	QueueUser string
	// LeadingMaster is the host:port of the leading Mesos master, if ZooKeeper names it only to those who have the
	// password in DispatcherConf.Master. Drivers never get that password.
	LeadingMaster string
}

// builder builds the task of one attempt. Its methods, here and in the other files of the package, each produce a part
// of the task. It has its own copy of the configuration, in which command and commandWithPlugin turn off features until
// the task is small enough.
type builder struct {
	conf         DispatcherConf
	desc         *Description
	placement    Placement
	submitted    sparkconf.Conf // the submission's properties, without the driver defaults
	hideSecrets  bool           // secret properties stay out of the command line; set by build
	shortened    bool           // the submission leaves no space for the optional scripts
	withoutRelay bool           // it leaves none for relayScript, which is the first to go
}

// Task builds the task of an attempt. It cannot fail for a description that Describe has accepted with the same conf.
// It returns an *InvalidError if the dispatcher's configuration has changed since, or if an earlier release has
// accepted a driver that no agent could start.
func Task(conf DispatcherConf, d *Description, p Placement) (mesos.TaskInfo, error) {
	// The driver has been accepted, so be more lenient about its size than Describe, and launch it if it may fit.
	task, err := newBuilder(conf, d, d.Conf(), p).build(mesossize.ExecArg.MayFit)
	if err == nil {
		task.Name = "Driver for " + d.DisplayName(conf.withDefaults().Redaction) // Mesos shows it to everyone
	}
	return task, err
}

// newBuilder returns the builder for an attempt of d at p. submitted holds the properties of d.
func newBuilder(conf DispatcherConf, d *Description, submitted sparkconf.Conf, p Placement) *builder {
	return &builder{conf: conf.withDefaults(), desc: d.withoutUploadedURIs(), placement: p, submitted: submitted}
}

// build builds the task, except for its name, which cannot make it fail. fits is the final test of the command's size;
// see command.
func (b *builder) build(fits func(mesossize.ExecArg) bool) (mesos.TaskInfo, error) {
	var err error
	if b.hideSecrets, err = sparkconf.HideSecrets.GetOr(b.submitted, b.conf.HideSecrets); err != nil {
		return mesos.TaskInfo{}, asInvalid(err, KeyHideSecrets)
	}
	command, err := b.command(fits)
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	command, containerInfo, err := b.confine(command)
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	if user := b.user(); user != "" {
		command.User = &user
	}
	labels, err := mesosutil.ParseLabels(sparkconf.DriverLabels.Get(b.submitted))
	if err != nil {
		return mesos.TaskInfo{}, asInvalid(err, KeyLabels)
	}
	killPolicy, err := b.killPolicy()
	if err != nil {
		return mesos.TaskInfo{}, err
	}
	return mesos.TaskInfo{
		TaskID:     mesos.TaskID{Value: b.placement.TaskID},
		AgentID:    mesos.AgentID{Value: b.placement.AgentID},
		Resources:  b.placement.Resources,
		Command:    command,
		Container:  containerInfo,
		Labels:     &mesos.Labels{Labels: labels},
		KillPolicy: killPolicy,
	}, nil
}

// user returns the driver's Unix user, or "" for that of the framework.
func (b *builder) user() string { return cmp.Or(b.placement.QueueUser, b.conf.TaskUser) }

// command builds the driver's command. An unusually long submission may leave no space for the scripts that keep the
// agent's settings and supervise the driver. The driver then runs without them, and fits decides whether the command is
// small enough.
func (b *builder) command(fits func(mesossize.ExecArg) bool) (*mesos.CommandInfo, error) {
	conf := b.conf // commandWithPlugin may drop the plug-in, which gets another chance below
	c, err := b.commandWithPlugin()
	if err == nil && b.checkFits(c) != nil && b.isInDocker() {
		b.conf, b.withoutRelay = conf, true
		c, err = b.commandWithPlugin()
	}
	if err != nil || b.checkFits(c) == nil {
		return c, err
	}
	b.conf, b.shortened = conf, true
	if c, err = b.commandWithPlugin(); err != nil {
		return nil, err
	}
	return c, b.checkSize(c, fits)
}

// commandWithPlugin builds a command that provides the plug-in if there is space for that. Otherwise, it removes the
// plug-in from b.conf, so that the agent fetches it.
func (b *builder) commandWithPlugin() (*mesos.CommandInfo, error) {
	c, err := b.tryCommand()
	if b.commandProvidesPlugin() && (err != nil || b.checkFits(c) != nil) {
		b.conf.Plugin, b.conf.Bootstrap = nil, nil
		return b.tryCommand()
	}
	return c, err
}

// tryCommand builds the command for the current b.conf, without checking its size.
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

// uris lists the files that the agent fetches: the application, spark.mesos.uris of the dispatcher and of the
// submission, Python files, the Spark package, the plug-in, and the entries of the fileLists. References to uploaded
// files are not resolved yet.
func (b *builder) uris() ([]mesos.CommandInfo_URI, error) {
	var list []string
	if b.desc.AppResource != "" && !b.isAppInContainer() {
		list = append(list, b.desc.AppResource)
	}
	list = append(list, b.conf.URIs...)
	list = append(list, sparkconf.URIs.Get(b.submitted)...)
	list = append(list, b.fetchedPyFiles()...)
	list = append(list, b.executorURI(), b.pluginURI())
	cache, err := sparkconf.FetcherCache.GetOr(b.submitted, b.conf.FetcherCache)
	if err != nil {
		return nil, asInvalid(err, sparkconf.FetcherCache.Name)
	}
	cache = cache && b.placement.QueueUser == "" // all users can read the fetcher's cache
	uris := mesosutil.FetchURIs(list, cache)
	if len(uris) > 0 {
		uris[0].Value = strings.TrimPrefix(uris[0].Value, "file:")
	}
	b.keepPyArchivesPacked(uris)
	if b.desc.Command != "" {
		return append(uris, b.listedURIs(cache)...), nil
	}
	if b.mayOverwriteApplication() {
		uris[0].OutputFile = new(applicationCopy) // the application comes first
	}
	return b.keepArchiveCopies(append(uris, b.listedURIs(cache)...)), nil
}

// isAppInContainer reports whether the application's file is already in the driver's container, and needs no fetching.
func (b *builder) isAppInContainer() bool { return b.isInContainer(b.desc.AppResource) }

// isInContainer reports whether uri is a local: URI that the submission wants resolved in the container rather than on
// the agent.
func (b *builder) isInContainer(uri string) bool {
	return strings.HasPrefix(uri, "local:") && sparkconf.LocalResolutionMode.Get(b.submitted) == "container"
}

// environment returns the task's variables: driverEnv.* first, then the client's variables, then the secrets. Secrets
// are never part of the command, because any user can read command lines. Repeated names stay repeated; in Mesos, the
// last one wins. secretProperties is the value of secretsVariable, or "".
func (b *builder) environment(secretProperties string) ([]mesos.Environment_Variable, error) {
	var out []mesos.Environment_Variable
	add := func(name, value string) {
		if !isExported(name, value) {
			out = append(out, mesos.Environment_Variable{Name: name, Value: &value})
		}
	}
	for _, e := range sortedKV(sparkconf.DriverEnv.Get(b.submitted)) {
		if err := checkEnvName(sparkconf.DriverEnv.Name+e.Key, e.Key); err != nil {
			return nil, err
		}
		add(e.Key, e.Value)
	}
	env := AsMap(b.desc.Environment)
	for _, name := range b.clientOnlyVariables() {
		delete(env, name)
	}
	if b.shortened { // otherwise, see exportFrameworkID
		env["SPARK_SUBMIT_OPTS"] += " -D" + mesosutil.FrameworkIDKey + "=" + b.placement.FrameworkID
	}
	for _, e := range sortedKV(env) {
		add(e.Key, e.Value)
	}
	if secretProperties != "" {
		add(secretsVariable, secretProperties)
	}
	if b.placement.Secret != "" {
		add(DriverSecretVariable, b.placement.Secret)
	}
	secrets, err := b.secretVariables()
	return append(out, secrets...), err
}

// clientOnlyVariables returns the variables that only apply on the client's host. Requests for Spark's standalone
// master contain SPARK_ENV_LOADED, which would make Spark skip the agent's spark-env.sh. The standalone
// master removes the other variables too.
func (b *builder) clientOnlyVariables() []string {
	switch {
	case b.desc.Command != "":
		return nil
	case strings.HasPrefix(sparkconf.Master.Get(b.submitted), "spark://"):
		return []string{"SPARK_ENV_LOADED", "SPARK_LOCAL_IP", "SPARK_LOCAL_HOSTNAME"}
	}
	return []string{"SPARK_ENV_LOADED"}
}

// killPolicy returns the policy with the driver's grace period, or nil if Mesos' default applies.
func (b *builder) killPolicy() (*mesos.KillPolicy, error) {
	grace, err := sparkconf.KillGracePeriod.GetOr(b.submitted, b.conf.KillGracePeriod)
	if err != nil || grace == 0 {
		return nil, asInvalid(err, KeyKillGracePeriod)
	}
	return &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: grace.Nanoseconds()}}, nil
}

// checkFits returns an error unless c is small enough to start, with space for what the agent adds.
func (b *builder) checkFits(c *mesos.CommandInfo) error {
	return b.checkSize(c, mesossize.ExecArg.Fits)
}

// checkSize returns an *InvalidError if c is too large to start. fits judges the largest argument that the agent would
// pass to a process. In addition, the command line and each variable must be within MaxCommandLength.
func (b *builder) checkSize(c *mesos.CommandInfo, fits func(mesossize.ExecArg) bool) error {
	c, containerInfo, err := b.confine(c)
	if err != nil {
		return err
	}
	if t := mesossize.LargestExecArg(&mesos.TaskInfo{Command: c, Container: containerInfo}); !fits(t) {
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

// tooLarge returns the *InvalidError for a task that is too large. It adds to problem what the user can do about the
// task's largest part.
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

// longestText names the longest argument or property, with its length, for a message.
func (b *builder) longestText() string {
	name, size := "the name of the application's file", len(b.desc.AppResource)
	for i, a := range b.desc.Args {
		if len(a) > size {
			name, size = fmt.Sprintf("argument %d", i+1), len(a)
		}
	}
	for _, p := range b.layeredProperties() {
		if len(p.Value) > size {
			name, size = fmt.Sprintf("%.100s", p.Key), len(p.Value)
		}
	}
	return fmt.Sprintf("%s, with %d bytes", name, size)
}
