package stacks

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/preview"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
)

// draft is a control plane whose store is a private copy. It collects the transactions of a deploy.
type draft struct {
	member.Control // the real one
	deploy         store.Deploy
	user           access.User // the creator
	before, state  *store.Store
	replaced       []string // as in report.DraftRequest
	// networks are the transactions that create networks, and steps all others.
	networks, steps []func(*store.Tx) error
	effects         []func(context.Context) error
	// drafts.mu guards these. The timer runs while no request has the draft.
	expiry         *time.Timer
	requests, size int64
}

// newDraft returns a draft in which a deploy is open.
func newDraft(ctx context.Context, c member.Control, deploy store.Deploy) (*draft, error) {
	before := c.Store().Draft()
	d := &draft{Control: c, deploy: deploy, user: access.UserOf(ctx), before: before, state: before.Draft()}
	defer d.state.TakeSteps() // apply opens the real deploy
	return d, bookOf(d).Open(ctx, deploy)
}

// Store implements member.Control.
func (d *draft) Store() *store.Store { return d.state }

// Barrier implements member.Control.
func (d *draft) Barrier(context.Context) error { return nil }

// Propose implements member.Control. It gives new networks a subnet, as the leader will.
func (d *draft) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	index, err := d.state.Local().Propose(ctx, b)
	if err == nil && slices.ContainsFunc(b.Changes, func(c store.Change) bool { return c.Kind == store.KindNetwork }) {
		err = preview.Allocate(ctx, d.state.Whole())
		d.state.TakeSteps() // only the leader allocates in the real store
	}
	return index, err
}

// Postpone is called by member.Effect.
func (d *draft) Postpone(fn func(context.Context) error) { d.effects = append(d.effects, fn) }

// ReplacedNetworks is called by member.ReplacedNetworks.
func (d *draft) ReplacedNetworks() []string { return d.replaced }

// maxAttempts limits how often a commit is repeated because another command has taken one of its names or versions.
const maxAttempts = 20

// commit repeats the transactions on the real store. Networks come first, because services are checked against their subnets. All
// else is one batch if it fits. The commit goes on if the client disconnects.
func (d *draft) commit(ctx context.Context) error {
	if len(d.replaced) > 0 {
		return fault.Invalid("a draft that replaces networks of the engine cannot be stored")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*member.ManagerTimeout)
	defer cancel()
	for _, prepare := range append(d.effects, d.createNetworks) {
		if err := prepare(ctx); err != nil {
			return err
		}
	}
	for range maxAttempts {
		err := store.Atomically(ctx, d.Control.Store(), d.Control, func(s *store.Store, p store.Proposer) error {
			before := s.Draft()
			if err := d.apply(ctx, history.Book{Store: s, Proposer: p}); err != nil {
				return err
			}
			return checkSharedRoutes(before, s) // another stack may have joined a route since the review
		})
		if errors.Is(err, store.ErrTooLarge) {
			return d.apply(ctx, bookOf(d.Control))
		}
		if !errors.Is(err, store.ErrSequence) && !errors.Is(err, store.ErrNameConflict) && !errors.Is(err, store.ErrExists) {
			return err
		}
	}
	return fault.New(http.StatusConflict, "another command has changed stack %s meanwhile: try again", d.deploy.Stack)
}

// createNetworks stores the new networks, and waits until the leader has given them subnets.
func (d *draft) createNetworks(ctx context.Context) error {
	err := run(ctx, bookOf(d.Control), d.networks)
	if err != nil || len(d.networks) == 0 {
		return err
	}
	var waiting *store.Network
	err = d.Control.Store().Await(ctx, func(v *store.View) bool {
		waiting = nil
		for _, n := range v.Networks() {
			if !n.Ready && n.Spec.Labels[store.StackLabel] == d.deploy.Stack {
				waiting = n
			}
		}
		return waiting == nil || waiting.Error != ""
	})
	if err != nil || waiting == nil {
		return err
	}
	removal := store.TransactOnce(ctx, d.Control.Store(), d.Control, func(tx *store.Tx) error { tx.Remove(waiting); return nil })
	return errors.Join(fault.Invalid("network %s gets no subnet: %s", waiting.Spec.Name, waiting.Error), removal)
}

// apply runs the steps as one deploy.
func (d *draft) apply(ctx context.Context, b history.Book) error {
	if err := b.Open(ctx, d.deploy); err != nil {
		return err
	}
	var err error
	for i := 0; i < len(d.steps) && err == nil; i++ {
		err = errors.Join(run(ctx, b, d.steps[i:i+1]), b.Renew(ctx, d.deploy.ID))
	}
	return errors.Join(err, b.Close(ctx, d.deploy.ID, err == nil))
}

func run(ctx context.Context, b history.Book, steps []func(*store.Tx) error) error {
	for _, step := range steps {
		if err := store.Transact(ctx, b.Store, b.Proposer, step); err != nil {
			return err
		}
	}
	return nil
}

// finish closes the deploy in the draft, so that its state can be compared.
func (d *draft) finish(ctx context.Context) error {
	return bookOf(d).Close(ctx, d.deploy.ID, true)
}
