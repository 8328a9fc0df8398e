package nft

import (
	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// This file sends packets of eBPF programs through the kernel's own output path, as if a process of the node
// had sent them. The host's IPsec policies apply there (ip-xfrm(8)), but not to packets that a program
// redirects to a device.
//
// A program marks the packet and redirects it to lo's ingress. Two rules do the rest:
//
//	meta mark <outputMark> iif lo dup to 127.0.0.1 device lo drop    a copy passes the output hook, untracked
//	meta mark <outputMark> meta mark set 0                           the changed mark makes the kernel look up route and policy again

// OutputTable has the rules.
const OutputTable = "meshd_output"

const (
	// outputMark is MESH_OUTPUT_MARK of overlay/datapath/bpf/hook.h.
	outputMark   = 0x6d6f7574
	outputArrive = "in"
	outputLeave  = "out"
	// outputComment changes whenever the rules do, so that those of another version are replaced.
	outputComment = "output path, 1"
)

// CanOutput reports whether this kernel supports PutOutput. It leaves nothing behind.
func CanOutput() bool { return table.Try(OutputTable, addOutput, table.IPv4, table.IPv6) == nil }

// PutOutput replaces the table of one IP version.
func PutOutput(v6 bool) error { return table.Put(OutputTable, table.Family(v6), addOutput) }

// DeleteOutput removes the table. A missing table is no error.
func DeleteOutput(v6 bool) error { return table.Delete(OutputTable, table.Family(v6)) }

// Outputs reports whether the table is as PutOutput creates it.
func Outputs(v6 bool) (bool, error) {
	return table.EachHas(OutputTable, table.Family(v6), outputComment, outputArrive, outputLeave)
}

func addOutput(c *nftables.Conn, t *nftables.Table) {
	first := *nftables.ChainPriorityRaw - 1 // before connection tracking, and before all filters for received packets
	arrive := table.AddBase(c, t, outputArrive, nftables.ChainTypeFilter, nftables.ChainHookPrerouting, first)
	leave := table.AddBase(c, t, outputLeave, nftables.ChainTypeRoute, nftables.ChainHookOutput, first)
	marked := rule.Meta(expr.MetaKeyMARK, expr.CmpOpEq, binaryutil.NativeEndian.PutUint32(outputMark))
	onLoopback := rule.Meta(expr.MetaKeyIIF, expr.CmpOpEq, binaryutil.NativeEndian.PutUint32(rule.Loopback))
	table.AddRule(c, arrive, outputComment, marked, onLoopback, rule.ByLoopback(t.Family == table.IPv6))
	table.AddRule(c, leave, outputComment, marked, rule.PutMark(0))
}
