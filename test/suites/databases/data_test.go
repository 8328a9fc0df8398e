package databases

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// acknowledged returns the keys that the clients have recorded so far, by stack.
func (d *drill) acknowledged() map[string][]string {
	keys := map[string][]string{}
	for _, stack := range stacks {
		keys[stack] = d.readLedger(filepath.Join(d.ledgers, stack))
	}
	return keys
}

func (d *drill) readLedger(path string) []string {
	ledger, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		d.must(err)
	}
	lines := strings.Split(string(ledger), "\n")
	return lines[:len(lines)-1] // a client may be writing the last one
}

// keysPresent returns a check that each member of each database has the given keys. It fails while a replica is catching up.
func (d *drill) keysPresent(want map[string][]string) func(context.Context) error {
	return func(ctx context.Context) error {
		var errs []error
		for _, s := range d.services {
			if s.listKeys == nil {
				continue
			}
			answers, err := d.askAll(ctx, s, s.listKeys...)
			errs = append(errs, err)
			for task, answer := range answers {
				if lost := missing(want[s.stack], strings.Fields(answer)); len(lost) > 0 {
					errs = append(errs, fmt.Errorf("%s lacks %d of %d keys, from %s to %s", task, len(lost), len(want[s.stack]), lost[0], lost[len(lost)-1]))
				}
			}
		}
		return errors.Join(errs...)
	}
}

func missing(want, have []string) []string {
	slices.Sort(have)
	return slices.DeleteFunc(slices.Clone(want), func(key string) bool {
		_, found := slices.BinarySearch(have, key)
		return found
	})
}
