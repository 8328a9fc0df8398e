package need

import (
	"os/exec"
	"testing"
)

// Feature is an option of the kernel that some machines lack.
type Feature struct {
	name string
	// probe is a shell command that succeeds in a new network namespace if the kernel has the feature. It uses nothing of meshd, so
	// a fault in meshd cannot make a test skip.
	probe string
}

const probeRule = "nft 'add table inet t; add chain inet t c { type filter hook prerouting priority 0; }; add rule inet t c "

// The features that tests ask for.
var (
	// LightweightTunnels carry the packets of the driver bridge. WSL2 lacks them.
	LightweightTunnels = Feature{"lightweight tunnels", "ip link set lo up && ip route add 192.0.2.1 encap ip id 1 dst 192.0.2.2 dev lo"}
	// NftFib and NftNumgen are expressions of nftables that LinuxKit lacks. WSL2 lacks NftSocket too.
	NftFib    = Feature{"the expression fib of nftables", probeRule + "fib daddr type local'"}
	NftNumgen = Feature{"the expression numgen of nftables", probeRule + "numgen inc mod 2 0'"}
	NftSocket = Feature{"the expression socket of nftables", probeRule + "socket transparent 1'"}
	// WireGuard is that of the kernel. Without it, meshd starts wireguard-go.
	WireGuard = Feature{"WireGuard", "ip link add type wireguard"}
	// IPsecPolicies do not include ESP.
	IPsecPolicies = Feature{"IPsec policies", "ip xfrm policy add dst 192.0.2.1 dir out"}
	// IngressShaping is the redirection of received packets to an ifb device.
	IngressShaping = Feature{"ifb, u32 and mirred", "ip link add shaper type ifb && tc qdisc add dev lo ingress && " +
		"tc filter add dev lo parent ffff: u32 match u32 0 0 action mirred egress redirect dev shaper"}
)

// Kernel needs Network, and skips the test if the kernel lacks one of the features.
func Kernel(t testing.TB, features ...Feature) {
	t.Helper()
	Network(t)
	for _, f := range features {
		if out, err := exec.Command("unshare", "--net", "sh", "-c", f.probe).CombinedOutput(); err != nil {
			t.Skipf("the kernel lacks %s: %s", f.name, out)
		}
	}
}
