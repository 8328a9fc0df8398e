// Package savedrules checks that a machine can boot with the nftables rules that it has saved with "nft list ruleset".
// nft loads all of a file or nothing, so one rule of meshd that it refuses would leave the machine without its firewall.
package savedrules

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

var (
	ourTable = regexp.MustCompile(`(?ms)^table \w+ meshd.*?^}\n`)
	// volatile matches what changes by itself.
	volatile = regexp.MustCompile(`expires \w+`)
)

// Ours returns the tables of meshd in a listing.
func Ours(listing string) string { return strings.Join(ourTable.FindAllString(listing, -1), "") }

// Check loads a listing into a new network namespace, which has no device but lo. It returns an error if nft refuses the listing, or
// lists something else afterwards.
func Check(listing string) error {
	loaded, err := boot(listing)
	if err != nil || slices.Equal(words(listing), words(loaded)) {
		return err
	}
	changes := linesOnlyIn(listing, loaded, "-") + linesOnlyIn(loaded, listing, "+")
	return fmt.Errorf("the saved rules change when they are loaded:\n%s", changes)
}

// boot loads rules into a new network namespace, and lists them.
func boot(rules string) (string, error) {
	var complaints strings.Builder
	cmd := exec.Command("unshare", "--net", "sh", "-c", "nft -f - && nft list ruleset")
	cmd.Stdin, cmd.Stderr = strings.NewReader(rules), &complaints
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("the saved rules do not load: %w\n%s", err, &complaints)
	}
	return string(out), nil
}

// words returns the sorted words of a listing, since the elements of a set have no fixed order.
func words(listing string) []string {
	return slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(volatile.ReplaceAllString(listing, ""), ",", " ")))
}

func linesOnlyIn(listing, other, sign string) (out string) {
	for line := range strings.Lines(listing) {
		if !strings.Contains(other, line) {
			out += sign + line
		}
	}
	return out
}
