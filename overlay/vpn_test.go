package overlay

import (
	"testing"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/object"
)

// Elsewhere a checksum would end the tunnel's shortcut.
func TestChecksumOnlyInVPN(t *testing.T) {
	for _, inVPN := range []bool{false, true} {
		switches, _ := wantEBPF(State{}, hostInfo{active: true, mtu: defaultMTU, inVPN: inVPN})[object.Switches{}].(uint32)
		if got := switches&datapath.SwitchChecksum != 0; got != inVPN {
			t.Errorf("in a VPN: %v, but the tunnel has a checksum: %v", inVPN, got)
		}
	}
}
