// Package mark defines what tells a volume from another one with the same name.
//
// The mark is a file beside the data, because the engine cannot label an existing volume. Only a removal through meshd's API gives a volume up,
// because the engine has the same event for a prune.
package mark

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Mark identifies a copy of a volume, or is empty if that has none yet. It is the text of a file that the engine removes with the volume.
// If the data is in a directory of the administrator, "@" and the identity of that directory follow.
type Mark string

// New returns a random mark.
func New() Mark { return Mark(rand.Text()) }

// OfInstall returns the mark of the data that the operation with this time of creation installs.
func OfInstall(created time.Time) Mark { return Mark(created.Format(time.RFC3339Nano)) }

// InstalledAt is the reverse of OfInstall. It returns zero for other marks.
func (m Mark) InstalledAt() time.Time {
	text, _, _ := strings.Cut(string(m), "@")
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

// In returns the mark of a volume whose data is in a directory of the administrator.
func (m Mark) In(inode uint64, born int64) Mark { return Mark(fmt.Sprintf("%s@%d.%d", m, inode, born)) }

// External reports whether m is a result of In.
func (m Mark) External() bool { return strings.Contains(string(m), "@") }

// Directory returns the identity that In has added to m, or "".
func (m Mark) Directory() string {
	_, identity, _ := strings.Cut(string(m), "@")
	return identity
}

// Matches reports whether a volume with the mark found has the data that m stands for. A directory of the administrator outlives its
// volume, so it decides alone. An empty m matches all marks.
func (m Mark) Matches(found Mark) bool {
	text, dir, _ := strings.Cut(string(found), "@")
	if _, want, external := strings.Cut(string(m), "@"); external {
		return dir == want
	}
	return m == "" || string(m) == text
}

var syntax = regexp.MustCompile(`^[A-Za-z0-9:.+@-]*$`)

// Valid reports whether a mark may be stored.
func (m Mark) Valid() bool { return len(m) <= 100 && syntax.MatchString(string(m)) }

// Set has the marks of several volumes, by name.
type Set map[string]Mark
