package taskuser

import (
	"cmp"
	"errors"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Mesos does not pass a task's user to Docker, and prepares a container as root. So a job that has a Unix user gets only
// what the operator has listed, and its container gets that user's ids.
//
// No list could make the mounts of the Mesos containerizer safe. Root mounts volumes and secret files in the host's file
// system, following the links in the image and the sandbox, and only then looks up the task's user or starts the command
// executor. A job could thus replace /etc/passwd, or a library that root loads.

// DockerRules are what the operator allows in the Docker containers of jobs that have a Unix user. The zero value allows
// no container.
type DockerRules struct {
	images, volumes, parameters []string
	ids                         map[string]string // UID:GID by the name of a Unix user
}

var (
	imagePrefix   = regexp.MustCompile(`^([A-Za-z0-9][\w.:-]*/)+$`)
	parameterName = regexp.MustCompile(`^[a-z][a-z0-9-]+$`)
	shellName     = regexp.MustCompile(`^[A-Za-z_]\w*$`)

	// reservedParameters would undo Confine, or get around the list of volumes.
	reservedParameters = []string{"user", "group-add", "security-opt", "privileged", "volume", "volumes-from", "mount"}
)

// ParseDockerRules reads the rules from a node's properties. The error joins a *sparkconf.ValueError for each mistake.
func ParseDockerRules(conf sparkconf.Conf) (DockerRules, error) {
	r := DockerRules{
		images: sparkconf.AllowedImages.Get(conf), volumes: sparkconf.AllowedVolumes.Get(conf),
		parameters: sparkconf.AllowedParameters.Get(conf), ids: sparkconf.DockerUsers.Get(conf),
	}
	var errs []error
	require := func(holds bool, key, value, allowed string) {
		if !holds {
			errs = append(errs, &sparkconf.ValueError{Key: key, Value: value, Allowed: allowed})
		}
	}
	for _, prefix := range r.images {
		require(imagePrefix.MatchString(prefix), sparkconf.AllowedImages.Name, prefix,
			"the start of an image's name up to a /, such as registry.example.com/spark/")
	}
	for _, volume := range r.volumes {
		dir, mode, _ := strings.Cut(volume, ":")
		require(path.IsAbs(dir) && path.Clean(dir) == dir && (mode == "ro" || mode == "rw"), sparkconf.AllowedVolumes.Name, volume,
			"an absolute host path without .. or a final /, followed by :ro or :rw, such as /data:ro")
	}
	for _, name := range r.parameters {
		require(parameterName.MatchString(name) && !slices.Contains(reservedParameters, name), sparkconf.AllowedParameters.Name, name,
			"the name of an option of 'docker run', such as shm-size, other than "+strings.Join(reservedParameters, ", "))
	}
	owners := make(map[string]string) // by UID
	for _, name := range slices.Sorted(maps.Keys(r.ids)) {
		key, ids := sparkconf.DockerUsers.Name+name, r.ids[name]
		uid, gid, _ := strings.Cut(ids, ":")
		require(isID(uid) && isID(gid), key, ids, "UID:GID, the numbers that 'id "+name+"' shows on the agents; neither may be 0")
		require(owners[uid] == "", key, ids, "another UID than that of "+owners[uid]+", or each could read the other's files")
		owners[uid] = name
	}
	return r, errors.Join(errs...)
}

// isID reports whether text is the plain decimal form of a UID or GID that Docker accepts, other than root's.
func isID(text string) bool {
	_, err := strconv.ParseUint(text, 10, 31)
	return err == nil && text[0] != '0'
}

// AnyUser stands for a Unix user that is not known yet. Confine gives it the longest ids.
const AnyUser = ""

// Confine returns the command and the container with which a job's task runs as user, and cannot become another. It does not
// modify its arguments. conf has the job's properties, and uris are the files that the job has chosen for its agent to fetch.
// If the job asks for more than the rules allow, the error is a *mesosutil.ParseError.
func (r DockerRules) Confine(
	user string, conf sparkconf.Conf, uris []mesos.CommandInfo_URI, command *mesos.CommandInfo, info *mesos.ContainerInfo,
) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
	switch key := MountKey(func(key string) string { return conf.Text(key, "") }); {
	case key == "":
		return command, info, nil
	case key != mesosutil.DockerImageKey: // as the error's Key, its name would get the reason redacted
		return nil, nil, &mesosutil.ParseError{Key: sparkconf.TaskUser.Name, Kind: "mount", Reason: "on this cluster, jobs cannot have " +
			"secret files, which Mesos would mount as root; replace " + key + " by " + strings.TrimSuffix(key, "filenames") + "envkeys"}
	case info.Docker == nil:
		return nil, nil, &mesosutil.ParseError{Key: key, Kind: "mount", Reason: "on this cluster, only Docker can keep an image " +
			"to the job's Unix user; run it with " + mesosutil.ContainerizerKey + "=docker"}
	}
	if err := cmp.Or(r.checkLists(conf), checkArchives(uris)); err != nil {
		return nil, nil, err
	}
	ids := r.ids[user]
	if user == AnyUser {
		ids = "2147483647:2147483647"
	}
	if ids == "" {
		return nil, nil, &mesosutil.ParseError{Key: mesosutil.DockerImageKey, Kind: "container", Reason: "Docker needs the ids of the " +
			"Unix user " + user + "; an operator must set " + sparkconf.DockerUsers.Name + user + "=UID:GID on all nodes"}
	}
	return runAs(ids, *command, *info)
}

