package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestWithoutManager(t *testing.T) {
	r := apitest.New(t)
	for state, text := range map[swarm.LocalNodeState]string{
		swarm.LocalNodeStateInactive: `Use "docker swarm init" or "docker swarm join"`,
		swarm.LocalNodeStateActive:   "Worker nodes can't be used to view or modify cluster state",
		swarm.LocalNodeStateLocked:   "Swarm is encrypted and needs to be unlocked",
	} {
		r.Node.SetState(state, nil)
		for _, path := range []string{"/swarm", "/nodes", "/nodes/x", "/services", "/services/x", "/tasks", "/secrets", "/configs/x", "/swarm/unlockkey"} {
			r.Do("GET", path, nil).Want(503, text)
		}
		r.Do("POST", "/services/create", spectest.Web).Want(503, text)
		r.Do("POST", "/networks/create", `{"Name":"ov","Driver":"overlay"}`).Want(503, text)
	}
	r.Node.SetState(swarm.LocalNodeStateInactive, nil)
	if got := r.Do("GET", "/_ping", nil).Header.Get("Swarm"); got != "inactive" {
		t.Errorf("header Swarm of /_ping: %q", got)
	}
	r.Do("POST", "/swarm/leave", nil).Want(503, "This node is not part of a swarm")
	r.Do("POST", "/swarm/unlock", `{"UnlockKey":"k"}`).Want(503, "not a swarm manager")
	r.Do("POST", "/swarm/init", `{"ListenAddr":"0.0.0.0:2377"}`).Want(200, `"node1id"`)
	r.Do("POST", "/swarm/init", `{`).Want(400, "invalid JSON")
	r.Do("POST", "/swarm/init", `{"DataPathPort":80}`).Want(400, "Datapath port number is not in valid range")
	r.Do("POST", "/swarm/init", `{"Spec":{"Name":"x"}}`).Want(400, "default")
	r.Node.InitErr = fmt.Errorf("could not choose an IP address to advertise: %w", errdefs.ErrInvalidArgument)
	r.Do("POST", "/swarm/init", `{"ListenAddr":"0.0.0.0"}`).Want(400, "could not choose an IP address to advertise")
	r.Do("POST", "/swarm/init", `{"AdvertiseAddr":"192.0.2.1"}`).Want(400, "invalid ListenAddr")

	join := `{"ListenAddr":"0.0.0.0:2377","RemoteAddrs":["192.0.2.1:2377"],"JoinToken":"SWMTKN-1-a-b"}`
	r.Do("POST", "/swarm/join", join).Want(200, "")
	r.Do("POST", "/swarm/join", `{"RemoteAddrs":["192.0.2.1:2377"],"JoinToken":"x"}`).Want(400, "ListenAddr")
	r.Do("POST", "/swarm/join", `{"ListenAddr":"a","JoinToken":"x"}`).Want(400, "RemoteAddr")
	r.Do("POST", "/swarm/join", `{"ListenAddr":"a","RemoteAddrs":["b"]}`).Want(400, "join token is necessary")
	for _, addr := range []string{"", "host name", "http://192.0.2.1"} {
		r.Do("POST", "/swarm/join", `{"ListenAddr":"a","RemoteAddrs":["`+addr+`"],"JoinToken":"x"}`).Want(400, "RemoteAddr")
	}
	r.Node.JoinErr = fmt.Errorf("the token is not valid: %w", errdefs.ErrPermissionDenied)
	r.Do("POST", "/swarm/join", join).Want(403, "the token is not valid")
	r.Node.SetState(swarm.LocalNodeStatePending, nil)
	r.Do("POST", "/swarm/join", join).Want(503, "already part of a swarm")
	r.Node.SetState(swarm.LocalNodeStateActive, nil)
	r.Do("POST", "/swarm/leave", nil).Want(200, "")
}

