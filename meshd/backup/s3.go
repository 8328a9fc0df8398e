package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meshd/meshd/orchestrator/store"
)

// bucket is a minimal S3 client for a folder in a bucket. Backups need only three kinds of requests. A full client library would
// add 4 MB to the daemon's binary and 3 MB to its memory on every node.
type bucket struct {
	store.ObjectStore
	signer *v4.Signer
	http   *http.Client
}

func newBucket(s store.ObjectStore) bucket {
	return bucket{
		ObjectStore: s,
		signer:      v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }), // S3 signs the path without escaping it again
		http: &http.Client{
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ResponseHeaderTimeout: time.Minute},
			// A redirected request would need another signature.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

func (b bucket) put(ctx context.Context, name string, data []byte) error {
	return b.call(ctx, http.MethodPut, b.key(name), nil, data, nil)
}

func (b bucket) remove(ctx context.Context, name string) error {
	return b.call(ctx, http.MethodDelete, b.key(name), nil, nil, nil)
}

// maxListed limits a listing to ten times maxKeep files. An empty page counts as one. Without a limit, a server that keeps
// returning the same page could exhaust the memory of each successive leader.
const maxListed = 100_000

// maxKey is the maximum length of a key in bytes.
const maxKey = 1 << 10

func (b bucket) list(ctx context.Context, prefix string) ([]string, error) {
	var names []string
	listed := 0
	query := url.Values{"list-type": {"2"}, "encoding-type": {"url"}, "prefix": {b.key(prefix)}}
	for {
		var page struct {
			Contents              []struct{ Key string }
			EncodingType          string
			IsTruncated           bool
			NextContinuationToken string
		}
		if err := b.call(ctx, http.MethodGet, "", query, nil, &page); err != nil {
			return nil, err
		}
		if listed += max(len(page.Contents), 1); listed > maxListed {
			return nil, fmt.Errorf("bucket %s at %s lists more than %d files", b.Bucket, b.Endpoint, maxListed)
		}
		for _, o := range page.Contents {
			key := o.Key
			if len(key) > maxKey {
				continue
			}
			if page.EncodingType == "url" { // some servers ignore the parameter. Names contain nothing that needs escaping
				key = strings.ReplaceAll(key, "%2F", "/")
			}
			names = append(names, key[strings.LastIndexByte(key, '/')+1:])
		}
		if !page.IsTruncated || page.NextContinuationToken == "" {
			return names, nil
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}

func (b bucket) key(name string) string {
	if b.Folder == "" {
		return name
	}
	return b.Folder + "/" + name
}

// maxReply limits the size of a response in bytes. One page lists at most 1,000 keys.
const maxReply = 16 << 20

// call sends a signed request for a key, or for the bucket if key is empty. It decodes the response into out unless that is nil.
func (b bucket) call(ctx context.Context, method, key string, query url.Values, body []byte, out any) error {
	u, err := url.Parse(b.Endpoint)
	if err != nil {
		return err
	}
	u.Path = strings.TrimSuffix(u.Path, "/") + "/" + b.Bucket
	if key != "" {
		u.Path += "/" + key
	}
	u.RawPath, u.RawQuery = escapePath(u.Path), query.Encode()
	req, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	sum := sha256.Sum256(body)
	digest := hex.EncodeToString(sum[:])
	req.Header.Set("X-Amz-Content-Sha256", digest)
	keys := aws.Credentials{AccessKeyID: b.AccessKey, SecretAccessKey: b.SecretKey}
	if err := b.signer.SignHTTP(ctx, keys, req, digest, "s3", b.Region, time.Now()); err != nil {
		return err
	}
	resp, err := b.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if err != nil {
		return err
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("bucket %s at %s: %w", b.Bucket, b.Endpoint, s3Error(resp.Status, reply))
	}
	if out == nil {
		return nil
	}
	return xml.Unmarshal(reply, out)
}

// s3Error returns the error in a response.
func s3Error(status string, reply []byte) error {
	var e struct{ Code, Message string }
	if xml.Unmarshal(reply, &e) != nil || e.Code == "" {
		return errors.New(status)
	}
	return fmt.Errorf("%.100s: %.500s", e.Code, e.Message)
}

// escapePath escapes a path as servers do when they check signatures: everything except letters, digits and "-._~/".
func escapePath(path string) string {
	var out strings.Builder
	for _, c := range []byte(path) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte("-._~/", c) >= 0 {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, "%%%02X", c)
		}
	}
	return out.String()
}
