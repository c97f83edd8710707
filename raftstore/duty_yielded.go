package raftstore

import (
	"context"
	"errors"
	"fmt"
)

// Yielded returns an error if the cluster leaves one of this node's duties to a copy of itself; see Duty.Yielded.
func (s *Store) Yielded() error {
	_, why := s.duties.yielded()
	return errors.Join(why...)
}

// Reinstate takes back the duties that Yielded reports. A backend then kills the tasks that only the other cluster
// knows, so call it only when an operator says so. It does not wait until the work has resumed.
// As after Revive, no earlier recovery can stop the cluster any more.
func (s *Store) Reinstate(ctx context.Context) error {
	if _, err := s.Linearize(ctx); err != nil {
		return err
	}
	yielded, _ := s.duties.yielded()
	for _, d := range yielded {
		if d.Reinstate == nil {
			return fmt.Errorf("raftstore: %s cannot be reinstated; set Duty.Reinstate", d.Name)
		}
		if err := d.Reinstate(ctx); err != nil {
			return fmt.Errorf("%s: %w", d.Name, err)
		}
	}
	s.membership.Reinstate()
	return nil
}

func (ds *duties) yielded() (yielded []*Duty, why []error) {
	for _, d := range ds.current().watched {
		if d.Yielded == nil {
			continue
		}
		if err := d.Yielded(); err != nil && !d.done() {
			yielded = append(yielded, d)
			why = append(why, fmt.Errorf("%s: %w", d.Name, err))
		}
	}
	return yielded, why
}
