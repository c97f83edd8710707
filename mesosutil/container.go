package mesosutil

import (
	"cmp"
	"fmt"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// The values of `spark.mesos.containerizer`.
const (
	dockerContainerizer = "docker"
	MesosContainerizer  = "mesos"
)

// The properties of a container. Spark uses the executor's keys for drivers as
// well.
const (
	ContainerizerKey  = "spark.mesos.containerizer"
	DockerImageKey    = "spark.mesos.executor.docker.image"
	dockerForceKey    = "spark.mesos.executor.docker.forcePullImage"
	DockerVolumesKey  = "spark.mesos.executor.docker.volumes"
	DockerPortMapsKey = "spark.mesos.executor.docker.portmaps"
	DockerParamsKey   = "spark.mesos.executor.docker.parameters"
	NetworkNameKey    = "spark.mesos.network.name"
	NetworkLabelsKey  = "spark.mesos.network.labels"
)

// Container describes the container of a task. The zero value is a plain Mesos
// container without an image.
type Container struct {
	// Containerizer is "docker" or MesosContainerizer; empty means
	// Docker. It is ignored without an image.
	Containerizer string
	// Image is a Docker image name. Without it, ForcePull, Volumes,
	// PortMappings and Parameters are ignored, as in Spark.
	Image        string
	ForcePull    bool
	Volumes      []mesos.Volume
	PortMappings []PortMapping     // Docker containerizer only
	Parameters   []mesos.Parameter // Docker containerizer only
	// Network is the name of a CNI or Docker network. Labels belong to it and are
	// ignored without a name.
	Network       string
	NetworkLabels []mesos.Label
}

// ParseContainer reads the container properties of conf. A malformed value is
// refused with a *ParseError that names the key, even if the property would be
// ignored.
func ParseContainer(conf Lookup) (Container, error) {
	var c Container
	c.Containerizer, _ = conf(ContainerizerKey)
	switch c.Containerizer {
	case "", dockerContainerizer, MesosContainerizer:
	default:
		return Container{}, &ParseError{Key: ContainerizerKey, Kind: "containerizer", Item: c.Containerizer,
			Reason: `must be "docker" or "mesos"`}
	}
	c.Image, _ = conf(DockerImageKey)
	if text, ok := conf(dockerForceKey); ok {
		switch strings.ToLower(strings.TrimSpace(text)) {
		case "true":
			c.ForcePull = true
		case "false":
		default:
			return Container{}, &ParseError{Key: dockerForceKey, Kind: "boolean", Item: text, Reason: `must be "true" or "false"`}
		}
	}
	items := func(key string) []string {
		text, _ := conf(key)
		return splitList(text)
	}
	var err error
	if c.Volumes, err = ParseVolumes(items(DockerVolumesKey)); err != nil {
		return Container{}, withKey(err, DockerVolumesKey)
	}
	if c.PortMappings, err = ParsePortMappings(items(DockerPortMapsKey)); err != nil {
		return Container{}, withKey(err, DockerPortMapsKey)
	}
	if c.Parameters, err = ParseParameters(items(DockerParamsKey)); err != nil {
		return Container{}, withKey(err, DockerParamsKey)
	}
	c.Network, _ = conf(NetworkNameKey)
	labels, _ := conf(NetworkLabelsKey)
	if c.NetworkLabels, err = ParseLabels(labels); err != nil {
		return Container{}, withKey(err, NetworkLabelsKey)
	}
	return c, nil
}

// Info returns the ContainerInfo of a task. It is never nil, even if the
// container is empty. Its type is DOCKER if there is an image and the
// containerizer is Docker, otherwise MESOS. The host ports of its port mappings
// must be among the resources of the task.
func (c Container) Info() *mesos.ContainerInfo {
	info := &mesos.ContainerInfo{Type: mesos.ContainerInfo_MESOS.Enum()}
	if c.Network != "" {
		info.NetworkInfos = []mesos.NetworkInfo{NewNetworkInfo(c.Network, c.NetworkLabels)}
	}
	switch {
	case c.Image == "":
		return info
	case c.Containerizer == MesosContainerizer:
		info.Mesos = c.mesosInfo()
	default:
		info.Type = mesos.ContainerInfo_DOCKER.Enum()
		info.Docker = &mesos.ContainerInfo_DockerInfo{Image: c.Image, ForcePullImage: new(c.ForcePull)}
		c.addParameters(info)
		c.addPortMappings(info.Docker)
	}
	c.addVolumes(info)
	return info
}

// mesosInfo returns the settings with which the Mesos containerizer runs c's Docker image.
func (c Container) mesosInfo() *mesos.ContainerInfo_MesosInfo {
	return &mesos.ContainerInfo_MesosInfo{Image: &mesos.Image{
		Type:   mesos.Image_DOCKER.Enum(),
		Docker: &mesos.Image_Docker{Name: c.Image},
		Cached: new(!c.ForcePull),
	}}
}

// addParameters adds the Docker parameters to info, and chooses the network. Mesos always passes --net, and Docker
// rejects a second one. A "net" or "network" parameter is therefore turned into Mesos' own network setting, unless it
// contradicts the network that is already chosen.
func (c Container) addParameters(info *mesos.ContainerInfo) {
	network := c.Network
	for _, p := range c.Parameters {
		if (p.Key == "net" || p.Key == "network") && (network == "" || network == p.Value) {
			network = p.Value
		} else {
			info.Docker.Parameters = append(info.Docker.Parameters, p)
		}
	}
	switch network {
	case "":
		return
	case "host":
		info.Docker.Network, info.NetworkInfos = mesos.ContainerInfo_DockerInfo_HOST.Enum(), nil
		return
	case "none":
		info.Docker.Network = mesos.ContainerInfo_DockerInfo_NONE.Enum()
	case "bridge":
		info.Docker.Network = mesos.ContainerInfo_DockerInfo_BRIDGE.Enum()
	default:
		info.Docker.Network = mesos.ContainerInfo_DockerInfo_USER.Enum()
	}
	info.NetworkInfos = []mesos.NetworkInfo{NewNetworkInfo(network, c.NetworkLabels)}
}

// addPortMappings adds the port mappings to docker. A mapping without a host port becomes a "publish" parameter
// instead, because Mesos would look for port 0 among the task's resources.
func (c Container) addPortMappings(docker *mesos.ContainerInfo_DockerInfo) {
	for _, m := range c.PortMappings {
		if m.HostPort != 0 {
			docker.PortMappings = append(docker.PortMappings, m)
			continue
		}
		port := fmt.Sprintf("%d/%s", m.ContainerPort, cmp.Or(m.GetProtocol(), "tcp"))
		docker.Parameters = append(docker.Parameters, mesos.Parameter{Key: "publish", Value: port})
	}
}

// addVolumes adds the volumes to info, and gives each a source, which Mesos requires. A volume without a host path is
// meant to last as long as its container. Where possible, it becomes an anonymous Docker volume, which inherits the
// owner of its path in the image. Otherwise, it becomes a directory in the sandbox.
func (c Container) addVolumes(info *mesos.ContainerInfo) {
	for i, v := range c.Volumes {
		if v.HostPath == nil && v.Image == nil && v.Source == nil {
			if info.Docker != nil && v.GetMode() == mesos.RW { // an anonymous volume cannot be read-only
				info.Docker.Parameters = append(info.Docker.Parameters, mesos.Parameter{Key: "volume", Value: v.ContainerPath})
				continue
			}
			v.HostPath = new(fmt.Sprint(".volume-", i))
		}
		info.Volumes = append(info.Volumes, v)
	}
}

// NewNetworkInfo joins a task to a named (CNI) network. The labels are for the
// network plugin.
func NewNetworkInfo(name string, labels []mesos.Label) mesos.NetworkInfo {
	info := mesos.NetworkInfo{Name: &name}
	if len(labels) > 0 {
		info.Labels = &mesos.Labels{Labels: labels}
	}
	return info
}
