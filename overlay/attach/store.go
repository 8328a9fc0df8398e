package attach

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"github.com/meshd/meshd/internal/durable"
)

// store persists the data that the engine sends only once, in a file that is replaced as a whole. It holds
// endpoints from CreateEndpoint to DeleteEndpoint, since a restart may happen between CreateEndpoint and Join.
type store struct {
	// write replaces the file.
	write func(text []byte) error

	mu    sync.Mutex
	saved saved
	// changes counts all changes so far.
	changes uint64

	// writing is held while the file is written. It is taken before mu.
	writing sync.Mutex
	// written is the value of changes that the file has. It is guarded by writing.
	written uint64
}

type saved struct {
	// Networks by the engine's network ID.
	Networks map[string]network
	// Endpoints by endpoint ID.
	Endpoints map[string]endpoint
}

func openStore(dir string) (*store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "engine-networks.json")
	s := &store{write: func(text []byte) error { return durable.Replace(path, text, 0o600) }}
	err := durable.ReadJSON(path, &s.saved)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("networks of the engine in %s: %w", path, err)
	}
	if s.saved.Networks == nil {
		s.saved.Networks = map[string]network{}
	}
	if s.saved.Endpoints == nil {
		s.saved.Endpoints = map[string]endpoint{}
	}
	for id, n := range s.saved.Networks {
		if n.Open == nil {
			n.Open = new(len(s.endpoints(func(e endpoint) bool { return e.NetworkID == n.NetworkID && e.TaskID == "" })) > 0)
			s.saved.Networks[id] = n
		}
	}
	return s, nil
}

// change changes the state and returns when the file has the change. Changes that come during a write share the
// next one, since each takes the disk milliseconds and many containers start together. After an error the change
// lasts only as long as this process, and the engine is told that its call failed.
func (s *store) change(f func(*saved)) error {
	s.mu.Lock()
	f(&s.saved)
	s.changes++
	own := s.changes
	s.mu.Unlock()

	s.writing.Lock()
	defer s.writing.Unlock()
	if s.written >= own {
		return nil
	}
	s.mu.Lock()
	latest := s.changes
	b, err := json.Marshal(s.saved)
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := s.write(b); err != nil {
		return err
	}
	s.written = latest
	return nil
}

func (s *store) network(id string) (network, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, ok := s.saved.Networks[id]
	return n, ok
}

func (s *store) endpoint(id string) (endpoint, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.saved.Endpoints[id]
	return e, ok
}

// note replaces an endpoint without waiting for the disk. The file gets it with the next change.
func (s *store) note(e endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.Endpoints[e.ID] = e
}

// endpoints returns the endpoints that match. After a crash of the engine, some belong to containers that have ended.
func (s *store) endpoints(match func(endpoint) bool) (out []endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.saved.Endpoints {
		if match(e) {
			out = append(out, e)
		}
	}
	return out
}

// gateways returns the gateways of the cluster's network with an ID.
func (s *store) gateways(id string) []netip.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.saved.Networks {
		if n.NetworkID == id {
			return n.Gateways
		}
	}
	return nil
}

// otherAddrs returns the addresses that the endpoint's task has on other networks: on the one with eth0, if
// known, and on the others.
func (s *store) otherAddrs(e endpoint) (first, others []netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.saved.Endpoints {
		switch {
		case o.TaskID != e.TaskID || o.ID == e.ID:
		case o.Interface == defaultInterface:
			first = append(first, o.Addrs...)
		default:
			others = append(others, o.Addrs...)
		}
	}
	return first, others
}
