package policy

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// None is the text of a list without rules.
const None = "none"

// MaxRules limits the entries of one list.
const MaxRules = 1000

// maxName is the length of the longest DNS name. It also limits other names.
const maxName = 253

var (
	objectName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)
	dnsName    = regexp.MustCompile(`^(\*\.)?([a-zA-Z0-9_-]{1,63}\.)*[a-zA-Z0-9_-]{1,63}$`)
	// addressLike matches what the user has meant as an address or a range, valid or not.
	addressLike = regexp.MustCompile(`:|\.[0-9]+\.?(/.*)?$`)
	portLike    = regexp.MustCompile(`^[0-9]+(-[0-9]+)?(/tcp|/udp)?$`)
)

// ParseFrom parses a list of the peers that may connect to a workload. With an error, it returns the valid rules.
func ParseFrom(list string) ([]Rule, error) {
	return parseRules(list, Name, "a DNS name cannot be the source of a connection: use a service or a range of addresses")
}

// ParseTo parses a list of the peers that a workload may connect to. With an error, it returns the valid rules.
func ParseTo(list string) ([]Rule, error) {
	return parseRules(list, Proxy, "the HTTP proxy can only be a source: to call it, allow its host name or node:443")
}

// ParseRanges parses a list of addresses and ranges, which may be empty.
func ParseRanges(list string) ([]netip.Prefix, error) { return parseList(entries(list), parseRange) }

func parseRules(list string, invalid Kind, reason string) ([]Rule, error) {
	all := entries(list)
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("the list is empty: use %q to allow nothing, or %q to allow everything", None, Any)
	case len(all) == 1 && all[0] == None:
		return nil, nil
	}
	return parseList(all, func(text string) (Rule, error) {
		r, err := parseRule(text)
		if err == nil && r.Peer.Kind == invalid {
			err = errors.New(reason)
		}
		return r, err
	})
}

// entries splits a list at commas and white space, so that it can span lines.
func entries(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// parseList returns the valid entries without duplicates, and the error of the first invalid one.
func parseList[T comparable](all []string, parse func(string) (T, error)) (valid []T, first error) {
	if len(all) > MaxRules {
		return nil, fmt.Errorf("the list has %d entries, and the limit is %d", len(all), MaxRules)
	}
	seen := map[T]bool{}
	for _, text := range all {
		if v, err := parse(text); err != nil {
			first = cmp.Or(first, fmt.Errorf("%.80q: %w", text, err))
		} else if !seen[v] {
			seen[v], valid = true, append(valid, v)
		}
	}
	return slices.Clip(valid), first
}

func parseRule(text string) (r Rule, err error) {
	peer, ports, hasPorts := cutPorts(text)
	switch r.Peer, err = parsePeer(peer); {
	case err != nil:
	case hasPorts:
		r.Ports, err = parsePorts(ports)
	case r.Peer.Kind == Proxy:
		r.Ports = RoutePorts()
	}
	return r, err
}

// cutPorts splits a rule at the colon before its ports, and removes the brackets of IPv6.
func cutPorts(text string) (peer, ports string, found bool) {
	if inner, rest, closed := strings.Cut(text, "]"); closed && text[0] == '[' && strings.Contains(inner, ":") {
		if ports, found = strings.CutPrefix(rest, ":"); found || rest == "" {
			return inner[1:], ports, found
		}
	}
	if strings.Contains(text, "::") || strings.Count(text, ":") >= 7 {
		return text, "", false
	}
	return strings.Cut(text, ":")
}

func parsePeer(text string) (Peer, error) {
	prefix, name, hasPrefix := strings.Cut(text, "/")
	switch kind := Kind(prefix); {
	case text == None:
		return Peer{}, errors.New("it cannot be combined with ports or other entries")
	case slices.Contains([]Kind{Any, Node, Outside, Proxy}, Kind(text)):
		return Peer{Kind: kind}, nil
	case hasPrefix && kind.Named():
		return namedPeer(kind, name)
	case portLike.MatchString(text):
		return Peer{}, errors.New("each port needs its own peer, as in web:80, web:443")
	case addressLike.MatchString(text):
		p, err := parseRange(text)
		return Peer{Kind: Range, Range: p}, err
	case hasPrefix:
		return Peer{}, errors.New("unknown kind of peer: use service/NAME, stack/NAME, container/NAME or device/NAME")
	case strings.ContainsAny(text, ".*"):
		return dnsPeer(strings.TrimSuffix(text, "."))
	}
	return namedPeer(Service, text)
}

// ValidName reports whether a rule can have this name of a service, a stack or a container.
func ValidName(name string) bool { return len(name) <= maxName && objectName.MatchString(name) }

func namedPeer(kind Kind, name string) (Peer, error) {
	if !ValidName(name) {
		return Peer{}, fmt.Errorf("invalid name of a %s", kind)
	}
	return Peer{Kind: kind, Name: name}, nil
}

func dnsPeer(name string) (Peer, error) {
	if len(name) > maxName || !dnsName.MatchString(name) {
		return Peer{}, errors.New("invalid DNS name: use a form like api.example.com or *.example.com, in ASCII")
	}
	return Peer{Kind: Name, Name: strings.ToLower(name)}, nil
}

func parseRange(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		text += "/" + strconv.Itoa(a.BitLen())
	}
	switch p, err := netip.ParsePrefix(text); {
	case err != nil && strings.Count(text, ":") > 1:
		return netip.Prefix{}, errors.New("invalid IPv6 address or range: before a port it needs brackets, as in [2001:db8::/32]:443")
	case err != nil:
		return netip.Prefix{}, errors.New("invalid address or range: use a form like 192.0.2.1 or 192.0.2.0/24")
	case p.Addr().Is4In6():
		return netip.Prefix{}, fmt.Errorf("write the IPv4 address as %s", p.Addr().Unmap())
	case p != p.Masked():
		return netip.Prefix{}, fmt.Errorf("write %s for the range, or %s for the address", p.Masked(), p.Addr())
	default:
		return p, nil
	}
}

func parsePorts(text string) (Ports, error) {
	if text == "icmp" {
		return Ports{Protocol: ICMP}, nil
	}
	numbers, protocol, _ := strings.Cut(text, "/")
	from, to, _ := strings.Cut(numbers, "-")
	first, errFirst := strconv.ParseUint(from, 10, 16)
	last, errLast := strconv.ParseUint(cmp.Or(to, from), 10, 16)
	switch {
	case !portLike.MatchString(text):
		return Ports{}, errors.New("invalid port: use a form like 443, 8000-8099, 53/udp or icmp")
	case errFirst != nil || errLast != nil || first == 0:
		return Ports{}, errors.New("ports must be between 1 and 65535")
	case first > last:
		return Ports{}, errors.New("the first port is greater than the last")
	case protocol == "udp":
		return Ports{UDP, uint16(first), uint16(last)}, nil
	}
	return Ports{TCP, uint16(first), uint16(last)}, nil
}
