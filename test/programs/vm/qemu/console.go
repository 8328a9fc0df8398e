package qemu

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	// aboutNetwork matches messages of the network stack, of eBPF and of the cards' drivers.
	aboutNetwork = regexp.MustCompile(`(?i)bpf|verifier|netlink|netdev|\bnet/|skb|csum|checksum|gso|\bnf_|\bnft|x_tables|neighbo|\bdst|xfrm|` +
		`\b(tcp|udp|icmp|ip)(v[46])?\b|ipvs|vxlan|wireguard|bond|vlan|\beth\d|\bmesh|virtio_net|e1000|vmxnet|protocol \w+ is buggy`)
	// ofTrace matches the lines of a stack trace. They name the network's code also if a processor was only busy there.
	ofTrace = regexp.MustCompile(`^( |RIP:|Modules linked in:|Workqueue:|CPU:|pc :|lr :|task:)`)
	// ofNoFault matches messages that a slow host causes, and the one with which IPVS refuses a call to a service without tasks.
	ofNoFault = regexp.MustCompile(`soft lockup|hogged CPU|blocked for more than|rcu[_:]|^IPVS: .* no destination available$`)
	timestamp = regexp.MustCompile(`^\[ *\d+\.\d+\] `)
)

// warningsIn returns the kernel's messages about the network or eBPF among the lines of a console.
func warningsIn(console []string) (warnings []string) {
	for _, line := range console {
		message := timestamp.ReplaceAllString(line, "")
		if message != line && aboutNetwork.MatchString(message) && !ofTrace.MatchString(message) && !ofNoFault.MatchString(message) {
			warnings = append(warnings, line)
		}
	}
	return warnings
}

// Warnings returns an error if the guest's kernel has logged a warning about the network or eBPF.
func (m *Machine) Warnings() error {
	warnings := warningsIn(m.console())
	if len(warnings) == 0 {
		return nil
	}
	return fmt.Errorf("the log of Linux %s has %d warnings about the network, the first %q%s",
		m.Kernel, len(warnings), warnings[0], m.Console())
}

// Console returns the last lines of the guest's console in a form that can be appended to an error.
func (m *Machine) Console() string {
	const most = 40
	lines := m.console()
	if len(lines) == 0 {
		return "; its console is empty"
	}
	return "; its console ends with:\n" + strings.Join(lines[max(0, len(lines)-most):], "\n")
}

func (m *Machine) console() []string {
	text, _ := os.ReadFile(filepath.Join(m.scratch, "console")) // qemu may have failed before it made the file
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\r' || r == '\n' })
}
