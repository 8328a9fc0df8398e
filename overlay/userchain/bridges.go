package userchain

import (
	"slices"
	"strings"
)

// IsBridge reports whether a device's name is one that the engine gives its bridges.
func IsBridge(device string) bool {
	return strings.HasPrefix(device, "docker") || strings.HasPrefix(device, "br-") || device == "br+"
}

// NamedBridgesIn returns Chain.NamedBridges from the output of "iptables -S". The engine passes the packets for each of its bridges to the
// chain DOCKER.
func NamedBridgesIn(text string) (names []string) {
	for _, rules := range parse(slices.Collect(strings.Lines(text))) {
		for _, r := range rules {
			if device := r.option("-o"); r.target == "DOCKER" && device != "" && !IsBridge(device) {
				names = append(names, device)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// renameBridges gives some devices names that IsBridge knows. The texts of the rules stay as they are.
func (all chains) renameBridges(names []string) {
	for _, rules := range all {
		for _, r := range rules {
			for i, c := range r.conditions {
				if (c.key == "-i" || c.key == "-o") && slices.Contains(names, c.value()) {
					r.conditions[i].values = []string{"br-" + c.value()}
				}
			}
		}
	}
}
