package nftbatch

import (
	"errors"
	"io/fs"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// enterNamespace moves the test into a new network namespace. Its thread ends with the test.
func enterNamespace(t *testing.T) {
	t.Helper()
	need.Network(t)
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
}

// The kernel takes a direction of four bytes for "original", whatever its value. So "reply" shows that it has got one byte.
func TestDirectionHasOneByte(t *testing.T) {
	enterNamespace(t)
	c := &nftables.Conn{}
	table := c.AddTable(&nftables.Table{Name: "test", Family: nftables.TableFamilyIPv4})
	chain := c.AddChain(&nftables.Chain{Name: "test", Table: table})
	for direction := range uint32(2) {
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Counter{},
			&expr.Ct{Key: expr.CtKeyPROTODST, Direction: direction, Register: 1},
			&expr.Cmp{Register: 1, Data: []byte{0, 80}},
		}})
	}
	if err := Flush(c); err != nil {
		t.Fatal(err)
	}
	rules, err := exec.Command("nft", "list", "ruleset").CombinedOutput()
	for _, want := range []string{"ct original proto-dst", "ct reply proto-dst"} {
		if !strings.Contains(string(rules), want) {
			t.Errorf("want %q among the rules: %v\n%s", want, err, rules)
		}
	}
}

func TestFailedTransactionChangesNothing(t *testing.T) {
	enterNamespace(t)
	c := &nftables.Conn{}
	if err := Flush(c); err != nil {
		t.Errorf("an empty transaction: %v", err)
	}
	c.AddTable(&nftables.Table{Name: "new", Family: nftables.TableFamilyIPv4})
	c.DelTable(&nftables.Table{Name: "missing", Family: nftables.TableFamilyIPv4})
	if err := Flush(c); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want the error for the missing table", err)
	}
	if tables, err := c.ListTables(); len(tables) > 0 || err != nil {
		t.Errorf("got %d tables and %v, want none", len(tables), err)
	}
}
