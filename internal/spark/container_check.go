package spark

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// CheckContainer rejects a container that cannot start, or that would start without its secrets. It is meant for new
// submissions only; those already accepted are left to Mesos. The error is a *mesosutil.ParseError.
func CheckContainer(c mesosutil.Container, secrets mesosutil.SecretSettings) error {
	if c.Image == "" {
		return nil
	}
	if err := checkVolumes(c.Volumes); err != nil {
		return err
	}
	docker := c.Info().Docker
	if docker == nil {
		return nil
	}
	return cmp.Or(checkParameters(docker), checkPorts(c.PortMappings, docker), checkDockerSecrets(secrets))
}

// checkVolumes rejects a volume whose container path is unusable, or the same as that of an earlier volume.
func checkVolumes(volumes []mesos.Volume) error {
	seen := make(map[string]bool)
	for _, v := range volumes {
		target := path.Clean(v.ContainerPath)
		var reason string
		switch {
		case !path.IsAbs(target) && v.HostPath == nil: // perhaps an option, as in /a:/b:ro,z
			reason = "the container path must be absolute; commas separate volumes, so a volume can have only one option, ro or rw"
		case !path.IsAbs(target) && !path.IsAbs(v.GetHostPath()):
			reason = "without an absolute host path, the container path must be absolute"
		case target == "/":
			reason = "a volume cannot replace the whole image; choose a directory"
		case seen[target]:
			reason = "two volumes have this container path; remove one"
		default:
			seen[target] = true
			continue
		}
		return &mesosutil.ParseError{
			Key: mesosutil.DockerVolumesKey, Kind: "volume", Item: v.ContainerPath, Reason: reason,
		}
	}
	return nil
}

// checkParameters rejects the options for `docker run` that conflict with those that Mesos passes itself.
func checkParameters(docker *mesos.ContainerInfo_DockerInfo) error {
	for _, p := range docker.Parameters {
		reason := ""
		switch p.Key {
		case "name":
			reason = "Mesos names its containers itself; remove it, or use label=…"
		case "net", "network": // an additional network
			if docker.GetNetwork() != mesos.ContainerInfo_DockerInfo_USER || slices.Contains([]string{"host", "bridge", "none"}, p.Value) {
				reason = "Docker cannot combine the networks host, " +
					"bridge or none with another network; name only one, in " + mesosutil.NetworkNameKey
			}
		}
		if reason != "" {
			return &mesosutil.ParseError{
				Key: mesosutil.DockerParamsKey, Kind: "parameter", Item: p.Key + "=" + p.Value, Reason: reason,
			}
		}
	}
	return nil
}

// checkPorts rejects port mappings on a network that cannot publish ports, and two mappings of the same host port and
// protocol.
func checkPorts(mappings []mesosutil.PortMapping, docker *mesos.ContainerInfo_DockerInfo) error {
	for i, m := range mappings {
		hasSameHostPort := func(o mesosutil.PortMapping) bool {
			return o.HostPort == m.HostPort && o.GetProtocol() == m.GetProtocol()
		}
		var reason string
		switch {
		case !canPublishPorts(docker):
			reason = "only a container with a network of its own can publish ports; remove the mapping, or set " +
				mesosutil.NetworkNameKey + " to bridge or to one of your Docker networks"
		case m.HostPort != 0 && slices.ContainsFunc(mappings[:i], hasSameHostPort):
			reason = "two mappings have this host port; change one"
		default:
			continue
		}
		return &mesosutil.ParseError{
			Key: mesosutil.DockerPortMapsKey, Kind: "port mapping", Item: fmt.Sprintf("%d:%d", m.HostPort, m.ContainerPort),
			Reason: reason,
		}
	}
	return nil
}

// checkDockerSecrets rejects the kinds of secrets that the Docker containerizer cannot deliver: files, and references
// that a secret resolver would look up.
func checkDockerSecrets(s mesosutil.SecretSettings) error {
	const useMesos = mesosutil.ContainerizerKey + "=mesos"
	switch {
	case len(s.Filenames) > 0:
		return &mesosutil.ParseError{
			Key: s.Prefix + "filenames", Kind: "secret",
			Reason: "the Docker containerizer does not support file-based secrets; use " + s.Prefix + "envkeys, or set " + useMesos,
		}
	case len(s.Names) > 0 && len(s.EnvKeys) > 0:
		return &mesosutil.ParseError{
			Key: s.Prefix + "names", Kind: "secret",
			Reason: "the Docker containerizer does not support reference secrets; use " + s.Prefix + "values, or set " + useMesos,
		}
	}
	return nil
}
