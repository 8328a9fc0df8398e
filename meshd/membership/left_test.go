package membership

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/test/support/eventually"
)

func (m *testMachine) leftDirs() []string {
	dirs, err := filepath.Glob(string(m.below(leftPrefix + "*")))
	m.must(err)
	return dirs
}

// An installer leaves the swarm and creates another.
func TestStateOfTheOnlyManagerCanBeRestored(t *testing.T) {
	t.Parallel()
	m := newManagers(t, 1)[0]
	secret := &store.Secret{}
	secret.ID, secret.Spec.Name, secret.Spec.Data = "secretid", "password", []byte("sesame")
	storetest.Create(t, m.Node().Manager.Store(), m.Node().Manager, secret)
	m.must(m.Leave(t.Context(), true))
	_, err := m.Init(t.Context(), swarm.InitRequest{ListenAddr: m.addr, AdvertiseAddr: m.addr})
	m.must(err)
	m.stop()
	m.start()

	left := m.leftDirs()
	if got := strings.Join(m.Status().Warnings, " "); len(left) != 1 || !strings.Contains(got, "mv -T "+left[0]) {
		t.Fatalf("the warnings are %q, want one about each of %q", got, left)
	}
	m.must(os.Rename(left[0], string(m.below(restoredDir))))
	m.stop()
	m.start()
	storetest.Until(t, m.Node().Manager.Store(), "the secret is back", func(v *store.View) bool { return v.Secret("secretid") != nil })
	eventually.True(t, "the node has a session", m.Node().Agent.Connected)
	if got := m.Status().Warnings; len(got) > 0 {
		t.Errorf("the warnings are %q, want none", got)
	}
}

func TestOneOfSeveralManagersKeepsNothing(t *testing.T) {
	t.Parallel()
	m := newManagers(t, 3)[2]
	m.must(m.Leave(t.Context(), true))
	if left := m.leftDirs(); len(left) > 0 || m.keepsRaft() {
		t.Errorf("the manager keeps its log, or %q", left)
	}
}

func TestLeftStateExpires(t *testing.T) {
	t.Parallel()
	m := newTestMachine(t)
	m.stop()
	aged := func(age time.Duration) string {
		dir := string(m.below(leftPrefix + time.Now().UTC().Add(-age).Format(leftLayout)))
		m.must(os.Mkdir(dir, 0o700))
		return dir
	}
	old, recent := aged(leftTime+time.Hour), aged(leftTime-time.Hour)
	m.start()
	for _, l := range m.leftStates() {
		if l.dir == old && !l.timer.Reset(0) {
			t.Error("the daemon has erased a state at its start, when its clock may be wrong")
		}
		l.timer.Reset(0)
	}
	eventually.True(t, "only the recent state is left", func() bool { return strings.Join(m.leftDirs(), " ") == recent })
}
