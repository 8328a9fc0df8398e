package services

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/orchestrator/volumes"
)

// scaleDown divides slots, which are sorted by number, into those to keep and those to remove. Slots with volumes of their own are removed
// from the end, so that the same slots, and so the same data, are in use after the service was removed and created again.
// A slot that has the data of the whole service stays.
func (c *cycle) scaleDown(slots []*slot, want int) (kept, surplus []*slot) {
	if len(slots) <= want {
		return slots, nil
	}
	owned := volumes.Owned(c.service.Spec.Mode, c.template)
	if i := slices.IndexFunc(slots, c.data.inSlot); i >= 0 && want > 0 && !slices.ContainsFunc(owned, volumes.PerSlot) {
		kept, surplus = split(slices.Delete(slices.Clone(slots), i, i+1), want-1)
		kept = append(kept, slots[i])
		slices.SortFunc(kept, byNumber)
		return kept, surplus
	}
	if len(owned) > 0 {
		return slots[:want], slots[want:]
	}
	return split(slots, want)
}

func byNumber(a, b *slot) int { return cmp.Compare(a.number, b.number) }

// split divides slots into those to keep and those that a scale-down removes. It removes
// slots that do not run first, and then, one by one, the highest slot number on the node
// that runs the most slots.
func split(slots []*slot, want int) (kept, surplus []*slot) {
	if len(slots) <= want {
		return slots, nil
	}
	order := slices.SortedFunc(slices.Values(slots), byNumber)
	// load is the number of slots on the node at the time this slot would be removed. The
	// highest number is removed first, so the count covers this slot and those with lower
	// numbers.
	load, perNode := make(map[*slot]int, len(slots)), map[string]int{}
	for _, s := range order {
		if s.running {
			perNode[s.nodeID()]++
			load[s] = perNode[s.nodeID()]
		}
	}
	slices.SortStableFunc(order, func(a, b *slot) int {
		if a.running != b.running {
			if b.running {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(load[b], load[a]), cmp.Compare(b.number, a.number))
	})
	surplus = order[:len(order)-want]
	gone := make(map[*slot]bool, len(surplus))
	for _, s := range surplus {
		gone[s] = true
	}
	for _, s := range slots {
		if !gone[s] {
			kept = append(kept, s)
		}
	}
	return kept, surplus
}
