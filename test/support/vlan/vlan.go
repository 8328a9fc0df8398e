// Package vlan makes a device tag frames as the port of a switch does. It uses eBPF, since not every kernel has VLAN devices.
package vlan

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/overlay/link"
)

// Tag makes a device in a named network namespace add a tag to the frames that it sends, and remove that of frames that it receives.
// The tag has the priority in its upper three bits, and the VLAN's ID in the lower twelve.
func Tag(namespace, device string, tag uint16) error {
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_8021Q))
	push := asm.Instructions{asm.Mov.Imm(asm.R2, int32(protocol)), asm.Mov.Imm(asm.R3, int32(tag)), asm.FnSkbVlanPush.Call()}
	pop := asm.Instructions{asm.FnSkbVlanPop.Call()}
	return lab.InNetns(namespace, func() error {
		return errors.Join(attach(device, link.Egress, push), attach(device, link.Ingress, pop))
	})
}

// attach attaches a program that makes one call, and lets the frame pass.
func attach(device string, side link.Side, call asm.Instructions) error {
	found, err := net.InterfaceByName(device)
	if err != nil {
		return fmt.Errorf("find %s: %w", device, err)
	}
	code := append(call, asm.Mov.Imm(asm.R0, 0), asm.Return())
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, Instructions: code})
	if err != nil {
		return err
	}
	defer program.Close()
	netlink, err := link.OpenWithoutFrames()
	if err != nil {
		return err
	}
	defer netlink.Close()
	return netlink.PutFilter(found.Index, side, "vlan", program.FD())
}
