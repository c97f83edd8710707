package main

import "github.com/ha-dispatcher/ha-dispatcher/raftstore"

// These editions need the current library.
func init() {
	editions["background"] = func(cfg raftstore.Config) {
		cfg.BackgroundSnapshots = true
		cfg.Init = raftstore.InitWith(func(s *Counter) {
			if s.Labels == nil {
				s.Labels = make(map[string]string)
			}
		})
		serve(cfg, (*Counter).apply, answerMore)
	}
	editions["timers"] = func(cfg raftstore.Config) {
		cfg.BackgroundSnapshots = true
		serve(cfg, (*timedCounter).apply, answerMore)
	}
}

type timedCounter struct {
	Counter
	Timers raftstore.Timers[command]
}

func (s *timedCounter) apply(c command) (int, error) {
	if c.Verb == "timer" {
		s.Timers.Set("add", c.Now, command{Verb: "add"})
	}
	return s.Counter.apply(c)
}

func answerMore[S any](node *raftstore.Replicated[S, command, int], verb string) (any, error) {
	switch verb {
	case "key":
		return node.DoWithKey(ctx, "key", command{Verb: "add"})
	case "add": // takes the result from Watch
		index, err := node.ReadWithIndex(ctx, func(*S) {})
		if err == nil {
			_, err = answer(node, verb)
		}
		if err != nil {
			return nil, err
		}
		for change, err := range node.Watch(ctx, index) {
			if err != nil {
				return nil, err
			}
			return change.Commands[0].Result, nil
		}
	}
	return answer(node, verb)
}
