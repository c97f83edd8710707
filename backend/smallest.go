package backend

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// ParseExecutor reads only the settings that say what an executor needs from an agent, in the mode that the properties
// select. It is for a driver that has not started, whose agent or code may supply the rest. The error joins one
// *InvalidError for each invalid property.
func ParseExecutor(properties map[string]string) (*Settings, error) {
	r, s := newSettingsReader(sparkconf.View(properties)), new(Settings)
	r.readCores(s)
	r.readMemory(s)
	r.readOffers(s)
	r.readTask(s)
	s.taskCPUs, _ = taskCPUs(r.Conf)
	if !r.Bool(sparkconf.Coarse) {
		r.readFine(s)
	} else if s.maxCores == 0 && s.CoresMax > 0 {
		r.reject(sparkconf.CoresMax.Name, fmt.Sprintf("no executor can ever start, because each has %d cores", s.MinCores))
	}
	return s, r.err()
}
