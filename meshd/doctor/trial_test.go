package doctor

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// successfulTrial returns a trial in which all tests succeeded.
func successfulTrial() Trial {
	gateway, server := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddrPort("192.0.2.53:53")
	return Trial{
		Tried: ContainerResults{Reached: gateway}, Reached: gateway, Beyond: []netip.Addr{gateway, server.Addr()}, Servers: []netip.AddrPort{server},
		Resolver: netip.MustParseAddrPort("10.255.0.1:7953"), Published: netip.MustParseAddrPort("192.0.2.9:20001"), Known: true,
		SelfAt: netip.MustParseAddrPort("192.0.2.9:20001"),
		Calls:  []PortCall{{By: "two"}}, Input: []string{"inet strict in"}, Forward: []string{"inet strict through"},
	}
}

func TestTrialFindings(t *testing.T) {
	for _, c := range []struct {
		name, check string
		harm        func(*Trial)
		level       Level
		says        string
		advice      string
	}{
		{"well", "names", func(*Trial) {}, OK, "others through 192.0.2.53:53", ""},
		{"well", "egress", func(*Trial) {}, OK, "reaches 192.0.2.1", ""},
		{"well", "published ports", func(*Trial) {}, OK, "two reaches a container at 192.0.2.9:20001", ""},
		{"resolver out of reach", "names", func(t *Trial) { t.Tried.Own, t.Tried.Outside = "i/o timeout", "i/o timeout" }, Problem, "10.255.0.1:7953: i/o timeout", "port 7953 of this machine: rules that refuse packets are in inet strict in"},
		{"answers refused", "names", func(t *Trial) { t.Tried.Own, t.Input, t.Output = "i/o timeout", nil, []string{"inet strict out"} },
			Problem, "i/o timeout", "port 53 of this machine to containers (interfaces mv*): rules that refuse packets are in inet strict out."},
		{"no servers", "names", func(t *Trial) { t.Servers = nil }, OK, "others were not tested", ""},
		{"dead server", "names", func(t *Trial) { t.Tried.Outside, t.Silent = "server misbehaving", t.Servers }, Problem, "do not respond to it: 192.0.2.53:53", "/etc/resolv.conf"},
		{"resolver asks nobody", "names", func(t *Trial) { t.Tried.Outside = "server misbehaving" }, Problem, "respond to this machine: server misbehaving", "journalctl"},
		{"nothing beyond", "egress", func(t *Trial) { t.Beyond, t.Tried.Reached = nil, netip.Addr{} }, OK, "not tested", ""},
		{"restricted", "egress", func(t *Trial) { t.Beyond, t.Restricted = nil, true }, OK, "restricted ranges", ""},
		{"not forwarded", "egress", func(t *Trial) { t.Tried.Reached, t.Tried.Beyond = netip.Addr{}, "no response" }, Problem, "does not reach 192.0.2.1, which responds to this machine", "inet strict through"},
		{"no route", "egress", func(t *Trial) { t.Tried.Reached, t.Reached, t.NoWay = netip.Addr{}, netip.Addr{}, true }, Problem, "neither this machine nor", "ip route"},
		{"silence", "egress", func(t *Trial) { t.Tried.Reached, t.Reached = netip.Addr{}, netip.Addr{} },
			Skipped, "neither a container nor", "may just not respond"},
		{"alone", "published ports", func(t *Trial) { t.Calls = nil }, OK, "no other node could test it", ""},
		{"alone, and out of reach", "published ports", func(t *Trial) { t.Calls, t.Self.Error = nil, "timeout" },
			Problem, "this machine does not reach", "inet strict in"},
		{"denied", "published ports", func(t *Trial) { t.Calls[0].Error = "timeout" }, Problem, "by two: timeout; this machine itself reaches it", "inet strict in"},
		{"lost on the way", "published ports", func(t *Trial) { t.Calls[0].Error, t.Input = "timeout", nil }, Problem, "by two: timeout", "no rule that refuses packets was found"},
		{"address of another machine", "published ports", func(t *Trial) { t.Calls[0].Error, t.Foreign = "timeout", true }, Problem, "does not have that address", "correct the advertised address"},
		{"alone behind NAT", "published ports", func(t *Trial) { t.Calls, t.Foreign = nil, true },
			Skipped, "no other node could test it", ""},
		{"hidden by the ingress network", "egress", func(t *Trial) {
			t.Tried.Reached, t.Own = netip.Addr{}, []netip.Prefix{netip.MustParsePrefix("192.0.2.7/24")}
		}, Problem, "it lies in the subnet", "--subnet"},
		{"told too late", "published ports", func(t *Trial) { t.Known, t.Calls = false, nil }, Problem, "port 20001 of a container was not published", "net check"},
		{"published nowhere", "published ports", func(t *Trial) { t.Published, t.Calls = netip.AddrPort{}, nil }, OK, "not tested", ""},
		{"no container", "containers", func(t *Trial) { *t = Trial{Error: "no space"} }, Problem, "no space", "journalctl -u docker"},
		{"no engine", "containers", func(t *Trial) { *t = Trial{Error: "refused", Engineless: true} }, Skipped, "does not respond", ""},
	} {
		trial := successfulTrial()
		c.harm(&trial)
		found := trial.Findings()
		for _, f := range found {
			if f.Check != c.check {
				continue
			}
			if f.Level != c.level || !strings.Contains(f.Says, c.says) || !strings.Contains(f.Advice, c.advice) || f.Level == Problem && f.Advice == "" {
				t.Errorf("%s: %+v, want %s %q -> %q", c.name, f, c.level, c.says, c.advice)
			}
		}
		if level, _ := level(found, c.check); level == "" {
			t.Errorf("%s: nothing about %s in %+v", c.name, c.check, found)
		}
	}
}

