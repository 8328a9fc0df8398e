package hijack

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestApplies(t *testing.T) {
	for request, want := range map[string]bool{
		"POST /exec/e/start": true, "POST /containers/c/attach": true, "GET /containers/c/attach/ws": true, "POST /session": true,
		"POST /grpc": true, "POST /mesh/nodes/n/exec/e/start": true,
		"POST /sessions": false, "GET /info": false, "POST /session/x": false, "GET /exec/e/start": false, "POST /containers/c/start": false,
		"POST /mesh/nodes/n/grpc": false,
	} {
		method, path, _ := strings.Cut(request, " ")
		if got := Applies(httptest.NewRequestWithContext(t.Context(), method, path, nil)); got != want {
			t.Errorf("%s: %v, want %v", request, got, want)
		}
	}
}