// checkLists rejects the properties of a job in Docker if they ask for anything that the rules don't list.
func (r DockerRules) checkLists(conf sparkconf.Conf) error {
	c, err := mesosutil.ParseContainer(conf.Lookup)
	if err != nil {
		return err
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(c.Image, prefix) }
	if !slices.ContainsFunc(r.images, hasPrefix) || path.Clean(c.Image) != c.Image {
		return unlisted(mesosutil.DockerImageKey, "image", c.Image, sparkconf.AllowedImages.Name, r.images)
	}
	for _, v := range c.Volumes {
		// No path in the sandbox is listed, where the job could put a link to any file.
		dir := v.GetHostPath()
		readable := v.GetMode() == mesos.RO && slices.Contains(r.volumes, dir+":ro")
		if !readable && !slices.Contains(r.volumes, dir+":rw") {
			item := cmp.Or(dir, v.ContainerPath) + ":" + strings.ToLower(v.GetMode().String())
			return unlisted(mesosutil.DockerVolumesKey, "volume", item, sparkconf.AllowedVolumes.Name, r.volumes)
		}
	}
	networks := []string{c.Network}
	for _, p := range c.Parameters {
		if !slices.Contains(r.parameters, p.Key) {
			return unlisted(mesosutil.DockerParamsKey, "parameter", p.Key, sparkconf.AllowedParameters.Name, r.parameters)
		}
		if p.Key == "net" || p.Key == "network" {
			networks = append(networks, p.Value)
		}
	}
	for _, network := range networks {
		if strings.Contains(network, ":") { // as in container:NAME
			return &mesosutil.ParseError{Key: mesosutil.NetworkNameKey, Kind: "network", Item: network,
				Reason: "a job cannot join another container; name a Docker network"}
		}
	}
	return nil
}

// unlisted returns the error for an item of the job's property key that is not among allowed, the value of the nodes' property list.
func unlisted(key, kind, item, list string, allowed []string) error {
	return &mesosutil.ParseError{Key: key, Kind: kind, Item: item,
		Reason: "this cluster allows " + cmp.Or(strings.Join(allowed, ", "), "none") + "; an operator can add to " + list}
}

// checkArchives rejects an archive that the agent would unpack. Root then opens the sandbox's stdout, which the archive
// could have replaced with a link to any file.
func checkArchives(uris []mesos.CommandInfo_URI) error {
	for _, uri := range uris {
		packed := spark.UnpackedByMesos(strings.TrimRight(uri.Value, "/")) || spark.UnpackedByMesos(uri.GetOutputFile())
		if packed && uri.GetExtract() && !uri.GetExecutable() {
			return &mesosutil.ParseError{Key: mesosutil.DockerImageKey, Kind: "archive", Reason: "on this cluster, agents do not unpack " +
				mesosutil.URIFileName(uri.Value) + " for a Docker container; put its files into the image, or use " + sparkconf.Archives.Name}
		}
	}
	return nil
}

// variablePrefix precedes the names of a job's variables until its shell has started.
const variablePrefix = "HA_JOB_"

// runAs returns copies of a task's shell command and Docker container with which it runs as ids, and cannot gain privileges.
//
// Mesos' Docker executor runs as root, on the host, with the task's variables, so PATH or LD_PRELOAD would choose the code that
// root runs. The variables therefore travel under other names, and the command gives them back their own. Passing them as
// parameters would show their values in the master's list of tasks.
//
// The result describes fine-grained executors too, so a change needs the released form in backend/fine_earlier.go.
func runAs(ids string, command mesos.CommandInfo, info mesos.ContainerInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
	// Mesos replaces a job's MESOS_SANDBOX, which spark-submit passes on if it runs in a task itself.
	isSandbox := func(v mesos.Environment_Variable) bool { return v.Name == "MESOS_SANDBOX" }
	variables := slices.DeleteFunc(slices.Clone(command.GetEnvironment().GetVariables()), isSandbox)
	var exports, carriers string
	for i, v := range variables {
		if !shellName.MatchString(v.Name) || strings.HasPrefix(v.Name, variablePrefix) {
			return nil, nil, &mesosutil.ParseError{Key: mesosutil.DockerImageKey, Kind: "variable", Item: v.Name,
				Reason: "in a Docker container on this cluster, a variable's name must consist of letters, digits and _, " +
					"and not start with " + variablePrefix + "; rename it"}
		}
		variables[i].Name = variablePrefix + v.Name
		exports += " " + v.Name + `="$` + variables[i].Name + `"`
		carriers += " " + variables[i].Name
	}
	if len(variables) > 0 {
		command.Value = new("export" + exports + "; unset" + carriers + "; " + command.GetValue())
	}
	command.Environment = &mesos.Environment{Variables: variables}
	info.Docker = new(*info.Docker)
	info.Docker.Parameters = append(slices.Clone(info.Docker.Parameters),
		mesos.Parameter{Key: "user", Value: ids}, mesos.Parameter{Key: "security-opt", Value: "no-new-privileges"})
	return &command, &info, nil
}
