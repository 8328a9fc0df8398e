package membership

import (
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/test/support/eventually"
)

// A worker joins and serves transfers while another program has its control port, and takes the port when it is free.
func TestWorkerWithoutItsControlPort(t *testing.T) {
	t.Parallel()
	first, worker := newManagers(t, 1)[0], newTestMachine(t)
	other, err := net.Listen("tcp", worker.addr)
	first.must(err)
	defer other.Close()
	var token string
	first.Node().Manager.Store().View(func(v *store.View) { token = v.Cluster().JoinTokens.Worker })
	first.must(worker.Join(t.Context(), swarm.JoinRequest{
		ListenAddr: worker.addr, AdvertiseAddr: worker.addr, JoinToken: token, RemoteAddrs: []string{first.addr},
	}))
	worker.Node().Bulk.Handle("/caller", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, bulk.Caller(r)) }))
	eventually.True(t, "the worker responds", func() bool {
		resp, err := (&http.Client{Transport: first.Node().Bulk}).Get("http://" + worker.Node().Record().NodeID + "/caller")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		caller, _ := io.ReadAll(resp.Body)
		return string(caller) == first.Node().Record().NodeID
	})
	other.Close()
	eventually.True(t, "the worker has its port", func() bool {
		c, _, err := first.Node().Client.DialBulk(t.Context(), worker.addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}
