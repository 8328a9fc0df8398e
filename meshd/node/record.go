package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Dir is the directory of a node's persistent state.
type Dir string

// Record returns the path of the node's Record.
func (d Dir) Record() string { return filepath.Join(string(d), "membership.json") }

// Certificates returns the directory of the node's certificate and private key.
func (d Dir) Certificates() string { return filepath.Join(string(d), "certificates") }

// Raft returns the directory of a manager's log, its snapshots, and the key that encrypts them.
func (d Dir) Raft() string { return filepath.Join(string(d), "raft") }

// Agent returns the directory of the node's assignments.
func (d Dir) Agent() string { return filepath.Join(string(d), "agent") }

// Record is what a node stores about its cluster. Its role is in its certificate.
type Record struct {
	NodeID    string
	ClusterID string
	// ListenAddr and AdvertiseAddr belong to the control port.
	ListenAddr    string
	AdvertiseAddr netip.AddrPort
	// DataAddr and DataPathPort are the address that peers send overlay traffic to.
	DataAddr     netip.Addr
	DataPathPort uint16
	// GossipPort and WireGuardPort are those of the swarm, or zero if it stores none. Ports returns those in use.
	GossipPort    uint16 `json:",omitempty"`
	WireGuardPort uint16 `json:",omitempty"`
	// AdvertiseDevice and DataDevice are the interfaces that last had these addresses. They are empty if no interface of this machine
	// had them. See Moved.
	AdvertiseDevice string `json:",omitempty"`
	DataDevice      string `json:",omitempty"`
	// AdvertiseSubnet and DataSubnet are the subnets that the addresses had there.
	AdvertiseSubnet, DataSubnet netip.Prefix `json:",omitzero"`
	// Behind is an address of the machine itself, if the advertised one is translated.
	Behind netip.Addr `json:",omitzero"`
	// NAT is what the node has found out with a manager. Adopted says that it has replaced its own address with the translated one.
	NAT     protocol.NAT `json:",omitempty"`
	Adopted bool         `json:",omitempty"`
	// Unreached is set from the join until the node has a path to another one.
	Unreached bool `json:",omitempty"`
	// Hardware is the Config.HardwareID of the machine that has saved the record.
	Hardware string `json:",omitempty"`
	// Card is the MAC address of the interface that last had the advertised address, or Behind. Old records lack it.
	Card string `json:",omitempty"`
	// Clone says why this machine counts as a copy of the node. It starts no node while this is set.
	Clone string `json:",omitempty"`
	// Managers are the last known managers.
	Managers []swarm.Peer
}

// Ports returns the ports that the node uses. p has those of its configuration.
func (rec Record) Ports(p ports.Ports) ports.Ports {
	if l, err := netip.ParseAddrPort(rec.ListenAddr); err == nil {
		p.Control = l.Port()
	}
	return p.InSwarm(rec.GossipPort, rec.DataPathPort, rec.WireGuardPort)
}

// Load returns the record in d, or nil if the node is not in a cluster.
func Load(d Dir) (*Record, error) {
	path := d.Record()
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read membership: %w", err)
	}
	rec := &Record{}
	if err := json.Unmarshal(data, rec); err != nil {
		return nil, fmt.Errorf("membership file %s is damaged: %w; restore it from a backup, or leave the swarm "+
			"(docker swarm leave --force) and join again. Leaving erases the swarm if this is its only manager", path, err)
	}
	return rec, nil
}

// Save replaces the file in d atomically, so that a crash cannot damage it.
func (rec *Record) Save(d Dir) error {
	data, err := json.MarshalIndent(rec, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(d.Record(), data)
}

// Restic returns the directory for the cache of checks of backups.
func (d Dir) Restic() string { return filepath.Join(string(d), "restic") }
