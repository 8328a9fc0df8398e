package transfer

import (
	_ "crypto/sha256" // for package digest
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
)

// aliasPrefix and the digits of a digest form the tag of an alias.
const aliasPrefix = "mesh-"

// pin is a parsed reference with a digest.
type pin struct {
	repository reference.Named
	digest     digest.Digest
}

func parsePin(ref string) (pin, error) {
	named, _ := reference.ParseNormalizedNamed(ref)
	pinned, ok := named.(reference.Canonical)
	if !ok || pinned.Digest().Algorithm() != digest.SHA256 {
		return pin{}, invalid("image %.300q does not have the form NAME@sha256:DIGEST", ref)
	}
	return pin{reference.TrimNamed(pinned), pinned.Digest()}, nil
}

func (p pin) String() string { return reference.FamiliarName(p.repository) + "@" + p.digest.String() }
func (p pin) tag() string    { return aliasPrefix + p.digest.Encoded() }
func (p pin) alias() string  { return reference.FamiliarName(p.repository) + ":" + p.tag() }

// Alias returns the name under which an engine keeps a pinned image: app:mesh-HEX for app:latest@sha256:HEX. An engine accepts digests
// only from registries, and the two image stores give the same image different IDs.
func Alias(ref string) (string, error) {
	p, err := parsePin(ref)
	if err != nil {
		return "", err
	}
	return p.alias(), nil
}

// Pinned returns app@sha256:HEX for the alias app:mesh-HEX, and false for any other name.
func Pinned(alias string) (ref string, ok bool) {
	name, hex, _ := strings.Cut(alias, ":"+aliasPrefix)
	p, err := parsePin(name + "@sha256:" + hex)
	if err != nil {
		return "", false
	}
	return p.String(), true
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}

func notFound(format string, args ...any) error {
	return errdefs.ErrNotFound.WithMessage(fmt.Sprintf(format, args...))
}
