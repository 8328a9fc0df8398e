package store

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import "strings"

// previousRelease is the oldest release whose nodes are admitted.
const previousRelease = "0.7"

// before07 reports whether a version with the capability 4 is of release 0.5 or 0.6, which share that level with 0.7.
func before07(version string) bool { return !strings.HasPrefix(version, previousRelease+".") }
