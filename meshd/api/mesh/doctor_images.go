package mesh

import (
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
)

// imageFindings reports images with too few copies.
func imageFindings(c member.Control) (out []doctor.Finding) {
	var s sources.Shortage
	c.Store().View(func(v *store.View) { s = sources.ShortageOf(v) })
	if len(s.Lost) > 0 {
		out = append(out, doctor.LostImages(s.Lost, true))
	}
	if len(s.LostEarlier) > 0 {
		out = append(out, doctor.LostImages(s.LostEarlier, false))
	}
	if len(s.Single) > 0 {
		out = append(out, doctor.SingleImages(s.Single))
	}
	return out
}
