package lvs

import (
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

func TestTableWithManyVIPs(t *testing.T) {
	need.Kernel(t, need.NftFib)
	runtime.LockOSThread() // the thread ends with the goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	marks := map[netip.Addr]uint32{}
	for a := netip.MustParseAddr("fd00::1"); len(marks) < 10000; a = a.Next() {
		marks[a] = uint32(len(marks))
	}
	if err := putTable(marks); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("nft", "list", "table", "inet", tableName).Output()
	if got := strings.Count(string(out), "fd00:"); err != nil || got != len(marks) {
		t.Errorf("the table has %d VIPs (%v), want %d", got, err, len(marks))
	}
}
