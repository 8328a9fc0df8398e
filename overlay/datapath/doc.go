// Package datapath manages the overlay's eBPF programs, their maps, and their attachment to devices.
//
// Everything but the hook for DNS queries is pinned in a bpffs directory, so that the kernel continues to
// forward without this process. Load adopts what it finds there and replaces the programs in place. Maps are
// Tables of plain values (tables.go). Their layouts are defined in bpf/maps.h, and the pipeline that the load
// balancer, the resolver and network policy join in bpf/hook.h. The headers in bpf/stage are for their programs.
//
// Programs are attached as tcx links (Linux 6.6 and later). On older kernels Attach returns ErrNoTCX, and the
// caller attaches the same programs, by FD, as clsact filters.
package datapath