func TestSwarm(t *testing.T) {
	r := apitest.New(t)
	a := r.Do("GET", "/swarm", nil).Want(200, "SWMTKN-1-digest-workersecret")
	if strings.Contains(string(a.Body), "secret key") {
		t.Fatalf("the response contains the CA's key: %s", a.Body)
	}
	sw := apitest.Decode[swarm.Swarm](a)
	r.Do("POST", "/swarm/init", `{}`).Want(503, "already part of a swarm")
	r.Do("POST", "/swarm/leave", nil).Want(503, "Removing the last manager erases all current state")
	r.Do("POST", "/swarm/leave?force=1", nil).Want(200, "")
	r.Do("POST", "/swarm/unlock", `{}`).Want(409, "swarm is not locked")
	r.Do("GET", "/swarm/unlockkey", nil).Want(200, `{"UnlockKey":""}`)

	r.Do("POST", "/swarm/update", sw.Spec).Want(400, "version")
	r.Do("POST", "/swarm/update?version=9999", sw.Spec).Want(500, "update out of sequence")
	sw.Spec.Orchestration.TaskHistoryRetentionLimit = new(int64(2))
	r.Do("POST", fmt.Sprintf("/swarm/update?version=%d&rotateWorkerToken=true", sw.Version.Index), sw.Spec).Want(200, "")
	next := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil))
	if next.JoinTokens.Manager != sw.JoinTokens.Manager || next.JoinTokens.Worker == sw.JoinTokens.Worker ||
		!strings.HasPrefix(next.JoinTokens.Worker, "SWMTKN-1-digest-") || len(next.JoinTokens.Worker) != len("SWMTKN-1-digest-")+25 {
		t.Errorf("tokens after rotation: %+v", next.JoinTokens)
	}
	r.Control.Store().View(func(v *store.View) {
		if c := v.Cluster(); *c.Spec.Orchestration.TaskHistoryRetentionLimit != 2 {
			t.Errorf("spec: %+v", c.Spec)
		}
	})
}

func TestAutolock(t *testing.T) {
	r := apitest.New(t)
	update := func(on bool, query string) string {
		t.Helper()
		sw := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil))
		sw.Spec.EncryptionConfig.AutoLockManagers = on
		r.Do("POST", fmt.Sprintf("/swarm/update?version=%d%s", sw.Version.Index, query), sw.Spec).Want(200, "")
		return apitest.Decode[swarm.UnlockKeyResponse](r.Do("GET", "/swarm/unlockkey", nil).Want(200, "")).UnlockKey
	}
	first := update(true, "")
	if key, err := certs.ParseUnlockKey(first); err != nil || len(key) != 32 {
		t.Errorf("unlock key %q: %v", first, err)
	}
	if again := update(true, ""); again != first {
		t.Error("an unrelated update has changed the unlock key")
	}
	if rotated := update(true, "&rotateManagerUnlockKey=true"); rotated == first || rotated == "" {
		t.Errorf("unlock key after rotation: %q", rotated)
	}
	if key := update(false, "&rotateManagerUnlockKey=true"); key != "" {
		t.Errorf("unlock key without autolock: %q", key)
	}
	if text := string(r.Do("GET", "/swarm", nil).Body); strings.Contains(text, "SWMKEY") {
		t.Errorf("the response contains the unlock key: %s", text)
	}
	r.Node.SetState(swarm.LocalNodeStateLocked, nil)
	r.Do("POST", "/swarm/unlock", `{"UnlockKey":"wrong"}`).Want(401, "invalid key provided")
	r.Do("POST", "/swarm/unlock", `{"UnlockKey":"right"}`).Want(200, "")
}

