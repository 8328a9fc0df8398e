package importer

import (
	"context"
	"errors"
	"testing"

	"github.com/moby/moby/client"
)

// failingAPI fails each inspection of a service, and counts them.
type failingAPI struct {
	client.APIClient
	calls int
}

var errNoLeader = errors.New("no leader")

func (f *failingAPI) ServiceInspect(context.Context, string, client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	f.calls++
	return client.ServiceInspectResult{}, errNoLeader
}

// A service that may still run in the new cluster must not start in the Docker swarm, where it would write to the same volume.
func TestRevertStartsOnlyWhatItRemoved(t *testing.T) {
	from, to := &failingAPI{}, &failingAPI{}
	err := Mover{From: from, To: to}.revert(t.Context(), []Service{{Old: service("db", "shop", nil)}})
	if !errors.Is(err, errNoLeader) || from.calls > 0 {
		t.Errorf("error %v after %d calls of the Docker swarm, want the new cluster's error and none", err, from.calls)
	}
}
