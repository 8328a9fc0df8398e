package unmounted

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
)

func TestWarning(t *testing.T) {
	for _, c := range []struct{ declared, mounts, want string }{
		{"/data", "v:/dta", "VOLUME /data, and the service mounts /dta instead"},
		{"/data", "/srv:/dta", "VOLUME /data,"},
		{"/pg/data", "v:/pg", "VOLUME /pg/data,"},
		{"/pg", "v:/pg/data", "VOLUME /pg,"},
		{"/data/db /data/configdb", "v:/data w:/data/configdb", "VOLUME /data/db,"},
		{"/data/db /data/configdb", "v:/data/db w:/dumps", ""},
		{"/data/", "v:/data w:/dumps", ""},
		{"/data", "v:/data/", ""},
		{"/data", "", ""},
		{"/data", ":/data v:/dumps", ""},
		{"/data", "/a:/redis.conf /b:/etc/localtime v:/seed:ro", ""},
	} {
		declared, mounts := map[string]struct{}{}, []mount.Mount{}
		for p := range strings.FieldsSeq(c.declared) {
			declared[p] = struct{}{}
		}
		for text := range strings.FieldsSeq(c.mounts) {
			parts := strings.Split(text, ":")
			m := mount.Mount{Type: mount.TypeVolume, Source: parts[0], Target: parts[1], ReadOnly: len(parts) > 2}
			if text[0] == '/' {
				m.Type = mount.TypeBind
			}
			mounts = append(mounts, m)
		}
		if got := Warning(declared, mounts); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
