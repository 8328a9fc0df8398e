package filestore

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// maxText limits each string field, in bytes. S3 allows keys of 1,024 bytes.
	maxText = 900
	// maxToken limits a session token, in bytes. Those of Amazon usually have less than 4,096.
	maxToken = 16 << 10
)

// Check returns an error unless a user has named exactly one valid folder or bucket.
func Check(dir string, s3 *store.ObjectStore) error {
	if (dir == "") == (s3 == nil) {
		return errors.New("backups need either a folder or a bucket")
	}
	if s3 != nil {
		return checkBucket(*s3)
	}
	if !path.IsAbs(dir) || !validText(dir) {
		return fmt.Errorf("%.100q is not an absolute path of a folder", dir)
	}
	return nil
}

func checkBucket(s store.ObjectStore) error {
	u, err := url.Parse(s.Endpoint)
	switch {
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" || !validText(s.Endpoint):
		return errors.New("the endpoint of the object store is not a URL such as https://s3.example.com")
	case s.Bucket == "" || strings.Contains(s.Bucket, "/") || !validText(s.Bucket):
		return fmt.Errorf("%.100q is not the name of a bucket", s.Bucket)
	case s.Folder != "" && path.Clean("/"+s.Folder) != "/"+s.Folder || !validText(s.Folder):
		return fmt.Errorf("%.100q is not a folder of a bucket", s.Folder)
	case s.Region == "" || !validText(s.Region):
		return errors.New("the region of the object store is missing")
	case s.AccessKey == "" || s.SecretKey == "" || !validText(s.AccessKey) || !validText(s.SecretKey):
		return errors.New("the access key or the secret key of the object store is missing")
	case len(s.SessionToken) > maxToken || strings.ContainsFunc(s.SessionToken, unicode.IsControl):
		return errors.New("the session token of the object store is too long or contains control characters")
	}
	return nil
}

func validText(s string) bool {
	return len(s) <= maxText && utf8.ValidString(s) && !strings.Contains(s, "\x00")
}
