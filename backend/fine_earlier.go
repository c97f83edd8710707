package backend

import (
	"embed"
	"io/fs"
	"strings"
	"sync"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
)

// Executors outlive an upgrade of the nodes, and Mesos gives them only tasks that describe them as they were started.
// The log has only a fingerprint of that description, which may contain secrets. So a node can also describe
// executors as the last release did, and the fingerprint tells which description is right. An executor that none fits
// is replaced once its tasks have ended.

//go:embed released/*.jar.gz
var releasedFiles embed.FS

// releasedJar returns the Context.TaskExecutor of the last release, which is the only file in releasedFiles.
var releasedJar = sync.OnceValue(func() []byte {
	names, _ := fs.Glob(releasedFiles, "released/*") // embedded files can always be read
	jar, _ := releasedFiles.ReadFile(names[0])
	return jar
})

// earlierExecutors returns the ways in which the last release may have described an executor: each form of its command,
// combined with the current jar and with its own.
func (s *Settings) earlierExecutors() []ExecutorBuilder {
	withReleasedJar := *s
	withReleasedJar.context.TaskExecutor = releasedJar()
	return []ExecutorBuilder{s.AgentExecutor, s.executorWithoutHome, withReleasedJar.AgentExecutor, withReleasedJar.executorWithoutHome}
}

// runningExecutor returns the description of the last release that has this fingerprint, or nil if there is none.
func (s *Settings) runningExecutor(fingerprint uint64, e AgentExecutorSpec, resources []mesos.Resource) *mesos.ExecutorInfo {
	unconfined := *s
	unconfined.context.Confine = nil // 0.9.0 has none
	for _, build := range s.earlierExecutors() {
		if info, got, err := unconfined.agentExecutor(build, e, resources); err == nil && got == fingerprint {
			return info
		}
	}
	return nil
}

// executorWithoutHome is AgentExecutor with a command that does not set HOME, as 0.9.0 built it for programs on the library.
func (s *Settings) executorWithoutHome(e AgentExecutorSpec) (*mesos.ExecutorInfo, error) {
	info, err := s.AgentExecutor(e)
	if err != nil {
		return nil, err
	}
	info.Command.Value = new(strings.Replace(info.Command.GetValue(), taskuser.DefaultHome, "", 1))
	return info, nil
}
