package launch

import (
	"cmp"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file has what is specific to drivers in containers: the checks of the container settings, the command for a
// Spark that is in an image, and the secrets that Mesos provides as variables or files. As in Spark, a driver uses the
// container properties of its executors.

// checkContainer refuses an image with settings under which the driver would not work. If the driver gets its executors
// from the nodes, it checks their secrets too.
func (d *Description) checkContainer(defaults DispatcherConf, conf sparkconf.Conf) error {
	c, err := mesosutil.ParseContainer(conf.Lookup)
	if err != nil || c.Image == "" {
		return asInvalid(err, "")
	}
	targets := []string{"driver"}
	if defaults.UsesPlugin(d) {
		targets = append(targets, "executor")
	}
	for _, target := range targets {
		secrets, err := mesosutil.ParseSecrets(conf.Lookup, target)
		if err = cmp.Or(err, spark.CheckContainer(c, secrets)); err != nil {
			return asInvalid(err, "")
		}
	}
	return nil
}

// containerWarnings warns about container settings that have no effect, or that keep Spark from working.
func (d *Description) containerWarnings(conf sparkconf.Conf) (out []Warning) {
	c, err := mesosutil.ParseContainer(conf.Lookup)
	if err != nil {
		return nil
	}
	warnIf := func(applies bool, key, text string) {
		if applies {
			out = append(out, Warning{key, text})
		}
	}
	info := c.Info()
	noImage := "this has no effect without " + mesosutil.DockerImageKey
	warnIf(c.Image == "" && len(c.Volumes) > 0, mesosutil.DockerVolumesKey, noImage)
	if info.Docker == nil { // the Mesos containerizer runs the driver
		text := noImage
		if c.Image != "" {
			text = "this has no effect with " + mesosutil.ContainerizerKey + "=mesos"
		}
		warnIf(len(c.PortMappings) > 0, mesosutil.DockerPortMapsKey, text)
		warnIf(len(c.Parameters) > 0, mesosutil.DockerParamsKey, text)
		warnIf(len(c.NetworkLabels) > 0 && c.Network == "", mesosutil.NetworkLabelsKey,
			"this has no effect without "+mesosutil.NetworkNameKey)
		return out
	}
	warnIf(len(c.NetworkLabels) > 0, mesosutil.NetworkLabelsKey,
		"this has no effect with Docker; only the CNI networks of "+mesosutil.ContainerizerKey+"=mesos get labels")
	warnIf(slices.ContainsFunc(c.Parameters, func(p mesos.Parameter) bool { return p.Key == "entrypoint" }), mesosutil.DockerParamsKey,
		"the entrypoint replaces /bin/sh, so it gets -c and a shell command as its arguments; unless it is a shell, remove it, "+
			"and prepare the container in Spark's conf/spark-env.sh")
	// The network can also be chosen with a Docker parameter. Name the property that has chosen it.
	network := mesosutil.NetworkNameKey
	if c.Network == "" {
		network = mesosutil.DockerParamsKey
	}
	warnIf(d.Command == "" && info.Docker.GetNetwork() == mesos.ContainerInfo_DockerInfo_NONE, network,
		"with the Docker network 'none', the driver cannot reach its master or its executors; choose another network")
	return out
}

// imageHome is the shell variable with Spark's directory in an image.
const imageHome = "ha_dispatcher_spark"

// imageForm returns the form for a driver in an image. If Spark is in the image's working directory, the driver runs
// there, as in Spark. Otherwise, the command looks for Spark where executors do, and changes to the sandbox only if the
// working directory is not writable.
func (b *builder) imageForm() sparkForm {
	home := `"${SPARK_HOME:-/opt/spark}"`
	if submittedHome := sparkconf.ExecutorHome.Get(b.submitted); submittedHome != "" {
		home = mesosutil.ShellPath(submittedHome)
	}
	return sparkForm{
		setup: spark.WritableSandbox(b.submitted.Text(mesosutil.ContainerizerKey, "")) + imageHome + "=$PWD; " +
			"[ -e bin/spark-submit ] || { " + imageHome + "=$(cd " + home + ` && pwd) || exit; [ -w . ] || cd "$MESOS_SANDBOX"; }; `,
		executable: `"$` + imageHome + `"/bin/spark-submit`,
		home:       "$" + imageHome,
		sandbox:    "$MESOS_SANDBOX",
	}
}

// secretVariables returns the environment variables through which Mesos passes secrets to the driver.
func (b *builder) secretVariables() ([]mesos.Environment_Variable, error) {
	secrets, err := b.secrets()
	if err != nil {
		return nil, err
	}
	c, err := mesosutil.ParseContainer(b.submitted.Lookup)
	if err != nil {
		return nil, asInvalid(err, "")
	}
	variables, err := spark.SecretVariables(c, secrets)
	return variables, asInvalid(err, "")
}

// secrets parses and checks the properties that request Mesos secrets for the driver.
func (b *builder) secrets() (mesosutil.SecretSettings, error) {
	s, err := mesosutil.ParseSecrets(b.submitted.Lookup, "driver")
	if err != nil {
		return s, asInvalid(err, "")
	}
	for _, name := range s.EnvKeys {
		if err := checkEnvName(s.Prefix+"envkeys", name); err != nil {
			return s, err
		}
	}
	return s, nil
}

// container returns the driver's container: that of the executors' properties, as in Spark, with a volume for each of
// the driver's secret files.
func (b *builder) container() (*mesos.ContainerInfo, error) {
	c, err := mesosutil.ParseContainer(b.submitted.Lookup)
	if err != nil {
		return nil, asInvalid(err, "")
	}
	secrets, err := b.secrets()
	if err != nil {
		return nil, err
	}
	volumes, err := secrets.Volumes()
	if err != nil {
		return nil, asInvalid(err, "")
	}
	info := c.Info()
	info.Volumes = append(info.Volumes, volumes...)
	return info, nil
}

// confine returns the driver's command and container as the agent gets them. For a driver that has a Unix user, it applies
// the operator's rules.
func (b *builder) confine(command *mesos.CommandInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
	info, err := b.container()
	user := b.user()
	if err != nil || user == "" {
		return command, info, err
	}
	if b.placement.AgentID == "" { // a trial, for which the queue's Unix user is unknown
		user = taskuser.AnyUser
	}
	uris, err := b.uris() // unlike those of command, they lack the bundle of uploads, which the nodes pack themselves
	if err != nil {
		return nil, nil, err
	}
	ofOperator := canonicalURIs(b.conf.URIs)
	uris = slices.DeleteFunc(uris, func(uri mesos.CommandInfo_URI) bool { return ofOperator[canonicalURI(uri.Value)] })
	command, info, err = b.conf.docker.Confine(user, b.submitted, uris, command, info)
	return command, info, asInvalid(err, "")
}

// isInDocker reports whether the Docker containerizer runs the driver.
func (b *builder) isInDocker() bool {
	c, err := mesosutil.ParseContainer(b.submitted.Lookup)
	return err == nil && c.Info().Docker != nil
}
