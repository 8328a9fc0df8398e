package main

import (
	"strconv"
	"strings"
)

// Limits of ports. A line such as "1-65535" stands for 65,535 of them, with which the loaders take minutes.
const (
	// maxPorts is the maximum of all services together.
	maxPorts = 256 << 10
	// maxServicePorts is how many ports of a service managers accept.
	maxServicePorts = 16 << 10
)

// ownPorts returns the number of ports of a service without those that it extends.
func (c includeCheck) ownPorts(service map[string]any, in fileContext) int {
	list, _ := service["ports"].([]any)
	n := len(list)
	for _, one := range list {
		if text, ok := one.(string); ok {
			n = min(n+rangeSize(c.text(text, in))-1, maxPorts+1)
		}
	}
	return n
}

// rangeSize returns the number of container ports in the short form, such as "127.0.0.1:8000-8009:80-89/tcp".
func rangeSize(port string) int {
	port, _, _ = strings.Cut(port, "/")
	first, last, _ := strings.Cut(port[strings.LastIndex(port, ":")+1:], "-")
	from, err := strconv.ParseUint(first, 10, 16)
	to, lastErr := strconv.ParseUint(last, 10, 16)
	if err != nil || lastErr != nil || to < from {
		return 1
	}
	return int(to-from) + 1
}
