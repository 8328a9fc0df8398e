package label

import (
	"strconv"
	"strings"
)

// BridgeOption begins the driver options of Docker's bridges.
const BridgeOption = "com.docker.network.bridge."

// UnmetRestriction returns what to do instead of a driver option that asks for isolation or encryption in a way that overlay networks
// ignore. It returns "" for all other options.
func UnmetRestriction(option, value string) string {
	name := strings.ToLower(strings.TrimPrefix(option, BridgeOption))
	switch on, _ := strconv.ParseBool(value); {
	case name == "enable_icc" && !on:
		return "give the network the label " + Policy + "=deny"
	case name == "enable_ip_masquerade" && !on, name == "inhibit_ipv4" && on, strings.HasPrefix(name, "gateway_mode") && value == "isolated",
		name == "internal" && !IsOff(value):
		return "to keep tasks from the outside, write internal: true"
	case name == "host_binding_ipv4" && value != "0.0.0.0":
		return "write the address in front of each port"
	case option != "encrypted" && (strings.Contains(name, "crypt") || strings.HasSuffix(name, "secure")) && !IsOff(value):
		return "the option for encryption is encrypted"
	}
	return ""
}
