package main

import (
	"bytes"
	"errors"
	"log"
	"os"
	"reflect"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// These editions need the library of 0.5.0 or later.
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
	for name, run := range offline {
		editions[name] = func(cfg raftstore.Config) {
			if err := run(cfg, raftstore.MachineFor(cfg, (*Counter).apply)); err != nil {
				log.Fatal(err)
			}
		}
	}
	editions["forgetful"] = func(cfg raftstore.Config) {
		cfg.KeyRetention = time.Millisecond
		editions["timers"](cfg)
	}
	editions["timers"] = func(cfg raftstore.Config) {
		cfg.BackgroundSnapshots = true
		serve(cfg, (*timedCounter).apply, answerMore)
	}
}

// offline has the editions that work on a stopped node, and then exit.
var offline = map[string]func(raftstore.Config, raftstore.Machine) error{
	"export": func(cfg raftstore.Config, m raftstore.Machine) error {
		var archive bytes.Buffer
		if err := raftstore.ExportSnapshot(cfg.DataDir, "", "", m, &archive); err != nil {
			return err
		}
		return os.WriteFile("archive", archive.Bytes(), 0o600)
	},
	"import": func(_ raftstore.Config, m raftstore.Machine) error {
		archive, err := os.ReadFile("archive")
		if err != nil {
			return err
		}
		var state bytes.Buffer
		if _, err := raftstore.ReadArchive(bytes.NewReader(archive), &state, "", ""); err != nil {
			return err
		}
		return m.Restore(&state)
	},
	"recover": func(cfg raftstore.Config, m raftstore.Machine) error {
		return raftstore.RecoverPeers(cfg.DataDir, "", m, cfg.Peers)
	},
}

type timedCounter struct {
	Counter
	Timers raftstore.Timers[command]
}

func (s *timedCounter) apply(c command) (int, error) {
	switch c.Verb {
	case "timer":
		s.Timers.Set("add", c.Now, command{Verb: "add"})
	case "later":
		s.Timers.Set("later", c.Now.Add(time.Hour), command{Verb: "add"})
	case "cancel":
		s.Timers.Cancel("later")
	}
	return s.Counter.apply(c)
}

func answerMore[S any](node *raftstore.Replicated[S, command, int], verb string) (any, error) {
	switch word, _, _ := strings.Cut(verb, " "); word {
	case "key": // the whole line is the key
		return node.DoWithKey(ctx, verb, command{Verb: "add"})
	case "misuse": // sends another command with the key that follows
		_, err := node.DoWithKey(ctx, strings.TrimPrefix(verb, "misuse "), command{Verb: "cancel"})
		return errors.Is(err, raftstore.ErrInvalidKey), nil
	case "purge": // by name, because release 0.8.0 lacks the method
		err, _ := reflect.ValueOf(node.Store).MethodByName("Purge").Call([]reflect.Value{reflect.ValueOf(ctx)})[1].Interface().(error)
		return "purged", err
	case "pending":
		var pending bool
		err := node.Read(ctx, func(s *S) {
			any(s).(*timedCounter).Timers.Each(func(name string, _ time.Time, _ command) { pending = pending || name == "later" })
		})
		return pending, err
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
