package dashboard

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/report"
)

// Limits of password length, in bytes. bcrypt uses at most 72 bytes.
const (
	minPassword = 12
	maxPassword = 72
)

// hashCost makes a hash take about a quarter of a second.
const hashCost = 12

// User is a user of the dashboard.
type User struct {
	Name string
	Role access.Role
	// Stacks limits the role to these stacks, which are separated by commas, unless it is empty.
	Stacks string
	// A user has the hash of a password, a token from single sign-on, or the rights of the dashboard's own connection.
	hash, token string
	own         bool
}

// credential describes the user to the cluster. The ID changes whenever a password is set, and tells nothing about it without the salt.
func (u User) credential() report.Credential {
	c := report.Credential{ID: fmt.Sprintf("dashboard-%.8x", sha256.Sum256([]byte(u.Name+":"+u.hash))), Name: u.Name, Role: string(u.Role)}
	if u.Stacks != "" {
		c.Stacks = strings.Split(u.Stacks, ",")
	}
	return c
}

// Users is a file with a line for each user: name, role, the bcrypt hash of the password and any stacks, separated by colons. It is read
// for each request, so that changes take effect immediately.
type Users struct{ path string }

// newUsers returns the users in a file, which may not exist yet.
func newUsers(path string) *Users { return &Users{path} }

// userName matches valid names.
var userName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._@-]{0,63}$`)

// set adds a user, or replaces the role and password of an existing one.
func (u *Users) set(name string, role access.Role, password string, stacks ...string) error {
	old, _ := u.find(name) // replace reports a broken file
	switch err := credential.CheckRole(string(role), stacks); {
	case !userName.MatchString(name):
		return fmt.Errorf("%q is not a valid name: use up to 64 letters, digits, and . _ @ -", name)
	case err != nil:
		return err
	case old.Stacks != "" && len(stacks) == 0 && role != access.Admin:
		return fmt.Errorf("%s is limited to %s: repeat --stack, or remove the user first to allow all stacks", name, old.Stacks)
	case len(password) < minPassword || len(password) > maxPassword:
		return fmt.Errorf("the password has %d characters: use %d to %d", len(password), minPassword, maxPassword)
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), hashCost)
	if err != nil {
		return err
	}
	return u.replace(name, User{Name: name, Role: role, Stacks: strings.Join(stacks, ","), hash: string(hash)})
}

// remove removes a user.
func (u *Users) remove(name string) error {
	if _, err := u.find(name); err != nil {
		return err
	}
	return u.replace(name)
}

// replace rewrites the file, replacing the entry for name with the given users.
func (u *Users) replace(name string, with ...User) error {
	all, err := u.List()
	if err != nil {
		return err
	}
	all = append(slices.DeleteFunc(all, func(have User) bool { return have.Name == name }), with...)
	slices.SortFunc(all, func(a, b User) int { return cmp.Compare(a.Name, b.Name) })
	var text bytes.Buffer
	for _, user := range all {
		fmt.Fprintf(&text, "%s:%s:%s%s\n", user.Name, user.Role, user.hash, strings.TrimSuffix(":"+user.Stacks, ":"))
	}
	if err := os.MkdirAll(filepath.Dir(u.path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(u.path, text.Bytes())
}

// List returns all users in file order. set and remove sort the file by name.
func (u *Users) List() ([]User, error) {
	text, err := os.ReadFile(u.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []User
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.SplitN(line, ":", 4)
		var stacks []string
		if len(fields) == 4 {
			stacks = strings.Split(fields[3], ",")
		}
		if len(fields) < 3 || credential.CheckRole(fields[1], stacks) != nil {
			return nil, fmt.Errorf("%s:%d: not a user: write name:role:hash, or use \"meshctl dashboard user add\"", u.path, number)
		}
		all = append(all, User{Name: fields[0], Role: access.Role(fields[1]), Stacks: strings.Join(stacks, ","), hash: fields[2]})
	}
	return all, nil
}

// errNoUser is returned for an unknown user name.
var errNoUser = errors.New("no such user")

func (u *Users) find(name string) (User, error) {
	all, err := u.List()
	if err != nil {
		return User{}, err
	}
	i := slices.IndexFunc(all, func(have User) bool { return have.Name == name })
	if i < 0 {
		return User{}, fmt.Errorf("%w: %s", errNoUser, name)
	}
	return all[i], nil
}

// errWrongPassword is the error of authenticate for a wrong name or password.
var errWrongPassword = errors.New("wrong name or password")

// authenticate returns the user with this name and password. It takes equally long for unknown names.
func (u *Users) authenticate(name, password string) (User, error) {
	all, err := u.List()
	if err != nil || len(all) == 0 {
		return User{}, cmp.Or(err, errWrongPassword)
	}
	i := slices.IndexFunc(all, func(have User) bool { return have.Name == name })
	hash := decoy(all[0].hash)
	if i >= 0 {
		hash = all[i].hash
	}
	if bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) != nil || i < 0 {
		return User{}, errWrongPassword
	}
	return all[i], nil
}

// decoy returns a hash that has the same cost as hash but matches no password.
func decoy(hash string) string {
	const salted = len("$2a$12$") + 22
	return hash[:min(len(hash), salted)] + strings.Repeat(".", 31)
}
