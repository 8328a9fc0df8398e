package netns

import "testing"

func TestProgramsThatListenEarly(t *testing.T) {
	for _, tt := range []struct {
		programs []string
		hasData  bool
		want     string
	}{
		{[]string{"redis-server"}, true, "redis-server"},
		{[]string{"redis-server"}, false, ""},
		{[]string{"docker-init", "nginx", "nginx"}, false, ""},
		{[]string{"gunicorn", "nginx"}, false, "nginx"},
		{[]string{"postgres"}, true, ""},
	} {
		if got := listensEarly(tt.programs, tt.hasData); got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
