package main

import (
	"strings"
	"testing"
	"time"
)

func TestWorstRatioComesFirstAndGrowthFails(t *testing.T) {
	var r report
	for name, seconds := range map[string][3]time.Duration{"deploy": {1, 9, 9}, "write": {1, 9, 3}} {
		op := operation{name: name, peer: name, grows: name == "deploy"}
		r.add(op, ours, usual, seconds[0]*time.Second)
		r.add(op, ours, large, seconds[1]*time.Second)
		r.add(op, peer, large, seconds[2]*time.Second)
	}
	var out strings.Builder
	if err := r.print(&out); err == nil || err.Error() != "write grows faster than its input: from 1000 ms to 9000" {
		t.Errorf("got the error %v", err)
	}
	want := "| write | 1000 | 9000 | 3000 | 3.00 |  |  |\n| deploy | 1000 | 9000 | 9000 | 1.00 |  |  |\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got\n%swant at its end\n%s", &out, want)
	}
}
