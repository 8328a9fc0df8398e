package forward

import (
	"strings"
	"testing"
)

func FuzzParsePort(f *testing.F) {
	f.Add("15432:db.2:05432/tcp")
	f.Fuzz(func(t *testing.T, arg string) {
		if p, err := parsePort(arg); err == nil {
			if again, err := parsePort(p.target.String()); err != nil || again.target != p.target || strings.ContainsAny(p.target.Name, "/?#%") {
				t.Errorf("%q gives %v, which a manager reads as %v, %v", arg, p, again, err)
			}
		}
	})
}
