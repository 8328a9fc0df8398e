package overlay

import (
	"log/slog"
	"os/exec"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/test/support/need"
)

func TestKeepFirewall(t *testing.T) {
	need.Network(t)
	for _, keep := range []bool{false, true} {
		var f hostInfo
		err := link.InTemporaryNamespace(func() error {
			if err := exec.Command("nft", "add table inet own; add chain inet own input { type filter hook input priority 0; policy drop; }").Run(); err != nil {
				return err
			}
			k := &linuxKernel{cfg: Config{KeepFirewall: keep}, Kernel: object.NewKernel(nil, slog.New(slog.DiscardHandler), false)}
			if _, err := k.ReadFirewall(); err != nil {
				return err
			}
			return k.firewall(&f, true)
		})
		if err != nil || (len(f.closed) == 0) != keep {
			t.Errorf("keep %t: closed chains are %v, %v", keep, f.closed, err)
		}
		w := object.Set{}
		wantOpen(w, trialState(), f)
		if _, marks := w[object.Open{}]; !marks || len(w) != 1+len(f.closed) {
			t.Errorf("keep %t: wanted are %v", keep, w)
		}
	}
}
