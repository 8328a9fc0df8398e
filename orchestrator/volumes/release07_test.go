package volumes

import "testing"

func TestReplyFor07(t *testing.T) {
	if !newHistoryRig(t).tell("n1", stamped("A", hoursAgo(24))).Protects {
		t.Error("the reply lacks the flag Protects")
	}
}
