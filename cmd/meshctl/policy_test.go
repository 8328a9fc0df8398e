package main

import (
	"strings"
	"testing"
)

// policy runs a policy command, and checks its status and a part of its output, in which all white space counts as one space.
func (s shop) policy(status int, command, text string) {
	s.t.Helper()
	out, errs, err := meshctlHere(s.t, "", strings.Fields("policy "+command)...)
	out += errs + errorText(err)
	if exitCode(err) != status || !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
		s.t.Errorf("%s: status %d, want %d and %q:\n%s", command, exitCode(err), status, text, out)
	}
}

func TestPolicy(t *testing.T) {
	s := newShop(t)
	s.edit("mesh.vip:", "mesh.allow.to: cache, mesh.vip:")
	s.policy(0, "default --stack shop audit", "has no services yet")
	s.want(0, "deploy", "enforced although stack shop audits")
	s.policy(0, "wait shop_cache", "in audit mode")
	s.policy(1, "wait shoq", "no such stack")

	s.edit("mesh.vip:", "mesh.allow.to: cache, mesh.vip:", "{ipam:", "{labels: [mesh.policy=deny], ipam:")
	s.want(1, "deploy", "meshctl policy default --network shop_default deny")
	s.policy(0, "default --network shop_default deny", "is in force.")
	s.want(0, "deploy")
	s.policy(0, "ls shop_web", "shop_web enforce from outside:80 in force implied shop_web enforce from http-proxy in force implied "+
		"shop_web enforce to shop_cache in force missing in mesh.allow.from of shop_cache Default of network shop_default: deny")

	misplace := strings.Fields("service update --detach --container-label-add mesh.allow.to=none shop_cache")
	if _, _, err := meshctlHere(t, "", misplace...); err == nil || !strings.Contains(err.Error(), "deploy.labels") {
		t.Errorf("a rule on the containers: got %v, want a refusal that names its place", err)
	}

	s.Control.LoseAcknowledgement("shop_cache")
	s.policy(0, "ls", "shop_cache enforce to none 1/2 nodes")
	s.policy(1, "wait --timeout 0 shop", "node node2 is silent")
	s.policy(1, "restrict --timeout 0 192.0.2.0/24", "the change is stored, but")
	s.policy(0, "ls", "Restricted ranges: 192.0.2.0/24 Not confirmed: node node2 is silent")
}
