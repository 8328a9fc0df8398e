package table

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	table := New("theirs", "ours", "before", "nothing")
	for _, v := range []float64{4, 2, 3} {
		table.Add("time, s", "theirs", v)
		table.Add("time, s", "ours", 1)
	}
	table.Add("lost, %", "theirs", 0)
	table.Add("lost, %", "ours", 1.5)
	table.Add("only one's", "ours", 1234)
	table.Add("before", "theirs", 5)
	table.Add("name of a service, DNS queries/s", "ours", 7)
	var out strings.Builder
	table.Print(&out, func(row string) float64 { return map[string]float64{"name of a service, DNS queries/s": 8}[row] })
	want := `
|  | theirs | ours | ratio | goal |
|---|---|---|---|---|
| before | 5 (5-5) |  |  |  |
| time, s | 3 (2-4) | 1 (1-1) | 0.33 |  |
| lost, % | 0 (0-0) | 1.5 (1.5-1.5) |  |  |
| only one's |  | 1234 (1234-1234) |  |  |
| name of a service, DNS queries/s |  | 7 (7-7) |  | 8 |
`
	if out.String() != want {
		t.Errorf("%s\nwant\n%s", out.String(), want)
	}
}
