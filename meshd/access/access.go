// Package access defines the users, roles and rights of the API's role-based access control.
//
// Each request has a [User] in its context; see [UserOf]. Every user who is not an admin is a restricted user. A request of a restricted
// user must pass three checks. Each check denies by default and runs outside the handlers, so a handler cannot forget it.
//
//   - Each route declares the [Right] that it needs. Only admins may call paths without a route.
//   - The handler's store shows only the objects of the user's stacks (packages scope and owner).
//   - The store checks each transaction (package scope), and checks the resulting spec against an allowlist (package allow).
package access

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Role is a fixed set of rights.
type Role string

// The roles. Each can do what those before it can.
const (
	Viewer   Role = "viewer"
	Operator Role = "operator"
	Deployer Role = "deployer"
	Admin    Role = "admin"
)

func (r Role) rank() int { return slices.Index([]Role{Viewer, Operator, Deployer, Admin}, r) }

// Valid reports whether r is one of the roles.
func (r Role) Valid() bool { return r.rank() >= 0 }

// Includes reports whether r can do all that another role can.
func (r Role) Includes(other Role) bool { return other.Valid() && r.rank() >= other.rank() }

// Right is what a route needs.
type Right int

// The rights. The zero value is the strictest.
const (
	// Administer is for admins.
	Administer Right = iota
	// Deploy creates, changes and enters what is in the user's stacks.
	Deploy
	// Operate restarts, scales and rolls back.
	Operate
	// ViewAll reads what cannot be divided by stacks. It is for users who are not limited to some.
	ViewAll
	// View reads what is in the user's stacks.
	View
	// Public needs no credential. It is for logging in.
	Public
)

// User is the client of a request. The zero value has no credential, and only the right Public.
type User struct {
	// Name is empty for clients of the socket.
	Name string
	Role Role
	// Stacks limits the role, unless it is empty.
	Stacks []string
	// Credential is the ID of the store.Credential, if the user has one.
	Credential string
	// Via names the admin who acts for the user, and to whom Credential then belongs. It is empty for a client of the socket.
	Via string
	// Task is set if the client is a task with the label mesh.api. It gets the labels that configure proxies with their passwords.
	Task bool
}

type userKey struct{}

// WithUser returns a context for the requests of a user.
func WithUser(ctx context.Context, u User) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// UserOf returns the user of a request. Without WithUser, that is an admin: a client of the socket or of --host, or a manager.
func UserOf(ctx context.Context) User {
	if u, found := ctx.Value(userKey{}).(User); found {
		return u
	}
	return User{Role: Admin}
}

// Restricted reports whether the user is not an admin.
func (u User) Restricted() bool { return u.Role != Admin }

// Covers reports whether the user's role applies to a stack. "" stands for the objects outside of stacks.
func (u User) Covers(stack string) bool {
	return u.Role.Valid() && (len(u.Stacks) == 0 || stack != "" && slices.Contains(u.Stacks, stack))
}

// Require returns an error unless the user has a right. action names what needs it.
func (u User) Require(right Right, action string) error {
	needed := Admin
	switch right {
	case Public:
		return nil
	case View, ViewAll:
		needed = Viewer
	case Operate:
		needed = Operator
	case Deploy:
		needed = Deployer
	case Administer:
	}
	switch {
	case !u.Role.Valid():
		return errdefs.ErrUnauthenticated.WithMessage(`this request needs a credential: use "meshctl access login", or ask an admin for "meshctl access add"`)
	case right == ViewAll && len(u.Stacks) > 0:
		return u.Refusal(action, needed, nil)
	case u.Role.Includes(needed):
		return nil
	case needed == Admin:
		return u.Refusal(action, needed, nil)
	}
	return u.Refusal(action, needed, u.Stacks)
}

// alternatives has commands that any user can run in place of an admin's request.
var alternatives = map[string]string{
	"GET /containers/json": "docker stack ps STACK",
	"GET /volumes":         "meshctl volume ls --all-nodes",
	"GET /mesh/doctor":     "meshctl problem ls",
}

// Refusal returns the error for an action that needs a role for some stacks, or for all if there are none.
func (u User) Refusal(action string, needed Role, stacks []string) error {
	if u.Task {
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("%s needs the role %s, and %s is %s because of its container label mesh.api",
			action, describe(needed, stacks), u.Name, describe(u.Role, u.Stacks)))
	}
	advice := "An admin grants that with: meshctl access add NAME --certs DIR --role " + strings.Join(append([]string{string(needed)}, stacks...), " --stack ")
	if command := alternatives[action]; command != "" {
		advice = "Use this instead: " + command
	}
	return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("%s needs the role %s, and %s is %s. %s",
		action, describe(needed, stacks), u.Name, describe(u.Role, u.Stacks), advice))
}

func describe(r Role, stacks []string) string {
	switch {
	case r == Admin:
		return string(r)
	case len(stacks) == 0:
		return string(r) + " of all stacks"
	}
	return string(r) + " of " + strings.Join(stacks, ", ")
}
