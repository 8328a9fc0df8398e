package link

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/meshd/meshd/test/support/need"
)

func TestFiltersOnAnIngressQdisc(t *testing.T) {
	need.Programs(t, "tc")
	need.Kernel(t, need.IngressShaping)
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.SchedCLS, License: "GPL", Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, -1), asm.Return()},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	const lo = 1
	err = withNetlink(t, func(c *Netlink) error {
		check := func(step string, got, want error, filters ...string) {
			out, _ := exec.Command("tc", "filter", "show", "dev", "lo", "ingress").Output()
			var names []string
			for word := range strings.FieldsSeq(string(out)) {
				if strings.HasPrefix(word, filterPrefix) || word == "match" {
					names = append(names, word)
				}
			}
			if !errors.Is(got, want) || strings.Join(names, " ") != strings.Join(filters, " ") {
				t.Errorf("%s: got %v and the filters %v, want %v and %v", step, got, names, want, filters)
			}
		}
		shape := func(priority string) error {
			return run("tc filter add dev lo parent ffff: prio " + priority + " u32 match u32 0 0 flowid :1")
		}
		if err := run("tc qdisc add dev lo ingress"); err != nil {
			return err
		}
		left := filter(lo, Egress, filterPriority)
		left.Fd, left.Name = program.FD(), "mesh-out"
		check("what an earlier release has left", c.h.FilterReplace(left), nil, "mesh-out")
		check("ingress", c.PutFilter(lo, Ingress, "in", program.FD()), nil, "mesh-in")
		check("egress", c.PutFilter(lo, Egress, "out", program.FD()), ErrNoEgress, "mesh-in")
		check("removal from egress", c.DeleteFilter(lo, Egress, "out"), nil, "mesh-in")

		check("an earlier filter", shape("10"), nil, "match", "mesh-in")
		if name, id, err := c.Filter(lo, Ingress); name != "in" || id != 0 || err != nil {
			t.Errorf("got %q, %d, %v, want a filter that has to move", name, id, err)
		}
		check("move", c.PutFilter(lo, Ingress, "in", program.FD()), nil, "mesh-in", "match")
		if name, id, err := c.Filter(lo, Ingress); name != "in" || id == 0 || err != nil {
			t.Errorf("got %q, %d, %v, want a filter that is in place", name, id, err)
		}
		check("removal", c.DeleteFilter(lo, Ingress, "in"), nil, "match")

		check("the first priority", shape("1"), nil, "match", "match")
		check("no room", c.PutFilter(lo, Ingress, "in", program.FD()), ErrNotFirst, "match", "match", "mesh-in")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
