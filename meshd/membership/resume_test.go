package membership

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/meshd/node"
)

// A demoted manager may leave immediately. It may leave by force even if its role change cannot complete.
func TestRequestsDuringOwnChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(t.Context(), Config{})
		close(m.lock.resumed)
		_, release := m.lock.own(m.ctx)
		time.AfterFunc(resumeTimeout/2, release)
		if err := m.Leave(t.Context(), false); !errors.Is(err, ErrNotInSwarm) { // returned after the change has ended
			t.Errorf("during a change: %v", err)
		}

		ctx, release := m.lock.own(m.ctx)
		context.AfterFunc(ctx, release)
		if err := m.Leave(t.Context(), false); !errors.Is(err, errBusy) {
			t.Errorf("during a change that does not end: %v", err)
		}
		if err := m.Leave(t.Context(), true); !errors.Is(err, ErrNotInSwarm) {
			t.Errorf("by force: %v", err)
		}

		m.lock.op.Lock() // another request
		if err := m.Leave(t.Context(), true); !errors.Is(err, errBusy) {
			t.Errorf("during another request: %v", err)
		}
	})
}

// If the daemon stops while its manager becomes a worker, the raft log with all secrets and its key are still on disk.
func TestResumeRemovesRaftOfWorkers(t *testing.T) {
	ca, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	for role, kept := range map[certs.Role]bool{certs.RoleManager: true, certs.RoleWorker: false} {
		m := New(t.Context(), Config{Config: node.Config{Dir: node.Dir(t.TempDir())}})
		k := certstest.Keeper(t, ca, m.cfg.Dir.Certificates(), "n1", role)
		vault, err := certs.OpenVault(m.cfg.Dir.Raft(), nil, true)
		if err != nil {
			t.Fatal(err)
		}
		if err := k.Keep(vault); err != nil {
			t.Fatal(err)
		}
		vault, err = m.endDemotion(k, vault)
		if err != nil || (vault != nil) != kept {
			t.Errorf("%s: vault %v, error %v", role, vault, err)
		}
		if _, err := os.Stat(m.cfg.Dir.Raft()); (err == nil) != kept {
			t.Errorf("%s: raft directory: %v", role, err)
		}
		if _, err := certs.Load(m.cfg.Dir.Certificates(), vault); err != nil {
			t.Errorf("%s: %v", role, err)
		}
	}
}
