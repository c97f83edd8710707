package mesosproxy

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Opener puts Mesos on the network of a storetest cluster that uses real or simulated TCP. It gives each process the address
// of its own proxy to the master, which is closed with the process. open must set the process's Close and Crash.
func Opener[T any](master string, open func(ctx context.Context, cfg raftstore.Config, master string) (storetest.Process[T], error)) storetest.Opener[T] {
	return func(ctx context.Context, cfg raftstore.Config) (storetest.Process[T], error) {
		proxy, err := New(master, cfg.Transport)
		if err != nil {
			return storetest.Process[T]{}, err
		}
		p, err := open(ctx, cfg, proxy.Addr())
		if err != nil {
			proxy.Close()
			return p, err
		}
		stop, crash := p.Close, p.Crash
		p.Close = func(ctx context.Context) error {
			defer proxy.Close()
			return stop(ctx)
		}
		p.Crash = func() {
			defer proxy.Close()
			proxy.Set(Refuse) // a dead process tells Mesos nothing more
			crash()
		}
		return p, nil
	}
}
