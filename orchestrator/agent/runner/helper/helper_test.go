package helper

import (
	"testing"
)

// Third-party images may have the helper label. These images and their containers must not be removed.
func TestForeignHelper(t *testing.T) {
	r := &Launcher{}
	r.own.Store(DoctorPrefix+"own", true)
	for _, c := range []struct {
		label, name string
		want        bool
	}{
		{DoctorPrefix + "1", "/" + DoctorPrefix + "1", true},
		{DoctorPrefix + "1", DoctorPrefix + "1:latest", true},
		{DoctorPrefix + "own", "/" + DoctorPrefix + "own", false},
		{DoctorPrefix + "1", "/web.1.x", false},
		{DoctorPrefix + "1", "registry.example/redis:latest", false},
		{"redis", "/redis", false},
		{"redis", "redis:latest", false},
	} {
		if got := r.isForeignHelper(map[string]string{Label: c.label}, []string{c.name}); got != c.want {
			t.Errorf("%s with the label %s: %v", c.name, c.label, got)
		}
	}
}
