package filestore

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
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// stallTimeout limits the time in which a request transfers nothing.
	stallTimeout = 2 * time.Minute
	// maxTries limits how often a request is sent if it fails for a temporary reason.
	maxTries = 3
	// maxKey is the maximum length of a key in bytes.
	maxKey = 1 << 10
)

// bucket is a folder in a bucket of an object store.
type bucket struct {
	store.ObjectStore
	stallTimeout time.Duration
}

// Bucket returns a folder in an object store.
func Bucket(s store.ObjectStore) Store { return bucket{s, stallTimeout} }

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
		if refusal.Code == minio.NoSuchKey {
			err = fmt.Errorf("%s: %w", refusal.Code, fs.ErrNotExist)
		}
		if refusal.Region != "" && refusal.Region != b.Region {
			err = fmt.Errorf("%w (its region is %.100q)", err, refusal.Region)
		}
	}
	return fmt.Errorf("bucket %s at %s: %w", b.Bucket, b.Endpoint, err)
}

// Put sends one plain request, since many servers reject chunked uploads and checksums in trailers. Object Lock requires the MD5 sum.
func (b bucket) Put(ctx context.Context, name string, data []byte) error {
	md5Sum, sha256Sum := md5.Sum(data), sha256.Sum256(data)
	err := b.call(data, func(c minio.Core) error {
		_, err := c.PutObject(ctx, b.Bucket, b.key(name), bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(md5Sum[:]), hex.EncodeToString(sha256Sum[:]),
			minio.PutObjectOptions{DisableContentSha256: true}) // turns off signed chunks, not the sum above
		return err
	})
	if refusal, ok := errors.AsType[minio.ErrorResponse](err); ok && refusal.StatusCode/100 == 4 && b.SessionToken != "" {
		return fmt.Errorf("%w (if the session token has expired, set up the backups with new keys)", err)
	}
	return err
}

// Remove implements Store.
func (b bucket) Remove(ctx context.Context, name string) error {
	return b.call(nil, func(c minio.Core) error {
		err := c.RemoveObject(ctx, b.Bucket, b.key(name), minio.RemoveObjectOptions{})
		if reply := minio.ToErrorResponse(err); reply.StatusCode == http.StatusOK || reply.Code == minio.NoSuchKey {
			return nil // the client accepts only Amazon's status, 204
		}
		return err
	})
}

// Get implements Store.
func (b bucket) Get(ctx context.Context, name string, offset, length int64) (body io.ReadCloser, size int64, err error) {
	var options minio.GetObjectOptions
	if length > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	}
	err = b.call(nil, func(c minio.Core) error {
		got, info, _, err := c.GetObject(ctx, b.Bucket, b.key(name), options)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			got, err = http.NoBody, nil
		}
		body, size = got, info.Size
		return err
	})
	return body, size, err
}

// List implements Store.
func (b bucket) List(ctx context.Context, prefix string, limit int, found func(name string, size int64)) error {
	return b.call(nil, func(c minio.Core) error {
		n := 0
		for o := range c.ListObjectsIter(ctx, b.Bucket, minio.ListObjectsOptions{Prefix: b.key(prefix), Recursive: isTree(prefix), FetchOwner: new(false)}) {
			switch n++; {
			case o.Err != nil:
				return o.Err
			case n > limit:
				return tooMany(limit)
			case len(o.Key) <= maxKey && !strings.HasSuffix(o.Key, "/"):
				found(strings.TrimPrefix(o.Key, b.key("")), o.Size)
			}
		}
		return ctx.Err()
	})
}

func (b bucket) key(name string) string {
	if b.Folder == "" {
		return name
	}
	return b.Folder + "/" + name
}
