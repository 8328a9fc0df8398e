package protocol

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// VolumeID identifies a copy of a volume, or is empty if that has none yet. It is the text of a file that the engine removes with the
// volume.
// If the data is in a directory of the administrator, "@" and the identity of that directory follow.
//
// The ID distinguishes volumes with the same name. It is a file beside the data, because the engine cannot label an existing volume.
// Only a removal through meshd's API gives a volume up, because the engine reports the same event for a prune.
type VolumeID string

// NewVolumeID returns a random mark.
func NewVolumeID() VolumeID { return VolumeID(rand.Text()) }

// VolumeIDOfInstall returns the mark of the data that the operation with this time of creation installs.
func VolumeIDOfInstall(created time.Time) VolumeID { return VolumeID(created.Format(time.RFC3339Nano)) }

// InstalledAt is the reverse of VolumeIDOfInstall. It returns zero for other marks.
func (m VolumeID) InstalledAt() time.Time {
	text, _, _ := strings.Cut(string(m), "@")
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

// In returns the mark of a volume whose data is in a directory of the administrator.
func (m VolumeID) In(inode uint64, born int64) VolumeID {
	return VolumeID(fmt.Sprintf("%s@%d.%d", m, inode, born))
}

// External reports whether m is a result of In.
func (m VolumeID) External() bool { return strings.Contains(string(m), "@") }

// Directory returns the identity that In has added to m, or "".
func (m VolumeID) Directory() string {
	_, identity, _ := strings.Cut(string(m), "@")
	return identity
}

// Matches reports whether a volume with the mark found has the data that m stands for. A directory of the administrator outlives its
// volume, so it decides alone. An empty m matches all marks.
func (m VolumeID) Matches(found VolumeID) bool {
	text, dir, _ := strings.Cut(string(found), "@")
	if _, want, external := strings.Cut(string(m), "@"); external {
		return dir == want
	}
	return m == "" || string(m) == text
}

var syntax = regexp.MustCompile(`^[A-Za-z0-9:.+@-]*$`)

// Valid reports whether a mark may be stored.
func (m VolumeID) Valid() bool { return len(m) <= 100 && syntax.MatchString(string(m)) }

// VolumeIDs has the marks of several volumes, by name.
type VolumeIDs map[string]VolumeID