func TestOtherDevices(t *testing.T) {
	for want, call := range map[Level]PortCall{OK: {By: "two"}, Problem: {"two", CallResult{Error: "refused"}}, Skipped: {}} {
		found := Trial{Devices: []DeviceCall{{Device: "wg0", PortCall: call}}}.devices()
		if len(found) != 1 || found[0].Level != want || !strings.Contains(found[0].Says, "wg0") {
			t.Errorf("%+v: found %+v, want %s", call, found, want)
		}
	}
}

func TestFaultsLieOnTheMachine(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(*Trial)
		says string
	}{
		"nothing":                   {func(*Trial) {}, ""},
		"a firewall in front of it": {func(t *Trial) { t.Calls[0].Error = "timeout" }, ""},
		"silent name servers":       {func(t *Trial) { t.Tried.Outside, t.Silent = "timeout", t.Servers }, ""},
		"no way out at all":         {func(t *Trial) { t.Tried.Reached, t.Reached, t.NoWay = netip.Addr{}, netip.Addr{}, true }, ""},
		"behind NAT":                {func(t *Trial) { t.Calls[0].Error, t.Foreign = "timeout", true }, ""},
		"a rule of the owner":       {func(t *Trial) { t.Tried.Reached, t.Forward = netip.Addr{}, []string{"ip filter FORWARD"} }, ""},
		"no container starts":       {func(t *Trial) { *t = Trial{Error: "no such driver", Refused: true} }, "no such driver"},
		"no resolver":               {func(t *Trial) { t.Tried.Own = "timeout" }, "the cluster's names"},
		"not forwarded":             {func(t *Trial) { t.Tried.Reached, t.Forward = netip.Addr{}, nil }, "does not reach 192.0.2.1"},
		"only others get through":   {func(t *Trial) { t.Self.Error = "timeout" }, "this machine does not reach a container"},
		"a lost SYN of the machine": {func(t *Trial) { t.Self.LostSYN = true }, "from this machine"},
		"a lost SYN of a peer":      {func(t *Trial) { t.Calls[0].LostSYN = true }, "from two"},
	} {
		trial := successfulTrial()
		c.harm(&trial)
		faults := trial.Faults()
		if len(faults) != min(len(c.says), 1) {
			t.Errorf("%s: found %+v", name, faults)
		}
		for _, f := range faults {
			if !strings.Contains(f.Says, c.says) || !slices.Contains(trial.Findings(), f) {
				t.Errorf("%s: %+v lacks %q, or the doctor does not report it", name, f, c.says)
			}
		}
	}
}
