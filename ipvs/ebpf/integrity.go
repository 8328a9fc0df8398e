package ebpf

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/ipvs"
)

// Damage implements ipvs.Inspector. It finds inconsistent entries, and programs that are not installed.
func (b *Balancer) Damage() ([]ipvs.Difference, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.running {
		return nil, nil // the programs of an earlier process are still active
	}
	if b.held == nil {
		if err := b.rereadLocked(); err != nil {
			return nil, err
		}
	}
	programs, err := b.objects.missingPrograms(b.config, b.socketsAttached)
	return append(b.held.damage(b.targets), programs...), err
}

// damage returns inconsistencies in what was read last. The argument is the desired content of the map targets.
func (t *table) damage(targets map[targetKey]bool) []ipvs.Difference {
	var out []ipvs.Difference
	for _, e := range t.held {
		if e.broken {
			out = append(out, ipvs.Difference{Kind: "entries", What: "entries of " + e.Key.String(), Want: "as its backends need", Have: "some changed or missing"})
		}
	}
	for i, word := range publishedBits(t.state.Services) {
		if word != t.bits[i] {
			out = append(out, ipvs.Difference{Kind: "ports", What: "table of published ports", Want: "as the services have it", Have: "changed"})
			break
		}
	}
	if !maps.Equal(targets, t.targets) {
		out = append(out, ipvs.Difference{Kind: "ports", What: "table of targets of published ports", Want: "as the services have it", Have: "changed"})
	}
	if n := len(t.strayBackends) + len(t.straySlots); n > 0 {
		out = append(out, ipvs.Difference{Kind: "entries", What: "entries of no service", Want: "none", Have: fmt.Sprint(n)})
	}
	if t.node.Netns != t.netns || t.node.Flags != t.flags {
		out = append(out, ipvs.Difference{Kind: "mesh", What: "entry of the node itself", Want: "as it is", Have: "changed"})
	}
	return out
}

// missingPrograms returns the programs that are not installed.
func (o *objects) missingPrograms(c Config, sockets bool) ([]ipvs.Difference, error) {
	var out []ipvs.Difference
	hooks, err := ebpf.LoadPinnedMap(o.hooks, nil)
	if err != nil {
		return nil, fmt.Errorf("overlay's program array: %w", err)
	}
	defer hooks.Close()
	for slot, p := range o.slots() {
		ours, err := o.programID(p)
		if err != nil {
			return nil, err
		}
		var id uint32
		if err := hooks.Lookup(slot, &id); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return nil, fmt.Errorf("slot %d of the overlay's program array: %w", slot, err)
		}
		if id != ours {
			out = append(out, ipvs.Difference{
				Kind: "program", What: fmt.Sprintf("load balancer's program in slot %d", slot), Want: fmt.Sprintf("program %d", ours), Have: programText(id),
			})
		}
	}
	if !sockets {
		return out, nil
	}
	for _, a := range o.localAttachments() {
		have, err := o.attached(a, filepath.Join(layoutDir(c.PinDir), linksDir, a.name))
		if err != nil {
			return out, err
		}
		if have != "" {
			out = append(out, ipvs.Difference{Kind: "program", What: "program on sockets' " + strings.ToLower(a.name), Want: "attached", Have: have})
		}
	}
	return out, nil
}

func programText(id uint32) string {
	if id == 0 {
		return "nothing"
	}
	return fmt.Sprintf("program %d", id)
}
