package doctor

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/store"
)

// labelFindings returns a finding for each label without effect. A label that may belong to another program is shown, but is no problem.
func labelFindings(c member.Control) (out []doctor.Finding) {
	add := func(name string, o store.Object) {
		for _, m := range lint.Object(o) {
			f := doctor.Finding{Check: "labels", Level: doctor.Problem, Says: name + ": " + m.Says, Advice: m.Advice}
			if m.Foreign {
				f.Level = doctor.OK
			}
			out = append(out, f)
		}
	}
	c.Store().View(func(v *store.View) {
		if o := v.Cluster(); o != nil {
			add("cluster", o)
		}
		for _, o := range v.Nodes() {
			add("node "+o.Hostname(), o)
		}
		for _, o := range v.Services() {
			add("service "+o.Spec.Name, o)
		}
		for _, o := range v.Networks() {
			add("network "+o.Spec.Name, o)
		}
		for _, o := range v.Secrets() {
			add("secret "+o.Spec.Name, o)
		}
		for _, o := range v.Configs() {
			add("config "+o.Spec.Name, o)
		}
	})
	slices.SortFunc(out, func(a, b doctor.Finding) int { return cmp.Compare(a.Says, b.Says) })
	return out
}
