package networks_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/apitest"
)

func pruneUntil(r *apitest.Rig, until string) apitest.Response {
	return r.Do("POST", "/networks/prune?filters="+url.QueryEscape(`{"until":{"`+until+`":true}}`), nil)
}

func TestPruneUntil(t *testing.T) {
	for until, want := range map[string]bool{
		"2999-01-02": true, "2999-01-02T03:04": true, "2999-01-02T03:04:05": true, "2999-01-02+01:00": true,
		"-1h": true, "99999999999": true,
		"2001-01-02": false, "2001-01-02T03Z": false, "1h": false, "1.5": false, "0": false,
	} {
		r := apitest.New(t)
		r.Do("POST", "/networks/create", `{"Name":"unused","Driver":"overlay"}`).Want(201, "")
		report := apitest.Decode[network.PruneReport](pruneUntil(r, until).Want(200, ""))
		if got := slices.Contains(report.NetworksDeleted, "unused"); got != want {
			t.Errorf("until=%s: network removed: %t, want %t", until, got, want)
		}
	}
}

func TestPruneWithInvalidTimeRemovesNothing(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/networks/create", `{"Name":"unused","Driver":"overlay"}`).Want(201, "")
	for _, until := range []string{"", "yesterday", "2999-13-01", "1e12"} {
		pruneUntil(r, until).Want(400, "until")
	}
	r.Do("GET", "/networks/unused", nil).Want(200, "")
	if seen := r.Engine.Requests(); strings.Contains(strings.Join(seen, " "), "/networks/prune") {
		t.Errorf("the engine was asked to prune: %q", seen)
	}
}
