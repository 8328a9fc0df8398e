package udpgso

import "testing"

func TestBroken(t *testing.T) {
	for release, want := range map[string]bool{
		"6.17.0-5-generic": false, "7.0.0-14-generic": true, "7.1.4-arch1-1": true, "7.2.12+deb14-amd64": false, "7.10.1": false,
	} {
		if got := brokenIn(release); got != want {
			t.Errorf("Linux %s is broken: %v, want %v", release, got, want)
		}
	}
}
