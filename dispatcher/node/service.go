package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	drivers "github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest/sparkwire"
)

// Dispatcher returns the node's dispatcher, for calls that don't leave the process.
func (n *Node) Dispatcher() dispatcher.Service { return service{n.inner.Service()} }

type service struct{ drivers *drivers.Service }

func (s service) Submit(ctx context.Context, sub dispatcher.Submission) (dispatcher.Receipt, error) {
	if err := checkRequest(sub); err != nil {
		return dispatcher.Receipt{}, fmt.Errorf("%w: %w", dispatcher.ErrInvalid, err)
	}
	receipt, err := s.drivers.Submit(ctx, launch.Submission{
		AppResource: sub.AppResource, MainClass: sub.MainClass, Args: sub.Args, Properties: sub.Properties, Environment: sub.Environment,
	}, drivers.Request{Key: propose.KeyOfUser(sub.User, sub.Key), User: sub.User})
	if _, invalid := errors.AsType[*launch.InvalidError](err); invalid {
		err = fmt.Errorf("%w: %w", dispatcher.ErrInvalid, err)
	}
	return dispatcher.Receipt{DriverID: receipt.DriverID, Warnings: receipt.Warnings}, err
}

// maxUserBytes limits the name of a user. The user of a token cannot be longer either.
const maxUserBytes = 255

// checkRequest requires a key, and checks what the REST API has checked by the time it passes a submission on.
func checkRequest(sub dispatcher.Submission) error {
	if len(sub.User) > maxUserBytes || !utf8.ValidString(sub.User) || strings.ContainsFunc(sub.User, unicode.IsControl) {
		return fmt.Errorf("the user must be at most %d bytes of UTF-8, without control characters", maxUserBytes)
	}
	if sub.Key == "" {
		return errors.New("it has no Key; give each job its own, and keep it for retries, so that they cannot start a second driver")
	}
	if err := propose.CheckKey(sub.Key); err != nil {
		return fmt.Errorf("the key %w", err)
	}
	if len(sub.Args) > rest.MaxBodyValues { // the limit on the size doesn't count empty ones
		return fmt.Errorf("there are %d arguments, but at most %d are allowed", len(sub.Args), rest.MaxBodyValues)
	}
	return sparkwire.ValidateProperties(sub.Properties)
}

func (s service) Kill(ctx context.Context, id string) error {
	if _, err := s.Driver(ctx, id); err != nil { // keeps an arbitrary text out of the log
		return err
	}
	receipt, err := s.drivers.Kill(ctx, id, drivers.Request{})
	switch {
	case err != nil || receipt.Success:
		return err
	case receipt.Code == fsm.CodeNotFound:
		return dispatcher.ErrNotFound
	}
	return &fsm.RefusedError{Code: receipt.Code, Message: receipt.Message}
}

func (s service) Driver(ctx context.Context, id string) (*fsm.Driver, error) {
	d, err := s.drivers.Driver(ctx, id, drivers.Linearizable)
	if !errors.Is(err, drivers.ErrNotFound) {
		return d, err
	}
	if outcome, found := s.drivers.State().View().Outcome(id); found {
		return outcome, nil
	}
	return nil, dispatcher.ErrNotFound
}
