package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/meshd/features/backups/filestore/filestoretest"
	"github.com/meshd/meshd/orchestrator/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// relay puts a proxy before an object store. It forwards the nth request if pass returns true.
func relay(t *testing.T, o ObjectStore, pass func(n int32, w http.ResponseWriter, r *http.Request) bool) ObjectStore {
	host := strings.TrimPrefix(o.Endpoint, "http://")
	proxy := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", host }}
	var n atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pass(n.Add(1), w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	o.Endpoint = server.URL
	return o
}

// hang returns when the client gives up.
func hang(r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func TestObjectStoreErrors(t *testing.T) {
	good := filestoretest.Bucket(t)
	for want, change := range map[string]func(*ObjectStore){
		"eu-test-1":             func(o *ObjectStore) { o.Region = "elsewhere" },
		"NoSuchBucket":          func(o *ObjectStore) { o.Bucket = "none" },
		"SignatureDoesNotMatch": func(o *ObjectStore) { o.SecretKey = "wrong" },
	} {
		o := good
		change(&o)
		err := filestore.Bucket(o).Put(t.Context(), "x", nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), good.SecretKey) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// A key that cannot list or remove writes to a bucket with Object Lock at the usual interval.
func TestLockedBucket(t *testing.T) {
	o, ctx := filestoretest.Bucket(t), t.Context()
	o.Bucket, o.Folder = "locked", "swarm"
	admin := filestore.Bucket(o)
	client, err := minio.New(strings.TrimPrefix(o.Endpoint, "http://"), &minio.Options{Creds: credentials.NewStaticV4(o.AccessKey, o.SecretKey, ""), Region: o.Region})
	must(t, err)
	must(t, errors.Join(client.MakeBucket(ctx, o.Bucket, minio.MakeBucketOptions{ObjectLocking: true}),
		client.SetObjectLockConfig(ctx, o.Bucket, new(minio.Compliance), new(uint(1)), new(minio.Days))))
	o.AccessKey = "writer"
	for _, c := range []struct {
		actions     string
		keep, files int
		denied      bool
	}{
		{`"s3:PutObject"`, 0, 2, false},
		{`"s3:PutObject"`, 1, 2, true},
		{`"s3:PutObject","s3:ListBucket"`, 1, 2, true},
		{`"s3:PutObject","s3:ListBucket","s3:DeleteObject"`, 1, 1, false},
	} {
		policy := `{"Statement":[{"Effect":"Allow","Principal":"writer","Action":[` + c.actions + `],"Resource":["arn:aws:s3:::locked","arn:aws:s3:::locked/*"]}]}`
		must(t, client.SetBucketPolicy(ctx, o.Bucket, policy))
		s, id := state(t), store.NewID()
		must(t, admin.Put(ctx, fileName(id, time.Now().AddDate(0, 0, -1)), []byte("old")))
		setSchedules(t, s, Schedule{ID: id, Every: 6 * time.Hour, Keep: c.keep, S3: &o})
		lead(t, s, "node1")
		b := tried(t, s, 0)
		if b.Last.Failed() || strings.Contains(b.Last.Error, "AccessDenied") != c.denied || untilDue(b) < 5*time.Hour {
			t.Errorf("%+v: result %+v, next backup in %v", c, b.Last, untilDue(b))
		}
		if names, err := list(ctx, admin, namePrefix+id); err != nil || len(names) != c.files {
			t.Errorf("%+v: files %q, %v", c, names, err)
		}
	}
}

// An upload has the sum that Amazon's Object Lock requires and nothing that older servers reject. It survives a busy server.
func TestUpload(t *testing.T) {
	data := write(t)
	o := relay(t, filestoretest.Bucket(t), func(n int32, w http.ResponseWriter, r *http.Request) bool {
		header := strings.ToLower(fmt.Sprint(r.Header))
		if r.Header.Get("Content-Md5") == "" || r.ContentLength != int64(len(data)) || len(r.Header.Get("X-Amz-Content-Sha256")) != 64 ||
			strings.Contains(header, "checksum") || strings.Contains(header, "trailer") || strings.Contains(header, "chunked") {
			t.Errorf("want a plain upload with MD5 and SHA-256, got %s", header)
		}
		if n == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return n > 1
	})
	must(t, filestore.Bucket(o).Put(t.Context(), "x", data))
}

// The server is a mock, since versitygw issues tokens only with an identity provider.
func TestSessionToken(t *testing.T) {
	const token = "to/ken+="
	o := relay(t, ObjectStore{Bucket: "backups", Region: "r", AccessKey: "k", SecretKey: "s", SessionToken: token},
		func(_ int32, w http.ResponseWriter, r *http.Request) bool {
			if r.Header.Get("X-Amz-Security-Token") != token || !strings.Contains(r.Header.Get("Authorization"), "x-amz-security-token") {
				t.Errorf("want a signed token, got %v", r.Header)
			}
			http.Error(w, "<Error><Code>ExpiredToken</Code><Message>Expired.</Message><Token-0>"+token+"</Token-0></Error>", http.StatusBadRequest)
			return false
		})
	got := fmt.Sprint(filestore.Bucket(o).Put(t.Context(), "x", nil))
	if !strings.Contains(got, "ExpiredToken: Expired.") || !strings.Contains(got, "new keys") || strings.Contains(got, token) {
		t.Errorf("%s, want the reason and advice without the token", got)
	}
}

func TestDownload(t *testing.T) {
	o, ctx, now := filestoretest.Bucket(t), t.Context(), time.Now()
	refused := func(name, want string) {
		t.Helper()
		if _, _, err := Download(ctx, o, name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", name, err, want)
		}
	}
	refused("", "no regular backups")
	refused("none", "NoSuchKey")
	older, newer := fileName("a", now.Add(-time.Hour)), fileName("a", now)
	must(t, errors.Join(filestore.Bucket(o).Put(ctx, older, []byte("x")), filestore.Bucket(o).Put(ctx, newer, write(t))))
	refused(older, ErrForeign.Error())
	withPath := o // the same URLs, split differently
	withPath.Endpoint, withPath.Bucket = o.Endpoint+"/backups/", "below"
	must(t, filestore.Bucket(withPath).Put(ctx, "file", write(t)))
	below := o
	below.Folder = "below/" + o.Folder
	for name, from := range map[string]ObjectStore{"": o, newer: o, "file": below} {
		data, _, err := Download(ctx, from, name)
		must(t, err)
		check(t, bytes.NewReader(data))
	}
	must(t, filestore.Bucket(o).Put(ctx, fileName("b", now), write(t)))
	refused("", newer+", "+fileName("b", now))
}

// A server that ignores the continuation token must not keep the leader listing forever.
func TestEndlessList(t *testing.T) {
	if testing.Short() {
		t.Skip("lists 100,000 files")
	}
	page := "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>x</NextContinuationToken>" +
		strings.Repeat("<Contents><Key>meshd-1</Key></Contents>", 1000) + "</ListBucketResult>"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, page) }))
	defer server.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	b := filestore.Bucket(store.ObjectStore{Endpoint: server.URL, Bucket: "backups", Region: "r", AccessKey: "k", SecretKey: "s"})
	if names, err := list(ctx, b, "meshd-"); err == nil || !strings.Contains(err.Error(), "lists more than 100000 files") {
		t.Errorf("%d names, %v", len(names), err)
	}
}
