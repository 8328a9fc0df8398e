package ebpf

import (
	"fmt"
	"testing"

	"github.com/meshd/meshd/overlay/policy"
)

// manyRules returns a state in which db has 10,000 rules for web, which may call this port too.
func manyRules(r *rig, port int) policy.State {
	p := r.labels(fmt.Sprintf("web:%d", port), "none")
	for i := range uint16(10000) {
		rule := p.From.Rules[0]
		rule.Ports.First, rule.Ports.Last = 10000+2*i, 10000+2*i
		p.From.Rules = append(p.From.Rules, rule)
	}
	return stateOf(policy.Policy{}, p)
}

func BenchmarkPacket(b *testing.B) {
	r := newRig(b)
	r.must(r.Set(manyRules(r, 80), nil))
	for name, p := range map[string]packet{"tracked": v4.out(network, policy.TCP, db, 80), "without rules": v4.out(network, policy.TCP, cache, 80)} {
		r.connect(p)
		b.Run(name, func(b *testing.B) { r.run(p.tcp(ack, 1, 1), b.N) })
	}
}

func BenchmarkChangeOfRule(b *testing.B) {
	r := newRig(b)
	states := []policy.State{manyRules(r, 1), manyRules(r, 2), manyRules(r, 3)}
	for _, s := range states {
		r.must(r.Set(s, nil))
	}
	for i := 0; b.Loop(); i++ {
		r.must(r.Set(states[i%3], nil))
	}
}
