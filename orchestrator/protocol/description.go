package protocol

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Limits of node descriptions, which every manager stores and sends to clients.
const (
	// maxHostname is the maximum length of a DNS name. Linux allows 64 bytes.
	maxHostname = 253
	// maxDescription limits the description in JSON, in bytes: platform, resources, and the labels
	// and plugins of the engine. It usually takes 2 KiB.
	maxDescription = 48 << 10
	// maxZone is the maximum length of an interface name on Linux.
	maxZone = 15
	// maxKeys limits a node's encryption keys. There are two during a rotation, of 32 bytes each.
	maxKeys, maxKey = 16, 64
)

// ValidateDescription returns an errdefs.ErrInvalidArgument if a node description is too large, has
// a name or version that cannot be printed, or has negative resources.
func ValidateDescription(d swarm.NodeDescription) error {
	if len(d.Hostname) > maxHostname {
		return invalid("the hostname has %d bytes, at most %d are allowed", len(d.Hostname), maxHostname)
	}
	if strings.ContainsFunc(d.Hostname, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return invalid("the hostname %q has non-printable characters", d.Hostname)
	}
	if strings.ContainsFunc(d.Engine.EngineVersion, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return invalid("the engine version %.100q has non-printable characters", d.Engine.EngineVersion)
	}
	if d.Resources.NanoCPUs < 0 || d.Resources.MemoryBytes < 0 {
		return invalid("the node reports negative resources")
	}
	d.TLSInfo = swarm.TLSInfo{} // reported separately
	data, err := json.Marshal(d)
	if err != nil {
		return invalid("the node description cannot be encoded: %v", err)
	}
	if len(data) > maxDescription {
		return invalid("the node description takes %d bytes, at most %d are allowed: "+
			"the engine has too many labels, plugins or resources", len(data), maxDescription)
	}
	return nil
}

// Truncate returns at most the first size bytes of a text, as valid UTF-8.
func Truncate(text string, size int) string {
	if len(text) <= size {
		return text
	}
	return strings.ToValidUTF8(text[:size], "")
}

// Printable replaces control characters, which could change the state of a user's terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// PrintableDescription returns a description whose texts are Printable. Clients show them as they are.
func PrintableDescription(d swarm.NodeDescription) swarm.NodeDescription {
	d.Platform = swarm.Platform{Architecture: Printable(d.Platform.Architecture), OS: Printable(d.Platform.OS)}
	var labels map[string]string
	for k, v := range d.Engine.Labels {
		if labels == nil {
			labels = map[string]string{}
		}
		labels[Printable(k)] = Printable(v)
	}
	d.Engine.Labels, d.Engine.Plugins = labels, slices.Clone(d.Engine.Plugins)
	for i, p := range d.Engine.Plugins {
		d.Engine.Plugins[i] = swarm.PluginDescription{Type: Printable(p.Type), Name: Printable(p.Name)}
	}
	return d
}

// ValidateDataAddr returns an errdefs.ErrInvalidArgument if an address is reserved, or its zone cannot be an
// interface name.
func ValidateDataAddr(a netip.Addr) error {
	if wellknown.IsInside(a) {
		return invalid("the data address %s is in %s, which nodes use inside WireGuard", a, wellknown.InsidePrefix())
	}
	if len(a.Zone()) > maxZone {
		return invalid("the zone of the data address has %d bytes, at most %d are allowed", len(a.Zone()), maxZone)
	}
	// The kernel accepts more characters in interface names, but then wg(8) could not read the
	// address back.
	if strings.ContainsFunc(a.Zone(), func(r rune) bool {
		return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", r)
	}) {
		return invalid("the zone %q of the data address may have only letters, digits, '.', '-' and '_'", a.Zone())
	}
	return nil
}

// Validate implements rpc.Validator.
func (r SessionRequest) Validate() error {
	if err := ValidateDescription(r.Description); err != nil {
		return err
	}
	if len(r.Keys) > maxKeys {
		return invalid("the node has %d encryption keys, at most %d are allowed", len(r.Keys), maxKeys)
	}
	for _, k := range r.Keys {
		if len(k.Key) > maxKey {
			return invalid("an encryption key has %d bytes, at most %d are allowed", len(k.Key), maxKey)
		}
	}
	if !slices.Contains([]NAT{NATNone, NATForwarded, NATSource, NATOutbound}, r.NAT) {
		return invalid("unknown kind of NAT %.20q", r.NAT)
	}
	return ValidateDataAddr(r.DataAddr)
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}
