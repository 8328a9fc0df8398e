package setup

import "testing"

func TestEngineAtItsNextStart(t *testing.T) {
	for _, c := range []struct {
		args, options       string
		restores, mayMoveIt bool
	}{
		{"", "", false, true},
		{"", `{"live-restore": false}`, false, true},
		{"--live-restore=false", "", false, true},
		{"", `{"live-restore": true}`, true, true},
		{"--live-restore -H tcp://127.0.0.1:2375", "", true, true},
		{"-H unix:///run/other.sock --config-file=/etc/docker/daemon.json", "", false, true},
		{"-H unix:///var/run/docker.sock", "", false, false},
		{"-H unix://", "", false, false},
		{"--config-file /opt/docker.json", "", false, false},
	} {
		m := Machine{EngineUnit: "dockerd -H fd:// $OPTIONS", EngineArgs: c.args, EngineOptions: []byte(c.options), SocketUnit: true}
		if m.startsWithLiveRestore() != c.restores || (m.WhySocketStays() == "") != c.mayMoveIt {
			t.Errorf("%+v: live-restore is %v, and the socket stays because of %q", c, m.startsWithLiveRestore(), m.WhySocketStays())
		}
	}
}
