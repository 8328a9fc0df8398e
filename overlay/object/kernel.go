package object

import (
	"errors"
	"log/slog"
	"maps"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/table"
)

// Kernel reads and changes the objects of this node.
type Kernel struct {
	log     *slog.Logger
	Netlink *link.Netlink
	// EBPF is nil with DriverBridge.
	EBPF *datapath.Datapath
	// dropped counts what replaced rules of DriverBridge have dropped, by reason.
	dropped map[string]uint64
	// clsact says that programs are attached as clsact filters, since the kernel has no tcx.
	clsact bool
	// arrivesByTable says that the kernel has refused the filter for Arrive.
	arrivesByTable bool
	// leftovers says that there may be objects of DriverBridge or of egress. It is always true with that driver.
	leftovers bool
	// egress is what this process has last written to nft.EgressTable.
	egress EncodedEgress
	// rules are the objects that readRules returned, and generation is that of the rules then.
	rules      Set
	generation uint32
	// Closed are the chains of the host's firewall that drop by default what the overlay needs.
	Closed map[firewall.Opening]firewall.Passes
	// Deciding is that of firewall.Defaults.
	Deciding map[firewall.Opening]bool
	// owned are such chains that we cannot change, and that a warning has been logged for.
	owned map[firewall.Opening]firewall.Passes
}

// NewKernel returns a Kernel without eBPF programs. With clsact, it does not try tcx.
func NewKernel(netlink *link.Netlink, log *slog.Logger, clsact bool) *Kernel {
	return &Kernel{log: log, Netlink: netlink, dropped: map[string]uint64{}, clsact: clsact, leftovers: true}
}

// Do makes one change.
func (k *Kernel) Do(o Op) error {
	if o.Remove {
		return o.Object.remove(k, o.Value)
	}
	return o.Object.put(k, o.Value)
}

// Read reads all objects. hookDevices are the indexes of the devices that may have a program. idIn returns the ID of the attachment in
// the alias of an interface.
//
// The rules take many requests. If the host reloads its firewall between two, the result has tables that are gone, so Read starts again.
// It does so only a few times, since some hosts change their rules all the time.
func (k *Kernel) Read(hookDevices []int, idIn func(alias string) (string, bool)) (current Set, err error) {
	const attempts = 3
	for range attempts {
		before, _ := table.Generation() // zero if it is unknown
		current, err = k.readOnce(hookDevices, idIn)
		if after, _ := table.Generation(); after == before {
			break
		}
	}
	return current, err
}

func (k *Kernel) readOnce(hookDevices []int, idIn func(alias string) (string, bool)) (Set, error) {
	current := Set{}
	steps := []func(Set) error{func(current Set) error { return k.readDevices(current, idIn) }, readForwarding, k.readRoutes, k.readRules}
	if k.leftovers {
		steps = append(steps, k.readBridge)
	}
	if k.EBPF != nil {
		steps = append(steps, k.readTables, k.readSlots, func(current Set) error { return k.readHooks(current, hookDevices) })
	}
	for _, step := range steps {
		if err := step(current); err != nil {
			return nil, err
		}
	}
	return current, nil
}

// readBridge reads the objects of DriverBridge and of egress. With DriverEBPF the former are leftovers, which are removed.
func (k *Kernel) readBridge(current Set) error {
	before := len(current)
	err := errors.Join(k.readEdge(current), k.readPolicyRoutes(current))
	k.leftovers = k.EBPF == nil || err != nil || len(current) > before
	return err
}

// Drops counts dropped packets by reason.
func (k *Kernel) Drops() (map[string]uint64, error) {
	if k.EBPF != nil {
		return k.EBPF.Drops()
	}
	_, counted, _, err := bridge.EdgeOf()
	out := maps.Clone(k.dropped)
	for reason, n := range counted {
		out[reason] += n
	}
	return out, err
}

// ReadFirewall reads the host's firewall, and logs once which chains only the host's own tools can open.
func (k *Kernel) ReadFirewall() (firewall.Defaults, error) {
	found, err := firewall.Read()
	if err != nil {
		return found, err
	}
	for place := range found.Owned {
		if _, known := k.owned[place]; !known {
			k.log.Warn("host firewall drops packets that containers need, and its rules cannot be changed", "chain", place, "remedy", "meshctl doctor")
		}
	}
	k.Closed, k.Deciding, k.owned = found.Closed, found.Deciding, found.Owned
	return found, nil
}
