// Package login verifies the passwords and the certificates of clients of the HTTP proxy. It caches successes, because both are expensive.
package login

import (
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"time"

	auth "github.com/abbot/go-http-auth"
	"golang.org/x/crypto/bcrypt"

	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/routing/route"
)

// MaxFailures is how many wrong passwords a client may send per minute. Each costs as much CPU time as hundreds of requests.
const MaxFailures = 30

// Users holds the basic auth credentials of a route, in the format of htpasswd.
type Users struct {
	text   []byte
	hashes map[string][]byte
	logins *clients.Limiter

	mu    sync.Mutex
	known map[string][sha256.Size]byte // hash of each user's last correct password, since bcrypt takes about 50 ms
}

// comparisons limits concurrent bcrypt comparisons to half of the CPUs, so that they do not starve requests.
var comparisons = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// ParseUsers parses the users in a secret. It returns earlier if the text is unchanged.
func ParseUsers(name string, text []byte, earlier *Users) (*Users, error) {
	if earlier != nil && bytes.Equal(earlier.text, text) {
		return earlier, nil
	}
	hashes, err := route.ParseUsers(name, text)
	if err != nil {
		return nil, err
	}
	u := &Users{
		text: text, hashes: hashes, known: map[string][sha256.Size]byte{},
		logins: clients.NewLimiter(route.Rate{Requests: MaxFailures, Per: time.Minute}),
	}
	if len(u.hashes) == 0 {
		return nil, fmt.Errorf("secret %s has no users", name)
	}
	return u, nil
}

// errLogins means that a client sent too many wrong passwords.
var errLogins = errors.New("too many wrong passwords; wait a minute")

// Check reports whether a user name and password are valid.
func (u *Users) Check(ctx context.Context, client netip.Addr, name, password string) (bool, error) {
	if name == "" && password == "" { // a browser's first request guesses nothing
		return false, nil
	}
	sum := sha256.Sum256([]byte(password))
	if u.trusts(name, sum) {
		return true, nil
	}
	select {
	case comparisons <- struct{}{}:
		defer func() { <-comparisons }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	// Check the cache and the limit after waiting for a slot, because a client may send any number of passwords concurrently.
	if u.trusts(name, sum) {
		return true, nil
	}
	if u.logins.Count(client, time.Now(), false) > 0 {
		return false, errLogins
	}
	hash, exists := u.hashes[name]
	if !exists {
		for _, hash = range u.hashes { // compare anyway, so that timing does not reveal which users exist
			break
		}
	}
	if !isPassword(hash, []byte(password)) || !exists {
		u.logins.Allow(client, time.Now())
		return false, nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.known[name] = sum
	return true, nil
}

// isPassword reports whether a password has a hash that route.ParseUser accepts.
func isPassword(hash, password []byte) bool {
	if want, ok := bytes.CutPrefix(hash, []byte("{SHA}")); ok {
		sum := sha1.Sum(password)
		return subtle.ConstantTimeCompare(want, base64.StdEncoding.AppendEncode(nil, sum[:])) == 1
	}
	if bytes.HasPrefix(hash, []byte("$2")) {
		return bcrypt.CompareHashAndPassword(hash, password) == nil
	}
	const longest = 255 // as in htpasswd; each of 1000 rounds reads the whole password
	parts := strings.Split(string(hash), "$")
	return len(password) <= longest && subtle.ConstantTimeCompare(hash, auth.MD5Crypt(password, []byte(parts[2]), []byte("$"+parts[1]+"$"))) == 1
}

func (u *Users) trusts(name string, password [sha256.Size]byte) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	known, ok := u.known[name]
	return ok && known == password
}

// SamePassword reports whether a user has the same hash in both lists.
func (u *Users) SamePassword(other *Users, name string) bool {
	return bytes.Equal(u.hashes[name], other.hashes[name])
}
