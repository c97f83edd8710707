package backend

import (
	"embed"
	"io/fs"
	"slices"
	"sync"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Executors outlive an upgrade of the nodes, and Mesos gives them only tasks that describe them as they were started.
// The log has only a fingerprint of that description, which may contain secrets. So a node can also describe
// executors as earlier releases did, and the fingerprint tells which description is right.

//go:embed released/*.jar.gz
var releasedFiles embed.FS

// releasedJars returns the Context.TaskExecutor of each release.
var releasedJars = sync.OnceValue(func() (jars [][]byte) {
	names, _ := fs.Glob(releasedFiles, "released/*") // embedded files can always be read
	for _, name := range names {
		jar, _ := releasedFiles.ReadFile(name)
		jars = append(jars, jar)
	}
	return jars
})

// earlierExecutors returns the ways in which earlier releases may have described an executor: each released form of the
// command, combined with the current jar and with each released one.
func (s *Settings) earlierExecutors() []ExecutorBuilder {
	var out []ExecutorBuilder
	for _, jar := range append([][]byte{s.context.TaskExecutor}, releasedJars()...) {
		earlier := *s
		earlier.context.TaskExecutor = jar
		earlier.executorData = s.executorDataV080
		out = append(out, earlier.AgentExecutor, earlier.executorV070, earlier.executorV030)
	}
	return out
}

// runningExecutor returns the description of an earlier release that has this fingerprint, or nil if there is none.
func (s *Settings) runningExecutor(fingerprint uint64, e AgentExecutorSpec, resources []mesos.Resource) *mesos.ExecutorInfo {
	for _, build := range s.earlierExecutors() {
		if info, got, err := s.agentExecutor(build, e, resources); err == nil && got == fingerprint {
			return info
		}
	}
	return nil
}

// executorV070 is AgentExecutor as of releases 0.4.0 to 0.7.0, whose command did not set HOME.
func (s *Settings) executorV070(e AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
	plain := *s
	plain.context.DefaultHome = false
	return plain.AgentExecutor(e)
}

// executorV030 is AgentExecutor as of release 0.3.0, whose command did not depend on images or secrets.
func (s *Settings) executorV030(e AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
	plain := *s
	plain.container, plain.secrets = mesosutil.Container{}, mesosutil.SecretSettings{}
	info, err := plain.executorV070(e)
	if err != nil {
		return nil, err
	}
	variables, err := s.secrets.Environment()
	if err != nil {
		return nil, err
	}
	volumes, err := s.secrets.Volumes()
	if err != nil {
		return nil, err
	}
	info.Command.Environment.Variables = append(info.Command.Environment.Variables, variables...)
	info.Container = containerV030(s.container)
	info.Container.Volumes = slices.Concat(info.Container.Volumes, volumes)
	return info, nil
}

// containerV030 is Container.Info as of release 0.3.0, which passed the settings through unchanged.
func containerV030(c mesosutil.Container) *mesos.ContainerInfo {
	info := mesosutil.Container{Image: c.Image, Containerizer: c.Containerizer, ForcePull: c.ForcePull}.Info()
	if c.Image != "" {
		info.Volumes = c.Volumes
	}
	if c.Network != "" {
		info.NetworkInfos = []mesos.NetworkInfo{mesosutil.NewNetworkInfo(c.Network, c.NetworkLabels)}
	}
	if docker := info.Docker; docker != nil {
		if c.Network != "" {
			docker.Network = mesos.ContainerInfo_DockerInfo_USER.Enum()
			docker.Parameters = []mesos.Parameter{{Key: "net", Value: c.Network}}
		}
		docker.PortMappings, docker.Parameters = c.PortMappings, append(docker.Parameters, c.Parameters...)
	}
	return info
}
