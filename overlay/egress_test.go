package overlay

import (
	"testing"

	"github.com/meshd/meshd/overlay/object"
)

func TestContainerOfWithdrawnTaskIsClosed(t *testing.T) {
	a := testPort(true).Attachment
	a.TaskID = "task"
	for closed, next := range map[bool]Exits{true: {}, false: {Unbound: []string{a.TaskID}}} {
		o, s := overlayOn(newFake()), onePeer("192.0.2.1")
		for _, s.Exits = range []Exits{{Local: []Exit{{TaskID: a.TaskID, Addr: a.Addrs[0].Addr()}}}, next, {}} {
			if err := o.Set(s); err != nil {
				t.Fatal(err)
			}
		}
		_, err := o.Attach(a)
		rules, _ := o.current[object.EgressTable{}].(object.EncodedEgress)
		if _, got := rules.Decode().Local[a.Addrs[0].Addr()]; got != closed || err != nil {
			t.Errorf("after %+v: closed is %t (%v), want %t", next, got, err, closed)
		}
	}
}
