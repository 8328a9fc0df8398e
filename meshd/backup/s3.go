package backup

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// stallTimeout limits the time in which a request transfers nothing.
	stallTimeout = 2 * time.Minute
	// maxTries limits how often a request is sent if it fails for a temporary reason.
	maxTries = 3
	// maxListed limits a listing to ten times maxKeep files. Without a limit, a server that keeps returning the same page could
	// exhaust the memory of each successive leader.
	maxListed = 100_000
	// maxKey is the maximum length of a key in bytes.
	maxKey = 1 << 10
)

// bucket is a folder in a bucket of an object store.
type bucket struct {
	ObjectStore
	stallTimeout time.Duration
}

func newBucket(s ObjectStore) bucket { return bucket{s, stallTimeout} }

// call calls f with a client, and explains its error. The client uses only the bucket's own endpoint, region and keys.
func (b bucket) call(upload []byte, f func(minio.Core) error) error {
	client, err := minio.New("s3.invalid", &minio.Options{ // the transport sets the endpoint
		Transport: transport{b, upload}, Creds: credentials.NewStaticV4(b.AccessKey, b.SecretKey, b.SessionToken),
		Region: b.Region, BucketLookup: minio.BucketLookupPath, MaxRetries: maxTries,
	})
	if err == nil {
		err = f(minio.Core{Client: client})
	}
	if err == nil {
		return nil
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	if refusal := minio.ToErrorResponse(err); refusal.Code != "" {
		err = fmt.Errorf("%.100s: %.500w", refusal.Code, err)
		if refusal.Region != "" && refusal.Region != b.Region {
			err = fmt.Errorf("%w (its region is %.100q)", err, refusal.Region)
		}
	}
	return fmt.Errorf("bucket %s at %s: %w", b.Bucket, b.Endpoint, err)
}

// put sends one plain request, since many servers reject chunked uploads and checksums in trailers. Object Lock requires the MD5 sum.
func (b bucket) put(ctx context.Context, name string, data []byte) error {
	md5Sum, sha256Sum := md5.Sum(data), sha256.Sum256(data)
	err := b.call(data, func(c minio.Core) error {
		_, err := c.PutObject(ctx, b.Bucket, b.key(name), bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(md5Sum[:]), hex.EncodeToString(sha256Sum[:]),
			minio.PutObjectOptions{DisableContentSha256: true}) // turns off signed chunks, not the sum above
		return err
	})
	if refusal, ok := errors.AsType[minio.ErrorResponse](err); ok && refusal.StatusCode/100 == 4 && b.SessionToken != "" {
		return fmt.Errorf("%w (if the session token has expired, create a schedule with new keys)", err)
	}
	return err
}

// get returns a backup. It stops early at other files, which may be huge.
func (b bucket) get(ctx context.Context, name string) (data []byte, err error) {
	err = b.call(nil, func(c minio.Core) error {
		body, _, _, err := c.GetObject(ctx, b.Bucket, b.key(name), minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		_, file, err := Peek(body)
		if err == nil {
			data, err = io.ReadAll(file)
		}
		return err
	})
	return data, err
}

func (b bucket) remove(ctx context.Context, name string) error {
	return b.call(nil, func(c minio.Core) error {
		err := c.RemoveObject(ctx, b.Bucket, b.key(name), minio.RemoveObjectOptions{})
		if reply := minio.ToErrorResponse(err); reply.StatusCode == http.StatusOK || reply.Code == minio.NoSuchKey {
			return nil // the client accepts only Amazon's status, 204
		}
		return err
	})
}

func (b bucket) list(ctx context.Context, prefix string) (names []string, err error) {
	err = b.call(nil, func(c minio.Core) error {
		for o := range c.ListObjectsIter(ctx, b.Bucket, minio.ListObjectsOptions{Prefix: b.key(prefix), FetchOwner: new(false)}) {
			switch {
			case o.Err != nil:
				return o.Err
			case len(names) == maxListed:
				return fmt.Errorf("it lists more than %d files", maxListed)
			case len(o.Key) <= maxKey:
				names = append(names, strings.TrimPrefix(o.Key, b.key("")))
			}
		}
		return ctx.Err()
	})
	return names, err
}

func (b bucket) key(name string) string {
	if b.Folder == "" {
		return name
	}
	return b.Folder + "/" + name
}