// TestAddressPools checks that clients get the swarm's address pools, or the default if none was chosen.
func TestAddressPools(t *testing.T) {
	r := apitest.New(t)
	show := func() string {
		t.Helper()
		sw := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil).Want(200, ""))
		info := apitest.Decode[struct{ Swarm swarm.Info }](r.Do("GET", "/info", nil).Want(200, "")).Swarm.Cluster
		text := fmt.Sprint(sw.DefaultAddrPool, sw.SubnetSize)
		if other := fmt.Sprint(info.DefaultAddrPool, info.SubnetSize); other != text {
			t.Errorf("swarm inspect shows %s, info %s", text, other)
		}
		return text
	}
	if got := show(); got != "[10.0.0.0/8] 18" {
		t.Errorf("default pool: %s", got)
	}
	r.Change(func(tx *store.Tx) error {
		c := *tx.Cluster()
		c.DefaultAddrPool, c.SubnetSize = []netip.Prefix{netip.MustParsePrefix("172.20.0.0/16")}, 26
		tx.Update(&c)
		return nil
	})
	if got := show(); got != "[172.20.0.0/16] 26" {
		t.Errorf("chosen pool: %s", got)
	}
}

// TestManagerLeaves checks that a manager can leave without force only if the others keep their quorum.
func TestManagerLeaves(t *testing.T) {
	r := apitest.New(t)
	left := r.Node.HasLeft
	rejected := func(text string) {
		t.Helper()
		r.Do("POST", "/swarm/leave", nil).Want(503, text)
		if left() {
			t.Fatal("the node left the swarm in spite of the error")
		}
	}
	const head = "participating as a manager. "
	rejected(head + "Removing the last manager erases all current state")
	r.Create(membertest.SwarmNode("m2", "node3", swarm.NodeRoleManager, swarm.NodeStateReady))
	r.Control.Silent = []string{"m2"}
	rejected(head + "Removing this node leaves 0 managers out of 2. Without a Raft quorum")
	r.Create(membertest.SwarmNode("m3", "node4", swarm.NodeRoleManager, swarm.NodeStateReady))
	rejected(head + "Removing this node leaves 1 managers out of 3. Without a Raft quorum")
	r.Create(membertest.SwarmNode("m4", "node5", swarm.NodeRoleManager, swarm.NodeStateReady))
	r.Do("POST", "/swarm/leave", nil).Want(200, "") // two of the three others are a quorum
	if !left() {
		t.Fatal("the node did not leave the swarm")
	}
	r.Control.WithoutErr = errors.New("The swarm does not have a leader.") //nolint:staticcheck // Swarm's text
	rejected(head + "The swarm does not have a leader. The only way to restore")
	r.Control.WithoutErr = nil
	r.Node.LeaveErr = fmt.Errorf("no quorum: %w", errdefs.ErrFailedPrecondition)
	rejected(head + "no quorum")
	r.Node.LeaveErr = nil
	r.Do("POST", "/swarm/leave", nil).Want(200, "")
	r.Control.WithoutErr = errors.New("no quorum")
	r.Do("POST", "/swarm/leave?force=1", nil).Want(200, "")
}

func TestNoLeader(t *testing.T) {
	r := apitest.New(t)
	r.Control.BarrierErr = errors.New("no quorum")
	r.Do("GET", "/services", nil).Want(503, "The swarm does not have a leader")
	r.Do("POST", "/services/create", spectest.Web).Want(503, "The swarm does not have a leader")
	r.Do("GET", "/info", nil).Want(200, "The swarm does not have a leader")
	r.Do("GET", "/networks/mine", nil).Want(200, "mineid")
	r.Do("GET", "/networks", nil).Want(200, "mineid")
	r.Do("DELETE", "/networks/mine", nil).Want(201, "DELETE /networks/mine") // from the fake engine
	r.Do("DELETE", "/networks/ingress", nil).Want(503, "The swarm does not have a leader")
	r.Control.BarrierErr = nil
	r.Control.Refuse(func(store.Batch) error { return context.DeadlineExceeded })
	r.Do("POST", "/services/create", spectest.Web).Want(503, "The swarm does not have a leader")
}
