package access_test

import (
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// renewal is a cluster in which ann's laptop has the credential "old". She also has the credential "new".
type renewal struct {
	old, next, boss store.Credential
	laptop          store.Device
}

func newRenewal(now time.Time) *renewal {
	shop, soon := []string{"shop"}, now.Add(5*time.Minute)
	return &renewal{
		old:  store.Credential{ID: "old", Name: "ann", Role: "deployer", Stacks: shop, Expires: soon},
		next: store.Credential{ID: "new", Name: "ann", Role: "deployer", Stacks: shop, Expires: now.Add(9 * time.Hour)},
		boss: store.Credential{ID: "bossid", Name: "boss", Role: "admin", Expires: now.Add(2 * time.Hour)},
		laptop: store.Device{
			Device: protocol.Device{ID: "d", Name: "laptop", Stacks: shop, Confined: true, Granted: []string{"revoked"}, Expires: soon},
			User:   "ann", Credentials: []string{"old"}, Requested: now.Add(5 * time.Hour),
		},
	}
}

// create stores the objects, and returns a function that reads the laptop.
func (r *renewal) create(t *testing.T, c *membertest.Control) func() *store.Device {
	c.Create(t, &r.old, &r.next, &r.boss, &r.laptop, &store.Gateway{}, &store.Trust{ID: "trustid", Name: "team"})
	return func() (d *store.Device) {
		c.Store().View(func(v *store.View) { d = v.DeviceByName("laptop") })
		return d
	}
}

func TestDevicesOfARemovedCredential(t *testing.T) {
	now := time.Now().UTC()
	const removed, requested = 0, 5 * time.Hour
	login := func(r *renewal) { r.old.Parent, r.laptop.Credentials = "trustid", []string{"old", "trustid"} }
	admin := func(r *renewal) { r.next.Role, r.next.Stacks = "admin", nil }
	for name, c := range map[string]struct {
		remove string
		change func(*renewal)
		life   time.Duration
	}{
		"same rights":             {"old", func(*renewal) {}, requested},
		"promoted":                {"old", admin, requested},
		"shorter credential":      {"old", func(r *renewal) { r.next.Expires = now.Add(time.Minute) }, time.Minute},
		"shorter parent":          {"old", func(r *renewal) { r.next.Parent = "bossid" }, 2 * time.Hour},
		"longest of two":          {"old", func(r *renewal) { r.boss.Name = "ann" }, requested},
		"stored without its time": {"old", func(r *renewal) { r.laptop.Requested = time.Time{} }, 5 * time.Minute},
		"renewed by an older one": {"old", func(r *renewal) { r.laptop.Expires = now.Add(time.Minute) }, time.Minute},
		"login beside a file":     {"team", login, requested},
		"admin stays admin":       {"old", func(r *renewal) { admin(r); r.laptop.Confined = false }, requested},
		"user":                    {"ann", func(*renewal) {}, removed},
		"another user":            {"old", func(r *renewal) { r.next.Name = "bob" }, removed},
		"lower role":              {"old", func(r *renewal) { r.next.Role = "operator" }, removed},
		"fewer stacks":            {"old", func(r *renewal) { r.laptop.Stacks = []string{"bank", "shop"} }, removed},
		"admin becomes deployer":  {"old", func(r *renewal) { r.laptop.Confined = false }, removed},
		"expired credential":      {"old", func(r *renewal) { r.next.Expires = now.Add(-time.Minute) }, removed},
		"token of the old one":    {"old", func(r *renewal) { r.next.Parent = "old" }, removed},
		"login of the same trust": {"team", func(r *renewal) { login(r); r.next.Parent = "trustid" }, removed},
	} {
		t.Run(name, func(t *testing.T) {
			rig, r := apitest.New(t), newRenewal(now)
			c.change(r)
			laptop := r.create(t, rig.Control)
			out := apitest.Decode[accessapi.RemovedCredentials](rig.Do("DELETE", accessapi.Remove.Path+"?name="+c.remove, nil).Want(200, ""))
			d := laptop()
			if c.life == removed {
				if d != nil || out.Passed != nil || !slices.Equal(out.Devices, []string{"laptop"}) {
					t.Errorf("got %+v and %+v, want the laptop removed", out, d)
				}
				return
			}
			want := devicesapi.PassedDevice{Name: "laptop", User: "ann", Credential: "new", Expires: now.Add(c.life)}
			if out.Devices != nil || !slices.Equal(out.Passed, []devicesapi.PassedDevice{want}) || d == nil {
				t.Fatalf("got %+v and %+v, want %+v", out, d, want)
			}
			if d.Credentials[0] != "new" || !d.Expires.Equal(want.Expires) || d.Confined != r.laptop.Confined {
				t.Errorf("stored %+v, want %+v with the same rights", d, want)
			}
			if r.next.Role == "deployer" && len(d.Granted) > 0 {
				t.Errorf("the laptop keeps %v, which deployers cannot join", d.Granted)
			}
		})
	}
}

func TestDevicesOfAnExpiringCredential(t *testing.T) {
	now := time.Now().UTC()
	endIn := func(left time.Duration) func(*renewal) {
		return func(r *renewal) { r.old.Expires, r.laptop.Expires = now.Add(left), now.Add(left) }
	}
	for name, c := range map[string]struct {
		change     func(*renewal)
		credential string
		life       time.Duration
	}{
		"another credential": {func(*renewal) {}, "new", 5 * time.Hour},
		"another login":      {func(r *renewal) { r.old.Parent, r.next.Parent = "trustid", "trustid" }, "new", 5 * time.Hour},
		"not yet":            {endIn(time.Hour), "old", time.Hour},
		"already expired":    {endIn(-time.Minute), "old", -time.Minute},
		"its own expiry":     {func(r *renewal) { r.laptop.Requested = r.laptop.Expires }, "old", 5 * time.Minute},
		"lower role":         {func(r *renewal) { r.next.Role = "viewer" }, "old", 5 * time.Minute},
		"removed meanwhile":  {func(r *renewal) { r.laptop.Credentials = []string{"gone"} }, "gone", 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			_, control := membertest.New(t)
			r, p := newRenewal(now), &access.Port{}
			c.change(r)
			laptop := r.create(t, control)
			defer p.Attach(control, "node1id")()
			if err := p.Reconcile(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d := laptop(); d == nil || d.Credentials[0] != c.credential || !d.Expires.Equal(now.Add(c.life)) {
				t.Errorf("got %+v, want the credential %s for %v", d, c.credential, c.life)
			}
		})
	}
}
