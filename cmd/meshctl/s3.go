package main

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

	"github.com/spf13/pflag"

	"github.com/meshd/meshd/meshd/backup"
)

// s3Scheme is the beginning of files and folders in object stores.
const s3Scheme = "s3://"

// s3Options contains the flags for object stores.
type s3Options struct{ endpoint, region string }

func (o *s3Options) addTo(flags *pflag.FlagSet) {
	flags.StringVar(&o.endpoint, "s3-endpoint", "", "URL of the object store (default $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL, or Amazon S3)")
	flags.StringVar(&o.region, "s3-region", "", `Region of the object store (default $AWS_REGION, $AWS_DEFAULT_REGION, or "us-east-1")`)
}

// folder returns the folder BUCKET/FOLDER. The keys come from the environment, since other users can see the arguments of a program.
func (o s3Options) folder(place string) (*backup.ObjectStore, error) {
	region := cmp.Or(o.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
	s := &backup.ObjectStore{
		Endpoint: cmp.Or(o.endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3."+region+".amazonaws.com"), Region: region,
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
	data, found, err := backup.Download(ctx, *from, name)
	switch {
	case err != nil && name != "" && path.Ext(name) == "":
		return nil, fmt.Errorf(`%s (if this is a folder, end it with "/")`, printable(err.Error()))
	case err != nil:
		return nil, errors.New(printable(err.Error()))
	case name == "":
		fmt.Fprintln(stderr, "The newest backup is", printable(found))
	}
	return bytes.NewReader(data), nil
}
