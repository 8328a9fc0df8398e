package object

import (
	"errors"

	"github.com/meshd/meshd/overlay/nft/bridge"
)

// Arrive is a tc filter if the kernel has its action, and otherwise a table of nftables. The table names the tunnel device, which does not
// exist at boot. Linux before 6.16 would then refuse all rules that the machine has saved with "nft list ruleset".

func (Arrive) rank() rank { return rankArrive }

func (Arrive) put(k *Kernel, v any) error {
	ifindex := v.(int)
	k.arrivesByTable = errors.Join(k.Netlink.DeleteArrive(), k.Netlink.PutArrive(ifindex)) != nil
	if k.arrivesByTable {
		return bridge.PutArrive(ifindex)
	}
	return bridge.DeleteArrive()
}

func (Arrive) remove(k *Kernel, _ any) error {
	return errors.Join(k.Netlink.DeleteArrive(), bridge.DeleteArrive())
}

func (Arrive) describe() (kind, name string) {
	return "rules", "rule that accepts frames from the tunnel"
}

// readArrive reads Arrive. A table counts as outdated until this process has found that the kernel needs it.
func (k *Kernel) readArrive(current Set) error {
	byFilter, filterErr := k.Netlink.ArriveOf()
	byTable, tableErr := bridge.ArriveOf()
	switch {
	case byTable != 0 && k.arrivesByTable:
		current[Arrive{}] = byTable
	case byTable != 0:
		current[Arrive{}] = 0
	case byFilter != 0:
		current[Arrive{}] = byFilter
	}
	return errors.Join(filterErr, tableErr)
}
