package compose

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// deployedHandler returns the handler of composeapi.PathDeployed. barrier waits until the store is up to date.
func deployedHandler(st *store.Store, barrier func(context.Context) error) http.HandlerFunc {
	return rpc.Handler(func(ctx context.Context, project string) (deployed bool, _ error) {
		if err := barrier(ctx); err != nil {
			return false, err
		}
		st.View(func(v *store.View) {
			deployed = slices.ContainsFunc(history.Services(v, project), func(s *store.Service) bool {
				return strings.HasPrefix(s.Spec.Labels[label.InPlace], rpc.Peer(ctx).NodeID+":")
			})
		})
		return deployed, nil
	})
}
