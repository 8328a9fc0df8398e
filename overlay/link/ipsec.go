package link

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// swarmMark is the mark by which Docker Swarm selects the packets of its own encrypted networks. It may leave their policies behind.
const swarmMark = 0xd0c4e3

// IPsecPolicy is a policy that encrypts, decrypts or blocks packets (ip-xfrm(8)).
type IPsecPolicy struct {
	dir netlink.Dir
	// from and to are invalid for the default policy, which selects all packets.
	from, to netip.Prefix
	// protocol is zero for all protocols.
	protocol uint8
	// sourcePort and port are zero for all ports. portMask has the bits of port that count.
	sourcePort, port, portMask uint16
	mark                       nl.XfrmMark
	// ofDevice says that the policy belongs to an IPsec device. Packets reach it by routes.
	ofDevice bool
}

// IPsecPolicies returns the policies that may apply to packets of the overlay. It leaves out those of single sockets, those that let
// packets pass unchanged, and those for Docker Swarm's mark. Any other mark counts, since the host's firewall may set it on our packets.
func (c *Netlink) IPsecPolicies() ([]IPsecPolicy, error) {
	messages, err := dump(func() ([][]byte, error) {
		req := nl.NewNetlinkRequest(nl.XFRM_MSG_GETPOLICY, unix.NLM_F_DUMP) // the library drops the masks of ports
		return req.Execute(unix.NETLINK_XFRM, nl.XFRM_MSG_NEWPOLICY)
	})
	if errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT) {
		return nil, nil // the kernel has no IPsec
	}
	if err != nil {
		return nil, fmt.Errorf("list IPsec policies: %w", err)
	}
	policies := blockingDefaults()
	for _, m := range messages {
		if p, counts := parsePolicy(m); counts {
			policies = append(policies, p)
		}
	}
	return policies, nil
}

func parsePolicy(m []byte) (p IPsecPolicy, counts bool) {
	info, attrs := nl.DeserializeXfrmUserpolicyInfo(m), m[nl.SizeofXfrmUserpolicyInfo:]
	sel := info.Sel
	prefixOf := func(a nl.XfrmAddress, length uint8) netip.Prefix {
		if sel.Family == unix.AF_INET {
			return netip.PrefixFrom(netip.AddrFrom4([4]byte(a[:])), int(length))
		}
		return netip.PrefixFrom(netip.AddrFrom16(a), int(length))
	}
	p = IPsecPolicy{
		dir: netlink.Dir(info.Dir), from: prefixOf(sel.Saddr, sel.PrefixlenS), to: prefixOf(sel.Daddr, sel.PrefixlenD), protocol: sel.Proto,
		sourcePort: nl.Swap16(sel.Sport), port: nl.Swap16(sel.Dport), portMask: nl.Swap16(sel.DportMask),
		ofDevice: number(attribute(attrs, nl.XFRMA_IF_ID), 0) != 0,
	}
	if mark := attribute(attrs, nl.XFRMA_MARK); len(mark) >= nl.SizeofXfrmMark {
		p.mark = *nl.DeserializeXfrmMark(mark)
	}
	ofSocket := p.dir > netlink.XFRM_DIR_FWD
	passes := netlink.PolicyAction(info.Action) == netlink.XFRM_POLICY_ALLOW && len(attribute(attrs, nl.XFRMA_TMPL)) == 0
	return p, !ofSocket && !passes && p.mark.Value != swarmMark
}

// blockingDefaults returns a policy for each direction in which the kernel blocks packets that no other policy selects.
func blockingDefaults() (policies []IPsecPolicy) {
	const getDefault, block = 0x28, 1 // XFRM_MSG_GETDEFAULT and XFRM_USERPOLICY_BLOCK of linux/xfrm.h
	directions := []netlink.Dir{netlink.XFRM_DIR_IN, netlink.XFRM_DIR_FWD, netlink.XFRM_DIR_OUT}
	req := nl.NewNetlinkRequest(getDefault, 0)
	req.AddRawData(make([]byte, 4))
	messages, err := req.Execute(unix.NETLINK_XFRM, getDefault)
	if err != nil || len(messages) == 0 || len(messages[0]) < len(directions) {
		return nil // Linux before 5.15 has no such defaults
	}
	for i, dir := range directions {
		if messages[0][i] == block {
			policies = append(policies, IPsecPolicy{dir: dir})
		}
	}
	return policies
}

// Incoming reports whether the policy is for packets that the machine receives or forwards.
func (p IPsecPolicy) Incoming() bool { return p.dir != netlink.XFRM_DIR_OUT }

// MatchesTunnel reports whether the policy may apply to UDP packets for a port, to or from a peer. It ignores the node's own address,
// which routes may choose.
func (p IPsecPolicy) MatchesTunnel(peer netip.Addr, port uint16) bool {
	remote := p.to
	if p.Incoming() {
		remote = p.from
	}
	return p.dir != netlink.XFRM_DIR_FWD && p.selects(unix.IPPROTO_UDP) && (p.port^port)&p.portMask == 0 &&
		(!remote.IsValid() || remote.Contains(peer))
}

// MatchesResponses reports whether the policy may apply to responses of published ports. Their clients may have any address and port.
func (p IPsecPolicy) MatchesResponses() bool {
	return !p.Incoming() && p.selects(unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_ICMP, unix.IPPROTO_ICMPV6)
}

func (p IPsecPolicy) selects(protocols ...uint8) bool {
	return !p.ofDevice && (p.protocol == 0 || slices.Contains(protocols, p.protocol))
}

// String returns the arguments by which "ip xfrm policy" identifies the policy.
func (p IPsecPolicy) String() string {
	dir := map[netlink.Dir]string{netlink.XFRM_DIR_IN: "in", netlink.XFRM_DIR_OUT: "out", netlink.XFRM_DIR_FWD: "fwd"}[p.dir]
	if !p.to.IsValid() {
		return "setdefault " + dir + " block"
	}
	text := fmt.Sprintf("src %s dst %s", p.from, p.to)
	if p.protocol != 0 {
		text += fmt.Sprintf(" proto %d", p.protocol)
	}
	if p.sourcePort != 0 {
		text += fmt.Sprintf(" sport %d", p.sourcePort)
	}
	if p.port != 0 {
		text += fmt.Sprintf(" dport %d", p.port)
	}
	text += " dir " + dir
	if p.mark.Mask != 0 {
		text += fmt.Sprintf(" mark %#x mask %#x", p.mark.Value, p.mark.Mask)
	}
	return text
}

// WatchIPsec calls changed when it has subscribed, and whenever IPsec policies change. It returns when ctx
// ends or netlink refuses. Without IPsec in the kernel there are no changes.
func WatchIPsec(ctx context.Context, changed func()) error {
	s, err := nl.Subscribe(unix.NETLINK_XFRM, nl.XFRMNLGRP_POLICY)
	if errors.Is(err, unix.EPROTONOSUPPORT) {
		<-ctx.Done()
		return nil
	}
	if err != nil {
		return fmt.Errorf("watch IPsec policies: %w", err)
	}
	defer s.Close()
	stop := context.AfterFunc(ctx, s.Close)
	defer stop()
	changed()
	for {
		if _, _, err := s.Receive(); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("watch IPsec policies: %w", err)
		}
		changed()
	}
}
