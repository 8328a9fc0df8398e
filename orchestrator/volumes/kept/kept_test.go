package kept

import (
	"math/rand/v2"
	"path"
	"testing"

	"github.com/moby/moby/api/types/mount"
)

func TestNamesSayAllAboutTheirMounts(t *testing.T) {
	rng, signs := rand.New(rand.NewPCG(1, 2)), []rune("ab1//--_.% ü{")
	for range 5000 {
		target := "/x"
		for range rng.IntN(12) {
			target += string(signs[rng.IntN(len(signs))])
		}
		target = path.Clean(target)
		if target == "/" {
			continue
		}
		want := Volume{Service: "shop_db", Slot: "12", Key: KeyOf(target)}
		if got, ok := Parse(want.Name()); !ok || got != want || TargetOf(got.Key) != target {
			t.Fatalf("%q has the name %s, which reads as %+v at %q", target, want.Name(), got, TargetOf(got.Key))
		}
	}
}

func TestOtherNamesAreNotKept(t *testing.T) {
	for _, name := range []string{
		"data", "db.data-1", "db.at.data", "db.1.at.", "db.1.at.a--b", "db.1.at...-etc", "db.1.at.a_2fb", "db.1.at.a_z",
	} {
		if v, is := Parse(name); is {
			t.Errorf("%s reads as %+v", name, v)
		}
	}
}

func TestWhichBindMountsMayHaveData(t *testing.T) {
	for m, want := range map[[2]string]bool{
		{"/srv/db", "/var/lib/postgresql/data"}: true, {"/srv/app.db", "/app.db"}: true, {"/etc/letsencrypt", "/etc/letsencrypt"}: true,
		{"/var/run/docker.sock", "/var/run/docker.sock"}: false, {"/", "/host"}: false, {"/var/log/app", "/data"}: false,
		{"/srv/logs", "/var/log/nginx"}: false, {"/etc/localtime", "/etc/localtime"}: false,
	} {
		if got := MayBindData(mount.Mount{Type: mount.TypeBind, Source: m[0], Target: m[1]}); got != want {
			t.Errorf("%s at %s: got %v", m[0], m[1], got)
		}
	}
}
