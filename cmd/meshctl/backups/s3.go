package backups

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
)

// s3Scheme is the beginning of files and folders in object stores.
const s3Scheme = "s3://"

// s3Options contains the flags for object stores.
type s3Options struct{ Endpoint, Region string }

// folder returns the folder BUCKET/FOLDER. The keys come from the environment, since other users can see the arguments of a program.
func (o s3Options) folder(place string) (*cluster.ObjectStore, error) {
	region := cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
	s := &cluster.ObjectStore{
		Endpoint: cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3."+region+".amazonaws.com"), Region: region,
		AccessKey: os.Getenv("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: os.Getenv("AWS_SESSION_TOKEN"),
	}
	s.Bucket, s.Folder, _ = strings.Cut(strings.TrimRight(place, "/"), "/")
	if s.AccessKey == "" || s.SecretKey == "" {
		return nil, errors.New("set $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY to the keys of the object store")
	}
	return s, nil
}

// download returns the backup BUCKET/FOLDER/FILE. Without FILE it returns the newest one, and prints its name.
func (o s3Options) download(ctx context.Context, stderr io.Writer, place string) (io.Reader, error) {
	bucket, key, _ := strings.Cut(place, "/")
	dir, name := path.Split(key)
	from, err := o.folder(bucket + "/" + dir)
	if err != nil {
		return nil, err
	}
	data, found, err := cluster.Download(ctx, *from, name)
	switch {
	case err != nil && name != "" && path.Ext(name) == "":
		return nil, fmt.Errorf(`%s (if this is a folder, end it with "/")`, terminal.Printable(err.Error()))
	case err != nil:
		return nil, errors.New(terminal.Printable(err.Error()))
	case name == "":
		fmt.Fprintln(stderr, "The newest backup is", terminal.Printable(found))
	}
	return bytes.NewReader(data), nil
}
