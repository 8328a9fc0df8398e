package spec

import (
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestDefaultEncryption(t *testing.T) {
	for name, c := range map[string]struct {
		label   string
		options map[string]string
		want    bool
	}{
		"default":                {"", nil, false},
		"network option":         {"", map[string]string{"encrypted": ""}, true},
		"network option is true": {store.EncryptOptIn, map[string]string{"encrypted": "true"}, true},
		"swarm encrypts all":     {store.EncryptAll, nil, true},
		"network opts out":       {store.EncryptAll, map[string]string{"encrypted": "false"}, false},
	} {
		cluster := &store.Cluster{}
		cluster.Spec.Labels = map[string]string{label.Encrypt: c.label}
		n := &store.Network{}
		n.Spec = NetworkSpec(network.CreateRequest{Name: "n", Driver: "overlay", Options: c.options})
		ApplyDefaultEncryption(cluster, n)
		if n.Encrypted() != c.want {
			t.Errorf("%s: encrypted %v, want %v", name, n.Encrypted(), c.want)
		}
	}
	if err := label.OnCluster.Check(map[string]string{label.Encrypt: "some"}); err == nil {
		t.Error("an invalid label is accepted")
	}
}
