package stacks

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"

	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/store"
)

// newDeploy returns a deploy by the client of a request.
func (cfg Config) newDeploy(r *http.Request, c member.Control, stack string) store.Deploy {
	return store.Deploy{ID: store.NewID(), Stack: stack, Author: Author(r, cfg.Node, c)}
}

// Author names the client of a request: by the name in its credential, its address, or its user and this node.
func Author(r *http.Request, node member.Node, c member.Control) string {
	p, self := audit.PeerOf(r), node.Status().NodeID
	name := cmp.Or(p.Name, hostOf(p), "unknown")
	if p.UID != nil && p.Name == "" {
		name = userOf(p)
		c.Store().View(func(v *store.View) {
			if n := v.Node(self); n != nil {
				name += "@" + n.Hostname()
			}
		})
	}
	return name
}

// userOf returns the user of a local process. Behind sudo, that is the one who has logged in.
func userOf(p audit.Peer) string {
	uid := fmt.Sprint(*p.UID)
	if login, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", p.PID)); err == nil && *p.UID == 0 && string(login) != noLogin {
		uid = string(login)
	}
	if u, err := user.LookupId(uid); err == nil {
		return u.Username
	}
	return uid
}

// noLogin is the login UID of processes that belong to no login.
const noLogin = "4294967295"

// hostOf returns the address of a client without the port, or "" if it does not use TCP.
func hostOf(p audit.Peer) string {
	host, _, _ := net.SplitHostPort(p.Addr)
	return host
}
