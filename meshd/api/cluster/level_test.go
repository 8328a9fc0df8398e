package cluster_test

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestLevel(t *testing.T) {
	r := apitest.New(t)
	upgrade := func(id string) {
		r.Change(func(tx *store.Tx) error {
			next := *tx.Node(id)
			next.Description = store.WithVersion(next.Description, "1.2.3")
			tx.Update(&next)
			return nil
		})
	}
	promote := func() apitest.Response {
		n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2", nil))
		return r.Do("POST", fmt.Sprint("/nodes/node2/update?version=", n.Version.Index), `{"Role":"manager","Availability":"active"}`)
	}
	r.Do("GET", "/mesh/level", nil).Want(200, `{"Level":1,"Supported":4,"Obstacle":"upgrade meshd on node1"}`)
	upgrade("node1id")
	r.Do("GET", "/nodes/node1", nil).Want(200, `"mesh.version":"1.2.3"`)
	r.Change(func(tx *store.Tx) error { tx.RaiseLevel(nil); return nil })
	r.Do("GET", "/mesh/level", nil).Want(200, `{"Level":2,"Supported":4}`)
	promote().Want(400, "node node2 cannot become a manager")
	upgrade("node2id")
	promote().Want(200, "")
}
