package setup

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Firewall is a program that manages the packet filter.
type Firewall string

// The firewalls that Inspect recognises. meshd itself opens its ports in these and all others.
const (
	NoFirewall Firewall = ""
	UFW        Firewall = "ufw"
	Firewalld  Firewall = "firewalld"
)

// opensPorts reports whether a recorded step opened ports to everybody in f, as earlier versions did.
func (f Firewall) opensPorts(s Step) bool {
	program := map[Firewall]string{UFW: "ufw", Firewalld: "firewall-cmd"}[f]
	return len(s.Undo) > 0 && s.Undo[0][0] == program
}

func (m *Machine) inspectFirewall(ctx context.Context) error {
	switch {
	case run(ctx, "firewall-cmd", "-q", "--state") == nil:
		m.Firewall = Firewalld
		m.FirewalldOptions, _ = os.ReadFile(firewalldOptions) // without them, the doctor's finding stays
	case exists("ufw"):
		status, err := output(ctx, "ufw", "status")
		if err != nil || !strings.Contains(status, "Status: active") {
			return err
		}
		m.Firewall, m.ClosedPorts = UFW, ufwClosedPorts(status)
	}
	return nil
}

const firewalldOptions = "/etc/firewalld/firewalld.conf"

var tableOwner = regexp.MustCompile(`(?m)^[ \t]*NftablesTableOwner[ \t]*=.*\n?`)

// shareFirewall returns the step that lets meshd add its rules to firewalld's table.
func shareFirewall(options []byte) Step {
	text := strings.TrimRight(tableOwner.ReplaceAllString(string(options), ""), "\n") + "\nNftablesTableOwner=no\n"
	restart := [][]string{{"systemctl", "try-restart", "firewalld.service"}}
	return Step{
		Title: "set NftablesTableOwner=no in " + firewalldOptions + " and restart firewalld, so that meshd can open it for containers",
		Notes: []string{`the restart drops rules that were added without --permanent; "firewall-cmd --runtime-to-permanent" keeps them`},
		Files: []File{{Path: firewalldOptions, Content: text}}, Run: restart, Undo: restart,
	}
}

// ufwRule matches a single-port rule in the output of "ufw status". A rule without a protocol applies to TCP and UDP.
var ufwRule = regexp.MustCompile(`(?m)^(\d+)(/tcp|/udp)?(?: \(v6\))?( on \S+)?(?: \(v6\))?\s+(ALLOW|DENY|REJECT|LIMIT)(?: IN)?\s+(\S+)`)

// ufwClosedPorts returns the ports that are denied or limited for all sources on all interfaces, and allowed for none.
func ufwClosedPorts(status string) []string {
	closed, allowed := map[string]bool{}, map[string]bool{}
	for _, rule := range ufwRule.FindAllStringSubmatch(status, -1) {
		number, only, device, action, from := rule[1], rule[2], rule[3], rule[4], rule[5]
		for _, protocol := range []string{"/tcp", "/udp"} {
			switch {
			case only != "" && only != protocol:
			case action == "ALLOW":
				allowed[number+protocol] = true
			case device == "" && from == "Anywhere":
				closed[number+protocol] = true
			}
		}
	}
	return without(slices.Sorted(maps.Keys(closed)), slices.Collect(maps.Keys(allowed)))
}

// firewallNotes says what meshd does to the firewall once it runs.
func firewallNotes(m Machine, needed []string) []string {
	if m.Firewall == NoFirewall || slices.Contains(parseFlags(m.FlagsFile), "--keep-firewall") {
		return nil
	}
	return []string{fmt.Sprintf("in a swarm, meshd opens its ports in %s, only for the addresses of the other nodes (by default %s)", m.Firewall, strings.Join(needed, ", "))}
}

// closePorts returns the step that removes the rules of earlier versions. A node keeps them until its daemon has opened the ports itself.
func closePorts(m Machine) (Step, bool) {
	s := Step{Closes: m.Firewall, Notes: []string{
		"meshd opens them for the other nodes only; upgrade all managers first",
		"if nodes get new addresses, as from DHCP, allow the control port for their subnet",
	}}
	var ports []string
	for _, old := range m.Applied {
		if !m.Firewall.opensPorts(old) {
			continue
		}
		s.Run = append(s.Run, old.Undo...)
		for _, args := range old.Undo {
			ports = append(ports, strings.TrimPrefix(args[len(args)-1], "--remove-port="))
		}
	}
	s.Title = fmt.Sprintf("close %s in %s, which an earlier setup opened to everybody", strings.Join(slices.Compact(ports), ", "), m.Firewall)
	return s, len(ports) > 0 && (!m.Member || m.OpensPorts) && !slices.Contains(parseFlags(m.FlagsFile), "--keep-firewall")
}
