package rollout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/result"
	"github.com/meshd/meshd/orchestrator/store"
)

// storedLimit is how long the leader may lag behind the command, as it does after an election.
const storedLimit = 45 * time.Second

// awaitStored waits until the history has the result that the command has seen. It returns an error if the services look well, but the
// leader has found otherwise. A deploy that changes nothing has no entry.
func (w Waiter) awaitStored(ctx context.Context, watches []*watch) error {
	var names []string
	well := true
	for _, s := range watches {
		if s.Outcome == result.Undecided || w.History == nil {
			return nil
		}
		names, well = append(names, s.Name), well && s.Outcome == result.Succeeded
	}
	ctx, cancel := context.WithTimeout(ctx, storedLimit)
	defer cancel()
	var d report.Deploy
	for len(names) > 0 {
		if all, err := w.History(ctx); err == nil && len(all) > 0 { // otherwise the last response counts
			d = all[len(all)-1]
		}
		stored := store.Result(d.Result)
		switch {
		case !slices.Equal(d.Awaits, names), stored == "", stored == store.RolledOut, stored != store.Pending && !well:
			return nil
		case stored != store.Replaced && tick.Sleep(ctx, poll/5): // a failure may yet turn into a success
		case !well:
			return nil
		case stored == store.Pending:
			w.Warn(fmt.Sprintf("the leader has yet to store the result of deploy %d", d.Number))
			return nil
		default:
			return fmt.Errorf("deploy %d was not rolled out: %s", d.Number, cmp.Or(d.Why, "another change has replaced it"))
		}
	}
	return nil
}
