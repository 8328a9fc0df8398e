package elect

import "testing"

func TestSlowHooks(t *testing.T) {
	slowDown := func(w *world) {
		w.addr.HookTimeout = 90 * sec
		for _, n := range w.nodes {
			n.hookTime = 80 * sec
			n.m.set(w.addr)
		}
	}
	for name, cause := range map[string]func(w *world, holder, next *node){
		"move":      func(w *world, _, next *node) { w.addr.MoveTo = next.id },
		"drain":     func(w *world, _, _ *node) { w.addr.Candidates = w.addr.Candidates[1:] },
		"shutdown":  func(_ *world, holder, _ *node) { holder.m.leaving = true },
		"power cut": func(w *world, holder, _ *node) { w.powerOff(holder); w.run(20 * sec); w.start(holder) },
		"unplugged": func(w *world, holder, _ *node) { w.unplug(holder); w.run(20 * sec); w.heal() },
	} {
		inCloud.of(2, 3).run(t, name, func(w *world, holder, next *node) {
			slowDown(w)
			cause(w, holder, next)
			w.then(200*sec, next)
			w.wantAtMost(1, 82*sec, 100*ms)
		})
	}
	inCloud.of(3).run(t, "the majority has the last word", func(w *world, holder, next *node) {
		slowDown(w)
		next.unmanaged = true
		w.separate(next, w.noNotes)
		w.run(220 * sec)
		w.want(w.route == holder, "%s has the clients", w.route.id)
	})
}
