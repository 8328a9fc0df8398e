package main

import (
	"testing"
	"time"
)

func TestCommandsWaitForRevocations(t *testing.T) {
	s := newShop(t)
	s.Control.Revoked = []string{"service/shop_web", "stack/shop", "swarm"}
	const late = "node node3 (down) may still allow what was taken away from service/shop_web"
	s.want(1, "deploy", "the change is stored, but", late)
	s.want(0, "deploy --detach", "!node3")
	s.Control.RevokedAgo = time.Hour
	s.want(1, "deploy", late)
	s.policy(1, "wait --timeout 0 shop", late)
	s.Control.RevokedAgo = 0
	s.wantOf(0, "service rm shop_cache", "!node3")
	for _, command := range []string{"swarm update --http-proxies 10.0.0.0/8", "service rm shop_web", "stack rm shop", "compose -p shop down"} {
		s.wantOf(1, command, late)
	}
	s.policy(1, "wait --timeout 0 shop", late)
	s.Control.Revoked, s.Control.RevokedAgo = []string{}, time.Hour
	s.want(0, "deploy", "Warning: node node3 (down) may still allow")
}

func TestPortsThatCannotBeRestricted(t *testing.T) {
	s := newShop(t)
	s.wantOf(0, "network create --driver bridge --scope swarm local")
	const create = "service create --detach --no-resolve-image -l mesh.publish=lo -p mode=host,target=80,published=80 "
	for _, network := range []string{"bridge", "host", "local"} {
		s.wantOf(1, create+"--network "+network+" nginx", "cannot restrict port 80")
	}
	s.wantOf(0, create+"nginx")
}
