package qemu

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/meshd/meshd/test/support/vlan"
)

// Card is a kind of network card. A guest has it under this name, and switched off.
type Card string

// The cards. Only kernels that are not for clouds have the drivers of E1000E and VMXNet3.
const (
	// Virtio passes long packets and unfinished checksums on to other guests, as between virtual machines of one host.
	// For all other cards, the switch splits packets and completes checksums, as a cable requires.
	Virtio Card = "virtio"
	// Plain is virtio without offloads and mergeable buffers.
	Plain Card = "plain"
	// Queues is virtio with a queue for each processor.
	Queues  Card = "queues"
	E1000E  Card = "e1000e"
	VMXNet3 Card = "vmxnet3"
	// VLAN is a VLAN on a bond of one virtio card. The switch adds and removes the tags.
	VLAN Card = "vlan"
)

// Cards returns all cards.
func Cards() []Card { return []Card{Virtio, Plain, Queues, E1000E, VMXNet3, VLAN} }

const vlanID = 77

// Bridge is the device of a Switch.
const Bridge = "br0"

// Switch is a bridge in a network namespace of its own. Tests may add ports to it.
type Switch struct {
	Namespace string
	machines  atomic.Int32
}

// NewSwitch creates a switch in a new namespace with the given name.
func NewSwitch(namespace string) (*Switch, error) {
	out, err := exec.Command("ip", "netns", "add", namespace).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("create namespace %s: %w: %s", namespace, err, out)
	}
	s := &Switch{Namespace: namespace}
	err = s.run("ip link add " + Bridge + " up type bridge mcast_snooping 0; sysctl -qe net.bridge.bridge-nf-call-ip{,6}tables=0")
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close removes the switch.
func (s *Switch) Close() error { return exec.Command("ip", "netns", "delete", s.Namespace).Run() }

func (s *Switch) run(script string) error {
	out, err := exec.Command("ip", "netns", "exec", s.Namespace, "bash", "-ec", script).CombinedOutput()
	if err != nil {
		return fmt.Errorf("on the switch: %s: %w: %s", script, err, out)
	}
	return nil
}

// tap returns the name of the switch's end of a card.
func (c Config) tap(card int) string { return fmt.Sprintf("%s-%d", c.Cards[card], c.number) }

func (c Config) mac(card int) string { return fmt.Sprintf("52:54:00:00:%02x:%02x", c.number, card) }

// cardArguments returns the arguments of qemu for a card. qemu creates the tap device, which ends with it.
func (c Config) cardArguments(card int) []string {
	name := c.tap(card)
	backend, model := "tap,script=no,downscript=no,id="+name+",ifname="+name, "virtio-net-pci"
	switch c.Cards[card] {
	case Virtio, VLAN:
	case Plain:
		for feature := range strings.FieldsSeq("mrg_rxbuf csum gso guest_csum guest_tso4 guest_tso6 guest_ecn guest_ufo " +
			"host_tso4 host_tso6 host_ecn host_ufo") {
			model += "," + feature + "=off"
		}
	case Queues:
		backend += fmt.Sprintf(",queues=%d", c.Processors)
		model += fmt.Sprintf(",mq=on,vectors=%d", 2*c.Processors+2)
	case E1000E, VMXNet3:
		model = string(c.Cards[card])
	}
	return []string{"-netdev", backend, "-device", model + ",romfile=,netdev=" + name + ",mac=" + c.mac(card)}
}

// plugCards connects the cards to the switch, and names them in the guest.
func (m *Machine) plugCards() error {
	for i, card := range m.Cards {
		if err := m.Switch.plug(m.tap(i), card); err != nil {
			return err
		}
		if _, err := m.Output("bash", "-ec", guestScript(card, m.mac(i))); err != nil {
			return err
		}
	}
	return nil
}

func (s *Switch) plug(tap string, card Card) error {
	if card == VLAN {
		if err := vlan.Tag(s.Namespace, tap, vlanID); err != nil {
			return err
		}
	}
	if card != Virtio {
		if err := s.run("ethtool -K " + tap + " tx off"); err != nil {
			return err
		}
	}
	return s.run("ip link set " + tap + " up master " + Bridge)
}

func guestScript(card Card, mac string) string {
	driver, name := "virtio_net", string(card)
	if card == E1000E || card == VMXNet3 {
		driver = name
	}
	script := fmt.Sprintf(`modprobe %s; device=$(basename "$(dirname "$(grep -lx %s /sys/class/net/*/address)")")`+"\n", driver, mac)
	if card != VLAN {
		return script + `ip link set "$device" name ` + name
	}
	return script + `modprobe bonding max_bonds=0
		ip link add bond0 type bond mode active-backup
		ip link set "$device" master bond0
		ip link set bond0 up
		ip link add link bond0 name ` + name + " type vlan id " + strconv.Itoa(vlanID)
}
