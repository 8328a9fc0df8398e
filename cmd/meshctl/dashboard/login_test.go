package dashboard

import (
	"errors"
	"hash/maphash"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/meshd/meshd/meshd/access"
)

func TestLinkOpensOnce(t *testing.T) {
	s, address := newAPI(t).serve(t, func(*Config) {})
	link := "/" + s.loginLink()
	mine, other := newBrowser(t, address), newBrowser(t, address)
	if status, _ := mine.call("GET", link, ""); status != http.StatusSeeOther {
		t.Errorf("the link: status %d", status)
	}
	if c := mine.cookie; c == nil || !c.HttpOnly || c.SameSite != http.SameSiteStrictMode {
		t.Errorf("cookie %v", c)
	}
	if status, text := mine.call("GET", "/session", ""); status != 200 || text != `{"user":"me","role":"admin","cluster":"node1"}`+"\n" {
		t.Errorf("session: %d %s", status, text)
	}
	other.call("GET", link, "")
	other.call("GET", "/?token=", "")
	if status, text := other.call("GET", "/session", ""); other.cookie != nil || status != 401 || !strings.Contains(text, `"login":false`) {
		t.Errorf("the link works twice: %d %s", status, text)
	}
	if status := other.login("me", ""); status != 403 {
		t.Errorf("login without users: status %d", status)
	}
}

func TestLogin(t *testing.T) {
	users := team(t)
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = users })
	b := newBrowser(t, address)
	for _, c := range []struct {
		name, password string
		want           int
	}{{"ann", "wrong", 401}, {"nobody", password, 401}, {"", "", 401}, {"ann", strings.Repeat("x", maxLogin), 413}, {"vic", password, 200}} {
		if got := b.login(c.name, c.password); got != c.want {
			t.Errorf("%q: status %d, want %d", c.name, got, c.want)
		}
	}
	if status, text := b.call("GET", "/session", ""); status != 200 || !strings.Contains(text, `"user":"vic","role":"viewer"`) {
		t.Errorf("session: %d %s", status, text)
	}
	old := b.cookie
	if status, _ := b.call("DELETE", "/session", ""); status != 204 || b.cookie.MaxAge >= 0 {
		t.Errorf("logout: %d, cookie %v", status, b.cookie)
	}
	b.cookie = old
	if status, _ := b.call("GET", "/api/services", ""); status != 401 {
		t.Errorf("after the logout: status %d", status)
	}
}

func TestLoginAttemptsAreLimited(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = team(t) })
	b := newBrowser(t, address)
	began := time.Now()
	for range loginBurst {
		if status := b.login("ann", "wrong"); status != 401 {
			t.Fatal("status", status)
		}
	}
	res := b.send("POST", "/session", `{"user":"ann","password":"`+password+`"}`)
	res.Body.Close()
	least := loginInterval - time.Since(began)
	wait, _ := time.ParseDuration(res.Header.Get("Retry-After") + "s")
	if least <= 0 {
		t.Skip("the attempts took so long that the limit allows another one")
	}
	if res.StatusCode != 429 || wait < least || wait > loginInterval {
		t.Errorf("after %d attempts: status %d, Retry-After %v, want 429 and %v to %v", loginBurst, res.StatusCode, wait, least, loginInterval)
	}
}

func TestAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAttempts()
		collide := func(x, y string) bool {
			return maphash.String(a.seed, x)%limiters == maphash.String(a.seed, y)%limiters
		}
		for collide("ann", "cat") || collide("2001:db8::", "2001:db8:1::") { // they would share a limiter
			a.seed = maphash.MakeSeed()
		}
		exhaust := func(addr, name string) (n int) {
			for a.take(netip.MustParseAddr(addr), name) == 0 {
				n++
			}
			return n
		}
		if n := exhaust("2001:db8::1", "ann"); n != loginBurst {
			t.Errorf("%d attempts in a row", n)
		}
		if n := exhaust("2001:db8::ffff", "bob"); n != 0 {
			t.Errorf("%d more attempts from the same network", n)
		}
		if n := exhaust("2001:db8:1::1", "ann"); n != loginBurst {
			t.Errorf("one address locked a user out: %d attempts from another", n)
		}
		time.Sleep(loginInterval)
		if n := exhaust("2001:db8::1", "ann"); n != 1 {
			t.Errorf("%d attempts after %v", n, loginInterval)
		}
		tried := 0
		for i := range 10 {
			tried += exhaust(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}).String(), "cat")
		}
		if tried != loginBurst*namesFactor {
			t.Errorf("%d attempts for a name from many addresses", tried)
		}
	})
}

func TestSessionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		known := true
		s := &sessions{idle: sessionIdle, total: sessionTotal, valid: func(User) bool { return known }, byToken: map[string]*session{}}
		try := func(token string) error {
			_, _, done, err := s.begin(token, &http.Request{})
			if err == nil {
				done()
			}
			return err
		}
		used, idle := s.start(User{Name: "ann"}), s.start(User{Name: "ann"})
		open, _, done, err := s.begin(s.start(User{Name: "wall"}), &http.Request{})
		if err != nil {
			t.Fatal(err)
		}
		defer done()
		for range 11 {
			time.Sleep(sessionIdle)
			if err := try(used); err != nil {
				t.Fatal("in use:", err)
			}
		}
		s.dropEnded()
		if !errors.Is(try(idle), errNoSession) || open.Context().Err() != nil {
			t.Error("an idle session goes on, or one with an open page has ended")
		}
		time.Sleep(sessionIdle + time.Second)
		s.dropEnded()
		if !errors.Is(try(used), errNoSession) || open.Context().Err() == nil || len(s.byToken) != 0 {
			t.Error("sessions go on after", sessionTotal)
		}
		removed := s.start(User{Name: "ann"})
		known = false
		if !errors.Is(try(removed), errNoSession) {
			t.Error("the session of a removed user goes on")
		}
	})
}

func TestRequestsOfAUserAreLimited(t *testing.T) {
	s := &sessions{idle: sessionIdle, total: sessionTotal, valid: func(User) bool { return true }, byToken: map[string]*session{}}
	tokens := []string{s.start(User{Name: "ann"}), s.start(User{Name: "ann"})}
	for i := range maxRequests + 1 {
		_, _, _, err := s.begin(tokens[i%2], &http.Request{})
		if (err != nil) != (i == maxRequests) {
			t.Errorf("request %d: %v", i+1, err)
		}
	}
	if _, _, _, err := s.begin(s.start(User{Name: "bob"}), &http.Request{}); err != nil {
		t.Error("another user:", err)
	}
}

func TestUsers(t *testing.T) {
	u := newUsers(t.TempDir() + "/new/users")
	for _, c := range []struct {
		name     string
		role     access.Role
		password string
	}{
		{"a:b", access.Admin, password}, {"", access.Admin, password}, {"ann", "root", password},
		{"ann", access.Admin, "short"}, {"ann", access.Admin, strings.Repeat("x", maxPassword+1)},
	} {
		if err := u.set(c.name, c.role, c.password); err == nil {
			t.Errorf("%q, role %q, %d characters: accepted", c.name, c.role, len(c.password))
		}
	}
	if err := errors.Join(
		u.set("vic", access.Viewer, password), u.set("ann", access.Viewer, "another password"), u.set("ann", access.Admin, password),
	); err != nil {
		t.Fatal(err)
	}
	all, err := u.List()
	if err != nil || len(all) != 2 || all[0].Name != "ann" || all[0].Role != access.Admin || strings.Contains(all[0].hash, password) {
		t.Errorf("%v %v", all, err)
	}
	if info, err := os.Stat(u.path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", info.Mode(), err)
	}
	if got, err := u.authenticate("ann", password); err != nil || got != all[0] {
		t.Errorf("ann cannot log in: %v", err)
	}
	if err := u.remove("ann"); err != nil || u.remove("ann") == nil {
		t.Error("remove:", err)
	}
	for _, line := range []string{"ann:boss:x", "ann:viewer", "ann:viewer:x:", "ann:viewer:x:,", "ann:viewer:x:a:b", "ann:admin:x:shop"} {
		os.WriteFile(u.path, []byte(line), 0o600)
		if _, err := u.List(); err == nil || !strings.Contains(err.Error(), "users:1:") {
			t.Errorf("%s: got %v, want an error with the line", line, err)
		}
	}
	os.WriteFile(u.path, []byte("dan:deployer:x:shop,blog\nold:viewer:x\nvic:viewer:x\n"), 0o600)
	if u.set("dan", access.Deployer, password) == nil {
		t.Error("a new password lifts the limit to stacks")
	}
	u.remove("old")
	if text, _ := os.ReadFile(u.path); string(text) != "dan:deployer:x:shop,blog\nvic:viewer:x\n" {
		t.Errorf("the other lines have changed: %s", text)
	}
}

// The decoy hash must have the same cost as a real one, so that timing does not reveal which user names exist.
func TestDecoy(t *testing.T) {
	hash, _ := bcrypt.GenerateFromPassword([]byte(password), 7)
	fake := []byte(decoy(string(hash)))
	cost, err := bcrypt.Cost(fake)
	if err != nil || cost != 7 || !errors.Is(bcrypt.CompareHashAndPassword(fake, []byte(password)), bcrypt.ErrMismatchedHashAndPassword) {
		t.Errorf("cost %d, %v", cost, err)
	}
}

// A service on another port of the host gets the cookie.
func TestCookieAloneIsUseless(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = team(t) })
	ann, thief := loggedIn(t, address, "ann"), loggedIn(t, address, "vic")
	for _, key := range []string{"", "none", thief.key, ann.cookie.Value} {
		for _, request := range []string{"GET /session", "GET /api/services", "POST /api/services/create", "GET /shell"} {
			thief.cookie, thief.key = ann.cookie, key
			thief.want(request, "", http.StatusUnauthorized, "")
		}
		thief.want("DELETE /session", "", http.StatusNoContent, "")
	}
	if got := ann.want("GET /session", "", http.StatusOK, `"user":"ann"`); strings.Contains(got, ann.key) {
		t.Errorf("the key is sent again: %s", got)
	}
}
