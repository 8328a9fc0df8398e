package label

import (
	"fmt"
	"net/netip"
	"strings"
)

// NoneTrusted is the value of Trusted without subnets.
const NoneTrusted = "none"

// maxTrusted limits the subnets of Trusted, which each node compares with every other node.
const maxTrusted = 100

// ParseTrusted returns the subnets in a value of Trusted.
func ParseTrusted(value string) ([]netip.Prefix, error) {
	if value == "" || value == NoneTrusted {
		return nil, nil
	}
	if strings.Count(value, ",") >= maxTrusted {
		return nil, fmt.Errorf("at most %d subnets are allowed", maxTrusted)
	}
	var subnets []netip.Prefix
	for text := range strings.SplitSeq(value, ",") {
		p, err := netip.ParsePrefix(strings.TrimSpace(text))
		switch {
		case err != nil || p.Addr().Is4In6():
			return nil, fmt.Errorf("%.64q is no subnet: want a list such as 10.0.0.0/24,10.0.1.0/24, or %s", text, NoneTrusted)
		case p != p.Masked():
			return nil, fmt.Errorf("%s has host bits: did you mean %s?", p, p.Masked())
		}
		subnets = append(subnets, p)
	}
	return subnets, nil
}

func checkTrusted(key, value string) error {
	if _, err := ParseTrusted(value); err != nil {
		return fmt.Errorf("label %s: %w", key, err)
	}
	return nil
}
