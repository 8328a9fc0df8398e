package logview

import (
	"strings"
	"testing"
	"time"
)

func TestUnixTime(t *testing.T) {
	now := time.Unix(864000, 0).In(time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"12.5": "12.5", "1m": "863940", "9d": "86400", "1970-01-02": "82800", "1970-01-02 01:01": "86460", "1970-01-02T00:00:01.5Z": "86401.500000000",
		"yesterday": "", "d": "", "1970-13-01": "",
	} {
		if got, ok := unixTime(text, now); strings.TrimSuffix(got, ".000000000") != want || ok != (want != "") {
			t.Errorf("%s: got %q, %t; want %q", text, got, ok, want)
		}
	}
}
