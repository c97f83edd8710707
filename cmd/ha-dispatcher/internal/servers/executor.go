package servers

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
)

// newExecutor returns the 'executor' command, a custom Mesos executor that runs commands as tasks. An agent starts it,
// and passes its configuration in environment variables. Package executor does the work; the command only maps its
// errors to exit codes.
func newExecutor() *cobra.Command {
	var f struct {
		killGrace time.Duration
		maxTasks  int
		logFormat string
	}
	c := &cobra.Command{
		Use:   "executor",
		Short: "Run commands as Mesos tasks (only an agent can start this)",
		Long: `Runs commands as Mesos tasks, for tests and for work other than Spark. You don't start it yourself: an agent does, when
your framework launches a task with this executor:

  "executor": {"type": "CUSTOM", "executor_id": {"value": "commands"},
    "command": {"shell": false, "value": "/usr/bin/ha-dispatcher",
      "arguments": ["ha-dispatcher", "executor"]}}

The data of each task is a command in JSON, in one of these forms:

  {"argv": ["/bin/date", "-u"], "env": {"TZ": "UTC"}, "timeout": "30s"}
  {"shell": "sort < in > out"}

The output is in tasks/ID/stdout and tasks/ID/stderr in the sandbox. Tasks survive a restart of the agent if the
framework uses checkpoints. The exit code is:

  0  the agent or SIGTERM ended it
  1  the agent refused it
  2  it was not started by an agent
  3  the agent is lost`,
		Example: `  # As the command of an ExecutorInfo, not in your shell
  ha-dispatcher executor --max-tasks 100 --kill-grace 10s`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := checkLogFormat(f.logFormat); err != nil {
				return err
			}
			cfg, err := agent.ConfigFromEnv(os.Getenv)
			if err != nil {
				return cli.WithExitCode(cli.ExitUsage, err)
			}
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			if f.logFormat == "json" {
				log = slog.New(slog.NewJSONHandler(os.Stderr, nil))
			}
			err = executor.Run(c.Context(), executor.Config{Mesos: cfg, KillGrace: f.killGrace, MaxTasks: f.maxTasks, Logger: log},
				executor.Commands{Dir: cfg.Sandbox})
			switch {
			case errors.Is(err, context.Canceled):
				return nil // a signal has stopped the executor, after it delivered all updates to the agent
			case errors.Is(err, executor.ErrConfig):
				return cli.WithExitCode(cli.ExitUsage, err)
			case errors.Is(err, agent.ErrAgentLost):
				return cli.WithExitCode(cli.ExitUnavailable, err)
			}
			return err
		},
	}

	fl := c.Flags()
	fl.DurationVar(&f.killGrace, "kill-grace", 3*time.Second, "time between SIGTERM and SIGKILL, "+
		"unless the task or the kill request sets its own grace period")
	fl.IntVar(&f.maxTasks, "max-tasks", 1000, "maximum number of running tasks; additional tasks fail immediately")
	fl.StringVar(&f.logFormat, "log-format", "text", "log format: text or json")
	return c
}
