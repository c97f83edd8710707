package mesosutil

import (
	"slices"
	"strconv"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file parses the three list properties of a container: its volumes, its port mappings and its Docker parameters.
// Each has a strict parser, which fails at the first malformed item, and a lenient one, which skips such items.

// ParseVolumes parses the items of the comma-separated list
// `spark.mesos.executor.docker.volumes`:
//
//	volume := [host_path ":"] container_path [":" mode]
//	mode   := "ro" | "rw"
//
// The mode defaults to rw. If there are two parts and the second is not a mode,
// it is the container path. The *ParseError names the first malformed item.
//
//	/c    /c:ro    /h:/c    /h:/c:ro
func ParseVolumes(items []string) ([]mesos.Volume, error) {
	return parseAll(items, parseVolume)
}

// VolumesLenient returns the well-formed volumes, and an error for each of the
// others, as Spark does (with a warning).
func VolumesLenient(items []string) ([]mesos.Volume, []error) {
	return parseItems(items, parseVolume)
}

// parseVolume parses one item in the grammar of ParseVolumes.
func parseVolume(item string) (mesos.Volume, error) {
	invalid := func(reason string) (mesos.Volume, error) {
		return mesos.Volume{}, &ParseError{Kind: "volume", Item: item, Reason: reason}
	}
	if err := checkLength("volume", item); err != nil {
		return mesos.Volume{}, err
	}
	mode := mesos.RW.Enum()
	parts := strings.Split(item, ":")
	if n := len(parts); n > 1 {
		if m := volumeMode(parts[n-1]); m != nil {
			mode, parts = m, parts[:n-1]
		} else if n == 3 {
			return invalid(`the third part must be "ro" or "rw"`)
		}
	}
	if len(parts) > 2 {
		return invalid("too many parts; expected [host_path:]container_path[:ro|:rw]")
	}
	if slices.Contains(parts, "") {
		return invalid("empty path; expected [host_path:]container_path[:ro|:rw]")
	}
	v := mesos.Volume{ContainerPath: parts[len(parts)-1], Mode: mode}
	if len(parts) == 2 {
		v.HostPath = &parts[0]
	}
	return v, nil
}

// volumeMode returns the mode that s names, or nil if s is neither "ro" nor "rw".
func volumeMode(s string) *mesos.Volume_Mode {
	switch s {
	case "ro":
		return mesos.RO.Enum()
	case "rw":
		return mesos.RW.Enum()
	}
	return nil
}

// PortMapping is one published port of a Docker container.
type PortMapping = mesos.ContainerInfo_DockerInfo_PortMapping

// ParsePortMappings parses the items of the comma-separated list
// `spark.mesos.executor.docker.portmaps`:
//
//	port_mapping := host_port ":" container_port [":" protocol]
//	protocol     := "tcp" | "udp"
//
// host_port is 0 to 65535 (0 lets Docker choose), container_port 1 to 65535;
// the protocol defaults to tcp. The *ParseError names the first malformed item.
// Spark 3.5.1 accepts any text as the protocol, and a port that is not a number
// aborts its scheduler.
//
//	80:8080    53:53:udp
func ParsePortMappings(items []string) ([]PortMapping, error) {
	return parseAll(items, parsePortMapping)
}

// PortMappingsLenient returns the well-formed mappings, and an error for each
// of the others, as Spark does (with a warning) for those with the wrong
// format.
func PortMappingsLenient(items []string) ([]PortMapping, []error) {
	return parseItems(items, parsePortMapping)
}

// parsePortMapping parses one item in the grammar of ParsePortMappings.
func parsePortMapping(item string) (PortMapping, error) {
	invalid := func(reason string) (PortMapping, error) {
		return PortMapping{}, &ParseError{Kind: "port mapping", Item: item, Reason: reason}
	}
	if err := checkLength("port mapping", item); err != nil {
		return PortMapping{}, err
	}
	parts := strings.Split(item, ":")
	if len(parts) != 2 && len(parts) != 3 {
		return invalid("expected host_port:container_port[:udp|:tcp]")
	}
	host, err := strconv.ParseUint(parts[0], 10, 16)
	if err != nil {
		return invalid("the host port must be a whole number from 0 to 65535")
	}
	container, err := strconv.ParseUint(parts[1], 10, 16)
	if err != nil || container == 0 {
		return invalid("the container port must be a whole number from 1 to 65535")
	}
	protocol := "tcp"
	if len(parts) == 3 {
		protocol = parts[2]
	}
	if protocol != "tcp" && protocol != "udp" {
		return invalid(`the protocol must be "tcp" or "udp"`)
	}
	return PortMapping{HostPort: uint32(host), ContainerPort: uint32(container), Protocol: &protocol}, nil
}

// ParseParameters parses the items of the comma-separated list
// `spark.mesos.executor.docker.parameters`, which are passed to `docker run` as --key=value:
//
//	parameter := key "=" value
//
// The value starts after the first "=" and may be empty; the key may not.
// Values cannot contain commas, because the list is split at them. The
// *ParseError names the first malformed item. The order is kept.
func ParseParameters(items []string) ([]mesos.Parameter, error) {
	return parseAll(items, parseParameter)
}

// ParametersLenient returns the well-formed parameters, and an error for each
// of the others, as Spark does (with a warning).
func ParametersLenient(items []string) ([]mesos.Parameter, []error) {
	return parseItems(items, parseParameter)
}

// parseParameter parses one item in the grammar of ParseParameters.
func parseParameter(item string) (mesos.Parameter, error) {
	if err := checkLength("parameter", item); err != nil {
		return mesos.Parameter{}, err
	}
	key, value, ok := strings.Cut(item, "=")
	if !ok || key == "" {
		return mesos.Parameter{}, &ParseError{Kind: "parameter", Item: item, Reason: "expected key=value"}
	}
	return mesos.Parameter{Key: key, Value: value}, nil
}
