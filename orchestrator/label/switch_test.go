package label

import (
	"maps"
	"regexp"
	"strings"
	"testing"
)

func TestAllSwitchesTakeTheSameSpellings(t *testing.T) {
	// These are the values that earlier versions understand, for on and for off.
	known := map[string][2]string{
		Once: {"true", "false"}, Fence: {"true", "false"}, VolumeMove: {"true", "false"}, HTTPStrip: {"true", "false"},
		HTTPBlock: {"true", "false"}, StableIP: {"true", "false"}, BackupMayShrink: {"true", "false"}, Privileged: {"true", "false"},
		EngineSocket: {"true", "false"}, HTTPTLS: {"on", "off"}, HTTPCompress: {"on", "off"}, HTTPSticky: {"on", "off"},
		HTTPTaskVerify: {"on", "off"}, Traefik: {"on", "off"}, Rebalance: {"auto", "off"}, UpdateErrors: {"", "off"}, Eject: {"", "off"},
		ACME: {"", "off"}, LogLimit: {DefaultLogLimit, "off"}, Backup: {"@daily", "off"},
	}
	looksLikeSwitch := regexp.MustCompile("[=`](true|false|on|off|yes|no)(`|$)")
	for _, l := range all {
		want, listed := known[l.Name]
		if is := l.spelling != nil; is != listed || !is && looksLikeSwitch.MatchString(l.doc+l.Example) {
			t.Errorf("%s: a switch needs a spelling in its row, and an entry in this test", l.Name)
		}
		if !listed {
			continue
		}
		for i, values := range []string{"true TRUE True on On yes YES 1", "false FALSE False off Off no NO 0"} {
			for value := range strings.FieldsSeq(values) {
				if IsOn(value) != (i == 0) || IsOff(value) != (i == 1) {
					t.Fatalf("%q is read wrongly", value)
				}
				checkSpelling(t, l, value, want[i])
			}
		}
	}
}

func checkSpelling(t *testing.T, l *Label, value, want string) {
	t.Helper()
	if l.spelling.amount && value == "1" {
		return
	}
	if l.spelling.goBool && regexp.MustCompile(`(?i)^(true|false|1|0)$`).MatchString(value) {
		want = value
	}
	for _, p := range l.On {
		labels := map[string]string{l.Name: value}
		if err := p.Check(labels); err != nil {
			t.Errorf("%s=%s on %s: %v", l.Name, value, p, err)
		}
		if got, found := p.Stored(labels)[l.Name]; got != want || found != (want != "") || Value(labels, l.Name) != want {
			t.Errorf("%s=%s on %s is stored as %q, want %q", l.Name, value, p, got, want)
		}
	}
}

func TestStoredChangesOnlySwitches(t *testing.T) {
	for _, c := range []struct {
		on               Place
		key, value, want string
	}{
		{OnService, "mesh.http.api.strip", " on", "true"},
		{OnService, "mesh.http.tls", "optional", "optional"},
		{OnService, "mesh.http.api.tls", "", ""},
		{OnService, "mesh.http.header.block", "1", "1"},
		{OnService, "mesh.http.api.request-header.tls", "1", "1"},
		{OnService, "mesh.http.weight", "1", "1"},
		{OnService, Eject, "1", "1"},
		{OnService, Fence, "maybe", "maybe"},
		{OnTask, Privileged, "pid,yes,uts", "pid,true,uts"},
		{OnTask, Fence, "yes", "yes"},
		{OnTask, HTTPStrip, "yes", "yes"},
		{OnCluster, HoldLevel, "no", "no"},
	} {
		labels := map[string]string{c.key: c.value}
		if got := c.on.Stored(labels); !maps.Equal(got, map[string]string{c.key: c.want}) || labels[c.key] != c.value {
			t.Errorf("%s=%s on %s: got %v, want the value %q in a copy", c.key, c.value, c.on, got, c.want)
		}
	}
}
