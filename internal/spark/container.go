package spark

import (
	"path"
	"regexp"
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file covers what Mesos' containerizers need beyond a valid ContainerInfo, for both drivers and executors: which
// resources a container takes, and what its command must prepare.

var archiveSuffix = regexp.MustCompile(`\.(zip|tar|tgz|tbz2|txz|tar\.(gz|bz2|xz))$`)

// UnpackedByMesos reports whether Mesos' fetcher takes a file with this name for an archive of several files.
func UnpackedByMesos(name string) bool { return archiveSuffix.MatchString(name) }

// canPublishPorts reports whether a Docker container is on a bridge or a user-defined network. docker may be nil.
func canPublishPorts(docker *mesos.ContainerInfo_DockerInfo) bool {
	return docker.GetNetwork() == mesos.ContainerInfo_DockerInfo_BRIDGE || docker.GetNetwork() == mesos.ContainerInfo_DockerInfo_USER
}

// WithHostPorts returns ports plus the host ports that the container publishes, without duplicates. Mesos
// publishes only ports that are among the container's resources.
func WithHostPorts(ports []uint64, c mesosutil.Container) []uint64 {
	docker := c.Info().Docker
	if !canPublishPorts(docker) {
		return ports
	}
	ports = slices.Clone(ports)
	for _, m := range docker.PortMappings {
		if p := uint64(m.HostPort); !slices.Contains(ports, p) {
			ports = append(ports, p)
		}
	}
	return ports
}

// SecretVariables returns the environment variables that carry secrets. The Docker containerizer leaves variables
// of type SECRET empty, so it is given the values as ordinary variables.
func SecretVariables(c mesosutil.Container, secrets mesosutil.SecretSettings) ([]mesos.Environment_Variable, error) {
	variables, err := secrets.Environment()
	if c.Info().Docker == nil {
		return variables, err
	}
	for i, v := range variables {
		if value := v.Secret.Value; value != nil {
			variables[i] = mesos.Environment_Variable{Name: v.Name, Value: new(string(value.Data))}
		}
	}
	return variables, err
}

// WritableSandbox returns a shell command for tasks in an image, whose user may not own the sandbox. If that user
// cannot write to it, $MESOS_SANDBOX becomes a temporary directory with links to the fetched files.
func WritableSandbox(containerizer string) string {
	var advice string
	// The advice includes /etc/passwd, because Spark does not start under a user that has no name.
	if containerizer != mesosutil.MesosContainerizer {
		advice = "; if they are needed, add user=UID, with the owner of the sandbox, to " + mesosutil.DockerParamsKey +
			" and, unless the image knows that user, /etc/passwd:/etc/passwd:ro to " + mesosutil.DockerVolumesKey
	}
	return `[ -w "$MESOS_SANDBOX" ] || { ` +
		`[ -r "$MESOS_SANDBOX" ] || echo "User $(id -u)` + cannotRead + advice + `" >&2; ` +
		`links=$(mktemp -d) || exit; ` +
		`for file in "$MESOS_SANDBOX"/* "$MESOS_SANDBOX"/.[!.]*; do [ ! -e "$file" ] || ln -s "$file" "$links"; done; ` +
		`export MESOS_SANDBOX="$links"; }; `
}

// cannotRead follows the user's ID in the warning of WritableSandbox.
const cannotRead = " of the image cannot read the files in the sandbox"

var (
	unreadableWarning = regexp.MustCompile(`(?m)^User \d{0,10}` + cannotRead + `[ -~]{0,400}`)
	// missingFile matches how Spark, Java, Python, R and shells report a file or a class that they cannot find or open.
	missingFile = regexp.MustCompile(`(?i)failed to (?:load|get main) class|cannot load main class|NoClassDefFound|not ?found|` +
		`no ?such ?file|does not exist|permission denied|can(?:no|')t (?:open|cd)`)
)

// UnreadableSandbox returns the warning of WritableSandbox in a task's stderr, if it explains the reason for the task's
// failure, and otherwise "". The task goes on after that warning, because it may not need the files. Tasks that
// 0.9.0 has launched leave no other evidence.
func UnreadableSandbox(stderr, reason string) string {
	if !missingFile.MatchString(reason) || strings.Contains(reason, "Cannot run program") { // such as an image without Python
		return ""
	}
	return unreadableWarning.FindString(stderr)
}

// RequireSecretFiles returns a shell command that exits if a secret file is missing. Mesos silently ignores
// file-based secrets unless the agent has the volume/secret isolator.
func RequireSecretFiles(secrets mesosutil.SecretSettings) (command string) {
	for _, file := range secrets.Filenames {
		if !path.IsAbs(file) {
			file = "$MESOS_SANDBOX/" + file
		}
		command += "[ -e " + mesosutil.ShellPath(file) + " ] || { echo " + mesosutil.ShellWord("The secret file "+path.Base(file)+
			" is missing: the agent needs --isolation=filesystem/linux,volume/secret") + " >&2; exit 1; }; "
	}
	return command
}
