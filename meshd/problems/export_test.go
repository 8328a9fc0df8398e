package problems

import "time"

const (
	MaxPerCheck = maxPerCheck
	Recovery    = recovery
)

var AllKeys = allKeys

// SkipRest lets the next round begin at once.
func SkipRest(l *Loop) { l.rested = time.Time{} }
