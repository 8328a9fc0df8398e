package doctor

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
)

// countingExaminer sends a value to started for each examination, which then lasts until release is closed.
type countingExaminer struct {
	fakeExaminer
	started, release chan struct{}
}

func (e countingExaminer) Examine(context.Context) doctor.Report {
	e.started <- struct{}{}
	<-e.release
	return doctor.Report{Node: "node1id"}
}

func TestExaminationsAreShared(t *testing.T) { synctest.Test(t, examinationsAreShared) }

func examinationsAreShared(t *testing.T) {
	e := countingExaminer{started: make(chan struct{}, 10), release: make(chan struct{})}
	s := &Handlers{Node: new(membertest.Node), Examiner: e}
	const clients = 5
	responses := make(chan string, clients)
	request := func() {
		w := httptest.NewRecorder()
		if err := s.examineAll(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, report.Diagnose.Path, nil), nil); err != nil {
			t.Error(err)
		}
		responses <- w.Body.String()
	}
	for range clients {
		go request()
	}
	<-e.started
	synctest.Wait()
	close(e.release)
	for range clients {
		if text := <-responses; !strings.Contains(text, "node1id") {
			t.Errorf("got %s", text)
		}
	}
	if len(e.started) > 0 {
		t.Errorf("%d unnecessary examinations", len(e.started))
	}
}
