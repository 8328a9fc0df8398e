//go:build ruleguard

// Package rules has this project's own rules for golangci-lint. lint.sh applies them to new lines.
package rules

import "github.com/quasilyte/go-ruleguard/dsl"

// oneStepToAStatement refuses an assignment or a call in the header of an if statement. It may declare variables for its condition.
func oneStepToAStatement(m dsl.Matcher) {
	// A pattern has no wildcard for what follows else. Longer chains than these are written as a switch.
	m.Match(
		`if $first; $_ { $*_ }`,
		`if $first; $_ { $*_ } else { $*_ }`,
		`if $first; $_ { $*_ } else if $*_ { $*_ }`,
		`if $first; $_ { $*_ } else if $*_ { $*_ } else { $*_ }`,
		`if $first; $_ { $*_ } else if $*_ { $*_ } else if $*_ { $*_ }`,
		`if $first; $_ { $*_ } else if $*_ { $*_ } else if $*_ { $*_ } else { $*_ }`,
	).
		Where(!m["first"].Text.Matches(`^[\w, ]+ := `)).
		At(m["first"]).
		Report(`put this statement on a line of its own, in front of the if`)
}
