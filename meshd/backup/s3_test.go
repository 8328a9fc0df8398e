package backup

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// A server that ignores the continuation token must not keep the leader listing forever.
func TestEndlessList(t *testing.T) {
	page := "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>x</NextContinuationToken>" +
		strings.Repeat("<Contents><Key>meshd-1</Key></Contents>", 1000) + "</ListBucketResult>"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, page) }))
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	b := newBucket(store.ObjectStore{Endpoint: server.URL, Bucket: "b", Region: "r", AccessKey: "k", SecretKey: "s"})
	if names, err := b.list(ctx, "meshd-"); err == nil || !strings.Contains(err.Error(), "lists more than 100000 files") {
		t.Errorf("%d names, %v", len(names), err)
	}
}
