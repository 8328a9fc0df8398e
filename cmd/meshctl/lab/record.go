package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
)

// ErrNotExist is returned if there is no lab with that name.
var ErrNotExist = errors.New("no such lab")

// record is the content of lab.json. It contains everything that is needed to use and to remove
// the lab.
type record struct {
	Name   string       `json:"name"`
	Boot   string       `json:"boot"` // boot ID of the kernel; process IDs are only valid for the same boot
	Subnet netip.Prefix `json:"subnet"`
	// Subnet6 is derived from Subnet. It is invalid if the kernel has no IPv6.
	Subnet6 netip.Prefix `json:"subnet6,omitzero"`
	// IPv6Only is Options.IPv6Only.
	IPv6Only bool   `json:"ipv6Only,omitempty"`
	Meshd    string `json:"meshd"` // path of the daemon
	// EngineBridge is Options.EngineBridge.
	EngineBridge bool `json:"engineBridge,omitempty"`
	// EngineSwarm is Options.EngineSwarm.
	EngineSwarm bool `json:"engineSwarm,omitempty"`
	// Internet is Options.Internet, and Gateway the process that connects the lab to it.
	Internet bool    `json:"internet,omitempty"`
	Gateway  process `json:"gateway,omitzero"`
	// Trusted is Options.Trusted.
	Trusted bool `json:"trusted,omitempty"`
	// Beside is set after AddMeshd.
	Beside bool         `json:"beside,omitempty"`
	Nodes  []nodeRecord `json:"nodes"`
}

type nodeRecord struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	// Address6 is the additional IPv6 address, if any.
	Address6 netip.Addr `json:"address6,omitzero"`
	Manager  bool       `json:"manager"`
	Init     process    `json:"init"` // zero if the node is not running
	// Meshd is the path of the daemon if it differs from record.Meshd.
	Meshd string `json:"meshd,omitempty"`
	// Device is the name of the network interface if it is not defaultDevice.
	Device string `json:"device,omitempty"`
	// ContainerdStore says whether the engine uses containerd's image store. If it is nil, the engine decides.
	ContainerdStore *bool `json:"containerdStore,omitempty"`
}

// addresses returns the addresses of the machine with the given number, starting with
// nodeRecord.Address.
func (r record) addresses(number int) []netip.Prefix {
	var out []netip.Prefix
	if !r.IPv6Only {
		out = append(out, netip.PrefixFrom(host(r.Subnet, number), r.Subnet.Bits()))
	}
	if r.Subnet6.IsValid() {
		out = append(out, netip.PrefixFrom(host(r.Subnet6, number), r.Subnet6.Bits()))
	}
	return out
}

func (r *record) addNode(manager bool) {
	number := len(r.Nodes) + 1
	addrs := r.addresses(number)
	n := nodeRecord{Name: nodeName(number), Address: addrs[0].Addr(), Manager: manager}
	if last := addrs[len(addrs)-1].Addr(); last.Is6() {
		n.Address6 = last
	}
	r.Nodes = append(r.Nodes, n)
}

// number returns the number of a machine, from which its addresses are derived.
func (r record) number(machine string) int {
	switch machine {
	case hub:
		return hubHost
	case Client:
		return clientHost
	}
	return 1 + slices.IndexFunc(r.Nodes, func(n nodeRecord) bool { return n.Name == machine })
}

// namespaces returns the names of all machines, including the client and the hub.
func (r record) namespaces() []string {
	names := []string{hub, Client}
	for _, n := range r.Nodes {
		names = append(names, n.Name)
	}
	return names
}

func (r record) node(name string) (nodeRecord, error) {
	i := slices.IndexFunc(r.Nodes, func(n nodeRecord) bool { return n.Name == name })
	if i < 0 {
		return nodeRecord{}, fmt.Errorf("lab %s has no node %q (it has node1 to node%d)", r.Name, name, len(r.Nodes))
	}
	return r.Nodes[i], nil
}

// readRecord returns ErrNotExist if there is no such lab.
func readRecord(name string) (record, error) {
	raw, err := os.ReadFile(recordPath(name))
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, fmt.Errorf("%w: %s (meshctl lab up --name %s creates it)", ErrNotExist, name, name)
	}
	if err != nil {
		return record{}, err
	}
	var r record
	if err := json.Unmarshal(raw, &r); err != nil {
		return record{}, fmt.Errorf("%s: %w", recordPath(name), err)
	}
	return r, nil
}

func writeRecord(r record) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	path := recordPath(r.Name)
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil {
		return err
	}
	return durable.Replace(path, append(raw, '\n'), 0o644)
}

// updateNode changes the record of one node while holding the global lock.
func updateNode(lab, node string, change func(*nodeRecord)) error {
	_, err := updateRecord(lab, func(r *record) {
		for i := range r.Nodes {
			if r.Nodes[i].Name == node {
				change(&r.Nodes[i])
			}
		}
	})
	return err
}

// updateRecord changes the record of a lab while holding the global lock, and returns it.
func updateRecord(lab string, change func(*record)) (record, error) {
	unlock, err := lockAll()
	if err != nil {
		return record{}, err
	}
	defer unlock()
	r, err := readRecord(lab)
	if err != nil {
		return record{}, err
	}
	change(&r)
	return r, writeRecord(r)
}

// lockAll serializes changes of records and the choice of subnets between all lab commands on the
// machine.
func lockAll() (unlock func(), err error) {
	if err := os.MkdirAll(stateRoot, 0o711); err != nil {
		return nil, err
	}
	dir, err := os.Open(stateRoot)
	if err != nil {
		return nil, err
	}
	for {
		err = unix.Flock(int(dir.Fd()), unix.LOCK_EX)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		dir.Close()
		return nil, fmt.Errorf("lock %s: %w", stateRoot, err)
	}
	return func() { dir.Close() }, nil
}

// labNames returns the names of all labs with a record.
func labNames() ([]string, error) {
	found, err := filepath.Glob(recordPath("*"))
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(found))
	for _, path := range found {
		names = append(names, filepath.Base(filepath.Dir(path)))
	}
	return names, nil
}

func nodeName(i int) string { return "node" + strconv.Itoa(i) }

func bootID() string {
	raw, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(raw))
}
