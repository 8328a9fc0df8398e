package floating

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/features/floating/handover"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/announce"
	"github.com/meshd/meshd/overlay/floating/elect"
)

// saved is what the next daemon needs to go on without a manager. A reboot loses it together with the data plane, so a node that cannot
// serve takes nothing.
type saved struct {
	NodeID string
	View   view
	States []elect.State
	Local  map[string]local
}

func (k *Controller) snapshot() saved {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := saved{k.cfg.NodeID, view{Addresses: k.addrs, GossipKeys: k.view.GossipKeys, Encryption: k.view.Encryption}, k.states, k.local}
	for _, n := range k.view.Nodes {
		s.View.Nodes = append(s.View.Nodes, protocol.Node{
			ID: n.ID, DataAddr: n.DataAddr, Source: n.Source, NAT: n.NAT, Down: n.Down, Stopping: n.Stopping,
		})
	}
	return s
}

// restore adopts the addresses that both the file and the kernel have, and returns the statuses of the earlier daemon. The loop removes the others.
func (k *Controller) restore() (earlier []floating.Status) {
	if k.cfg.Dataplane == nil {
		return nil
	}
	s, loadErr := load(k.cfg.File, k.cfg.NodeID)
	modes, err := announce.Modes()
	if err := errors.Join(loadErr, err); err != nil {
		k.cfg.Logger.Error("cannot adopt floating addresses", "error", err)
	}
	adopted := map[string]announce.Mode{}
	for _, a := range s.View.Addresses {
		state := stateOf(s.States, a.ID)
		state.ID, state.Holds = a.ID, state.Holds && modes[a.Addr] == announce.Answering
		if state.Holds || modes[a.Addr] == announce.Silent {
			adopted[a.ID] = modes[a.Addr]
		}
		k.states, earlier = append(k.states, state), append(earlier, state.Status)
	}
	k.view, k.addrs, k.local, k.statuses = s.View, s.View.Addresses, s.Local, earlier
	k.host.Set(k.addrs, adopted)
	// The first view must not remove them from the load balancer.
	k.cfg.Dataplane.SetFloating(interfaces(k.addrs, k.local))
	k.cfg.Dataplane.SetHolders(k.holders())
	if len(modes)+len(k.addrs) > 0 {
		k.Wake()
	}
	return earlier
}

// load returns the zero value if the file is missing or belongs to another node.
func load(path, nodeID string) (s saved, err error) {
	err = durable.ReadJSON(path, &s)
	if err != nil || s.NodeID != nodeID {
		return saved{}, unlessMissing(err)
	}
	return s, nil
}

// stateFile exists only while there are addresses.
type stateFile struct {
	path    string
	written []byte
}

func (f *stateFile) save(s saved) error {
	data, err := json.Marshal(s)
	switch {
	case err != nil || bytes.Equal(data, f.written):
	case len(s.View.Addresses) == 0:
		err = unlessMissing(cmp.Or(os.Remove(f.path), durable.SyncDir(filepath.Dir(f.path))))
	default:
		err = durable.WriteFile(f.path, data)
	}
	if err == nil {
		f.written = data
	}
	return err
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Clean removes the addresses of a node that is no longer in its swarm. No Controller may be running.
func (m Machine) Clean() error {
	if m.Dataplane == nil {
		return nil
	}
	m.Dataplane.SetFloating(nil)
	m.Dataplane.SetHolders(nil)
	m.Dataplane.SetMoved(nil)
	return errors.Join(unlessMissing(os.Remove(m.File)), announce.Clean(), handover.Clean(m.MovesFile))
}
