package datapath

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"
)

// Slots of the program array, as in bpf/hook.h. Those before the forwarding programs belong to the load balancer.
const (
	slotForwardContainer uint32 = 4
	slotForwardTunnel    uint32 = 5
	slotForwardUnderlay  uint32 = 6
	slotForwardLocal     uint32 = 7
	slotPolicyOut        uint32 = 9
	slotPolicyIn         uint32 = 10
	slotHandOver         uint32 = 11
	slotSendBack         uint32 = 12
	slotResume           uint32 = 13
)

// HooksName is the pinned program array's file name in the bpffs directory.
const HooksName = overlayMapMeshStages

// KeptFor is the longest time for which packets of a TCP connection skip the stages after one has passed them; see bpf/known.h.
const KeptFor = 40 * time.Millisecond

// Slots lists the slots that belong to the overlay. A stage comes before those that lead to it.
func Slots() []uint32 {
	return []uint32{slotHandOver, slotSendBack, slotForwardContainer, slotForwardTunnel, slotForwardUnderlay, slotForwardLocal, slotResume}
}

// slots returns the overlay's stages by their slot.
func (d *Datapath) slots() map[uint32]*ebpf.Program {
	return map[uint32]*ebpf.Program{
		slotForwardContainer: d.obj.ForwardContainer,
		slotForwardTunnel:    d.obj.ForwardTunnel,
		slotForwardUnderlay:  d.obj.ForwardUnderlay,
		slotForwardLocal:     d.obj.ForwardLocal,
		slotHandOver:         d.obj.HandOver,
		slotSendBack:         d.obj.SendBack,
		slotResume:           d.obj.Resume,
	}
}

// PutSlot puts one of the overlay's stages into the program array.
func (d *Datapath) PutSlot(slot uint32) error {
	if err := d.obj.MeshStages.Put(slot, d.slots()[slot]); err != nil {
		return fmt.Errorf("stage %d: %w", slot, err)
	}
	return nil
}

// AnswerQueries passes the DNS queries of containers first to the program with the given file descriptor
// (bpf/hook.h), until Close or the end of this process.
func (d *Datapath) AnswerQueries(program int) error {
	if err := d.obj.MeshQueries.Put(uint32(0), uint32(program)); err != nil {
		return fmt.Errorf("hook for DNS queries: %w", err)
	}
	return nil
}

// Slots reports for each slot whether it has our program.
func (d *Datapath) Slots() (map[uint32]bool, error) {
	out := map[uint32]bool{}
	for slot, p := range d.slots() {
		id, err := d.idOf(p)
		if err != nil {
			return nil, fmt.Errorf("stage %d: %w", slot, err)
		}
		var have uint32
		if err := d.obj.MeshStages.Lookup(slot, &have); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return nil, fmt.Errorf("stage %d: %w", slot, err)
		}
		out[slot] = have == id
	}
	return out, nil
}

// PutPolicy puts the programs with these file descriptors into the policy stages. They see packets after RequirePolicy.
func (d *Datapath) PutPolicy(out, in int) error {
	if err := errors.Join(d.obj.MeshStages.Put(slotPolicyOut, uint32(out)), d.obj.MeshStages.Put(slotPolicyIn, uint32(in))); err != nil {
		return fmt.Errorf("install policy stages: %w", err)
	}
	return nil
}

// DeletePolicy empties the policy stages.
func (d *Datapath) DeletePolicy() error {
	for _, slot := range []uint32{slotPolicyOut, slotPolicyIn} {
		if err := d.obj.MeshStages.Delete(slot); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return fmt.Errorf("remove policy stages: %w", err)
		}
	}
	return nil
}

// RequirePolicy sets whether the packets of containers pass the policy stages. An empty stage drops them.
func (d *Datapath) RequirePolicy(required bool) error {
	var stages uint32
	if required {
		stages = 1<<slotPolicyOut | 1<<slotPolicyIn
	}
	if err := d.obj.MeshRequired.Put(uint32(0), stages); err != nil {
		return fmt.Errorf("set required stages: %w", err)
	}
	return nil
}

// PolicyRequired returns what RequirePolicy has set, also in an earlier process.
func (d *Datapath) PolicyRequired() (bool, error) {
	var stages uint32
	if err := d.obj.MeshRequired.Lookup(uint32(0), &stages); err != nil {
		return false, fmt.Errorf("read required stages: %w", err)
	}
	return stages&(1<<slotPolicyIn) != 0, nil
}
