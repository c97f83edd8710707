package servers

import (
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/backup"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
)

// backupFlags are the flags of serve for automatic backups.
type backupFlags struct {
	backup.Options
	flags *pflag.FlagSet
}

func (f *backupFlags) register(fl *pflag.FlagSet) {
	f.flags = fl
	f.Define(fl)
	fl.BoolVar(&f.WithFiles, "backup-with-files", false, "include the uploaded files in each backup")
}

// apply sets cfg.Backup.
func (f *backupFlags) apply(cfg *node.Config) (err error) {
	if cfg.Backup, err = f.Resolve(cfg.DataDir, f.flags.Changed); err != nil {
		return cli.WithExitCode(cli.ExitUsage, err)
	}
	return nil
}
