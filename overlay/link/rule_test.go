package link

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// netlinkWarnings counts the kernel's complaints about attributes from processes with this one's name.
func netlinkWarnings() int {
	name, _ := os.ReadFile("/proc/self/comm")
	log := make([]byte, 16<<20)
	n, _ := unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, log)
	return bytes.Count(log[:max(n, 0)], fmt.Appendf(nil, "netlink: '%s'", bytes.TrimSpace(name)))
}

func TestErrorsRule(t *testing.T) {
	before := netlinkWarnings()
	err := withNetlink(t, func(c *Netlink) error {
		for family, v6 := range map[string]bool{"-4": false, "-6": true} {
			r := ErrorsRule(v6)
			if err := errors.Join(c.PutRule(r), c.PutRule(r)); err != nil {
				return err
			}
			if rules, err := c.Rules(); len(rules) != 1 || rules[0] != r {
				t.Errorf("got the rules %+v and %v, want %+v", rules, err, r)
			}
			if shown, _ := exec.Command("ip", family, "rule").Output(); !strings.Contains(string(shown), "iif lo ipproto") {
				t.Errorf("the rule is not only for ICMP:\n%s", shown)
			}
			if err := errors.Join(c.DeleteRule(r), c.DeleteRule(r)); err != nil {
				return err
			}
			if rules, err := c.Rules(); len(rules) > 0 || err != nil {
				t.Errorf("got the rules %+v and %v, want none", rules, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := netlinkWarnings() - before; n > 0 {
		t.Errorf("the kernel has logged %d warnings about attributes, want none", n)
	}
}
