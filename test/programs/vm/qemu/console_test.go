package qemu

import "testing"

func TestWarnings(t *testing.T) {
	for line, want := range map[string]bool{
		"[   31.200101] netlink: 'meshd': attribute type 2 has an invalid length.":                    true,
		"[   31.200101] WARNING: CPU: 0 PID: 17 at net/core/dev.c:3358 skb_checksum_help+0x19f/0x1c0": true,
		"[   31.200101] eth0: hw csum failure":                                                        true,
		"[   31.200101] unregister_netdevice: waiting for lo to become free. Usage count = 2":         true,
		"[   31.200101] UDP: bad checksum. From 10.0.1.2:7000 to 10.0.1.3:7000 ulen 9":                true,
		"[ 1031.200101] hrtimer: interrupt took 8206342 ns":                                           false,
		"[   31.200101] watchdog: BUG: soft lockup - CPU#0 stuck for 26s! [meshd:213]":                false,
		"[   31.200101] Modules linked in: vxlan wireguard":                                           false,
		"[   31.200101] RIP: 0010:bpf_check+0x1c/0x40":                                                false,
		"[   31.200101]  bpf_prog_load+0x6a1/0xb40":                                                   false,
		"[   31.200101] IPVS: wrr: FWM 1828716546 0x6D000002 - no destination available":              false,
		"[   31.200101] overlayfs: upper fs does not support xattr":                                   false,
	} {
		if got := len(warningsIn([]string{line})) == 1; got != want {
			t.Errorf("%q counts as a warning: %v, want %v", line, got, want)
		}
	}
}
