package overlay

import (
	"slices"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
)

// IPsecPolicies names the host's IPsec policies that make packets take a slower path through the kernel. Each has the syntax of
// "ip xfrm policy".
type IPsecPolicies struct {
	// Tunnel may apply to packets between this node and its peers. They turn off direct routing and the tunnel's shortcut.
	Tunnel []string
	// Responses may apply to responses of published ports, which then take the kernel's output path.
	Responses []string
}

// IPsecPolicies returns the policies as of the last reconcile. There are none with DriverBridge, whose packets always pass the kernel.
func (o *Overlay) IPsecPolicies() (found IPsecPolicies) {
	o.mu.Lock()
	defer o.mu.Unlock()
	k, ok := o.kernel.(*linuxKernel)
	if !ok || k.EBPF == nil {
		return found
	}
	s := o.desired()
	for _, p := range k.ipsec {
		if s.tunnelMatches(p) {
			found.Tunnel = append(found.Tunnel, p.String())
		}
		if p.MatchesResponses() {
			found.Responses = append(found.Responses, p.String())
		}
	}
	return found
}

// tunnelMatches reports whether a policy may apply to the tunnel's packets.
func (s State) tunnelMatches(p link.IPsecPolicy) bool {
	return slices.ContainsFunc(s.Peers, func(peer Peer) bool { return p.MatchesTunnel(peer.Addr, s.VXLANPort) })
}

// ipsecEffects says to which packets IPsec policies may apply.
type ipsecEffects struct{ tunnel, responses bool }

// policies finds out to which packets the host's IPsec policies may apply. They may be many, and are only read if fresh.
func (k *linuxKernel) policies(host *hostInfo, s State, fresh bool) error {
	if fresh {
		policies, err := k.Netlink.IPsecPolicies()
		if err != nil {
			return err
		}
		k.ipsec = policies
	}
	now := ipsecEffects{
		tunnel:    slices.ContainsFunc(k.ipsec, s.tunnelMatches),
		responses: slices.ContainsFunc(k.ipsec, link.IPsecPolicy.MatchesResponses),
	}
	if now.responses && !k.effects.responses {
		if k.output = nft.CanOutput(); !k.output {
			k.cfg.Logger.Warn("the host's IPsec policies do not apply to responses from published ports: " +
				"the kernel lacks NFT_DUP_IPV4 or NFT_DUP_IPV6")
		}
	}
	if now != k.effects && k.EBPF != nil {
		k.cfg.Logger.Info("effect of IPsec policies changed", "tunnel_through_kernel", now.tunnel, "responses_through_kernel", now.responses,
			"details", "meshctl doctor")
	}
	k.effects = now
	// Before the first state the peers are unknown, and the programs of an earlier process still send to them.
	host.ipsec = now.tunnel || !s.Local.IsValid() && len(k.ipsec) > 0
	host.output = now.responses && k.output
	host.decrypts = slices.ContainsFunc(k.ipsec, link.IPsecPolicy.Incoming)
	return nil
}
