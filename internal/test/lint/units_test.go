package lint

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	anyValue     = `.*`
	boolValue    = `yes|no`
	syscallGroup = `@(aio|basic-io|chown|clock|cpu-emulation|debug|file-system|io-event|ipc|keyring|memlock|module|mount|network-io|` +
		`obsolete|privileged|process|raw-io|reboot|resources|setuid|signal|swap|sync|timer)`
)

// systemd237 has the directives that our units may use, and patterns for their values. Before you add one, look it
// up in src/core/load-fragment-gperf.gperf.m4 of systemd 237.
var systemd237 = map[string]string{
	"Unit.After":         anyValue,
	"Unit.Description":   anyValue,
	"Unit.Documentation": anyValue,
	"Unit.Wants":         anyValue,
	"Install.WantedBy":   anyValue,

	"Service.CapabilityBoundingSet":    `(CAP_DAC_(OVERRIDE|READ_SEARCH) ?)*`,
	"Service.ExecStart":                `/.*`,
	"Service.Group":                    anyValue,
	"Service.LimitNOFILE":              `\d+`,
	"Service.LockPersonality":          boolValue,
	"Service.MemoryDenyWriteExecute":   boolValue,
	"Service.MemoryHigh":               `\d+[KMG]`,
	"Service.NoNewPrivileges":          boolValue,
	"Service.PrivateDevices":           boolValue,
	"Service.PrivateTmp":               boolValue,
	"Service.ProtectControlGroups":     boolValue,
	"Service.ProtectHome":              `yes|no|read-only`,
	"Service.ProtectKernelModules":     boolValue,
	"Service.ProtectKernelTunables":    boolValue,
	"Service.ProtectSystem":            `yes|no|full|strict`,
	"Service.ReadWritePaths":           `-?/.*`,
	"Service.RemoveIPC":                boolValue,
	"Service.Restart":                  `always|on-failure`,
	"Service.RestartPreventExitStatus": `\d+`,
	"Service.RestartSec":               `\d+(ms|s)?`,
	"Service.RestrictAddressFamilies":  `(AF_(INET6?|UNIX|NETLINK) ?)+`,
	"Service.RestrictNamespaces":       boolValue,
	"Service.RestrictRealtime":         boolValue,
	"Service.StartLimitInterval":       `\d+`,
	"Service.StateDirectory":           `[\w-]+`,
	"Service.StateDirectoryMode":       `0[0-7]{3}`,
	"Service.SystemCallArchitectures":  `native`,
	"Service.SystemCallErrorNumber":    `E[A-Z]+`,
	"Service.SystemCallFilter":         `~((` + syscallGroup + `|\w+) ?)+`, // 219 knows no groups, so an allow list would be empty
	"Service.TimeoutStopSec":           `\d+`,
	"Service.Type":                     `simple|forking|oneshot|dbus|notify|idle`,
	"Service.UMask":                    `0[0-7]{3}`,
	"Service.User":                     anyValue,
	"Service.WorkingDirectory":         `/.*`,
}

// units returns the settings of every systemd unit, including those in the documentation, as SECTION.KEY=VALUE.
func units(t *testing.T) map[string][]string {
	t.Helper()
	found := make(map[string][]string)
	err := filepath.WalkDir(moduleRoot(t), func(path string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err != nil || ext != ".service" && ext != ".md" {
			return err
		}
		content, err := os.ReadFile(path)
		for block := range strings.SplitSeq(string(content), "```") {
			if !strings.Contains(block, "[Service]\n") {
				continue
			}
			section := ""
			for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", " ")) {
				if line = strings.TrimSpace(line); strings.HasPrefix(line, "[") {
					section = strings.Trim(line, "[]")
				} else if section != "" && line != "" && line[0] != '#' {
					found[path] = append(found[path], section+"."+line)
				}
			}
		}
		return err
	})
	if err != nil || len(found) < 2 {
		t.Fatalf("found %d units, want those of the node and the shuffle service: %v", len(found), err)
	}
	return found
}

func TestUnitsSuitSystemd237(t *testing.T) {
	for path, settings := range units(t) {
		for _, setting := range settings {
			key, value, _ := strings.Cut(setting, "=")
			if pattern, known := systemd237[key]; !known {
				t.Errorf("%s: got %s, want only keys that are known to work with systemd 237", path, setting)
			} else if !regexp.MustCompile(`^(` + pattern + `)$`).MatchString(value) {
				t.Errorf("%s: got %s, want a value that matches %s, as is known to work with systemd 237", path, setting, pattern)
			}
		}
	}
}

func TestUnitsRestartAfterEverythingButAConfigurationMistake(t *testing.T) {
	for path, settings := range units(t) {
		// With on-failure, systemd would take death by SIGPIPE for a clean exit.
		for _, want := range []string{"Service.Restart=always", "Service.RestartPreventExitStatus=2", "Service.StartLimitInterval=0"} {
			if !slices.Contains(settings, want) {
				t.Errorf("%s lacks %s", path, want)
			}
		}
	}
}
