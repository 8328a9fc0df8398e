package spec

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestWarnsOfLimitsThatNodesIgnore(t *testing.T) {
	pi, server := &store.Node{}, &store.Node{}
	pi.ID, pi.Description.Hostname, server.ID, server.Description.Hostname = "a", "pi", "b", "server"
	pi.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.NoMemoryLimit)}
	st, p := storetest.New()
	storetest.Create(t, st, p, pi, server)
	for limit, want := range map[swarm.Limit]int{{MemoryBytes: 1 << 30, Pids: 100}: 1, {NanoCPUs: 1e9}: 0} {
		var got []string
		st.View(func(v *store.View) { got = limitWarnings(v, &swarm.ResourceRequirements{Limits: &limit}) })
		if len(got) != want || want > 0 && !strings.Contains(got[0], "memory has no effect on pi, whose") {
			t.Errorf("%+v: got %q, want %d warnings about the Raspberry Pi", limit, got, want)
		}
	}
}
