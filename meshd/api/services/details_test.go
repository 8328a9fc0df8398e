package services

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
)

// TestInvalidLogDetailsAreDropped checks that the attributes that nodes send with log lines cannot replace the
// manager's own attributes, and cannot be mistaken for the text of the line.
func TestInvalidLogDetailsAreDropped(t *testing.T) {
	m := logs.Message{Task: &store.Task{}}
	m.Task.ID, m.Task.ServiceID, m.Task.NodeID = "t", "s", "n"
	const own = "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t"
	for attrs, want := range map[string]string{
		"": own, "tag=a,A=b+c%2Cd": "A=b+c%2Cd," + own + ",tag=a", "com.docker.swarm.service.name=web": strings.Replace(own, ",com.docker.swarm.task", ",com.docker.swarm.service.name=web,com.docker.swarm.task", 1),
		"com.docker.swarm.node.id=x": own, "com%2Edocker.swarm.task.id=x": own, "tag": own, "=a": own, ",,": own, "tag=a b": own, "tag=a\nb": own, "tag=a=b": own, "tag=%zz": own,
	} {
		if m.Line.Attrs = attrs; details(m) != want {
			t.Errorf("%q:\n got %s\nwant %s", attrs, details(m), want)
		}
	}
}
