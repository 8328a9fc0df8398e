package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"runtime"
	"strings"
)

// freshLayer is the size of the layer that only one image has.
const freshLayer = 2 << 20

// publish stores a version of the sample under a name such as "app:latest", and returns the full name. The image has a layer that no node has
// yet. It passes neither an engine nor the relay.
func (r *registry) publish(name, version string) string {
	r.t.Helper()
	repository, tag, _ := strings.Cut(name, ":")
	base := "http://" + r.addr + "/v2/" + repository
	upload := func(kind string, data []byte) string {
		digest := fmt.Sprintf("sha256:%x", sha256.Sum256(data))
		r.send(http.MethodPut, r.send(http.MethodPost, base+"/blobs/uploads/", "", nil)+"&digest="+digest, "application/octet-stream", data)
		return fmt.Sprintf(`{"mediaType":"application/vnd.docker.%s","size":%d,"digest":%q}`, kind, len(data), digest)
	}
	layer := func(data []byte) string {
		var packed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&packed, gzip.NoCompression)
		w.Write(data)
		w.Close()
		return upload("image.rootfs.diff.tar.gzip", packed.Bytes())
	}
	sample, err := exec.Command("tar", "-xOf", "../../../build/sample.tar", "--wildcards", "*/layer.tar").Output()
	if err != nil {
		r.t.Fatal(err)
	}
	// The padding makes this another layer than the sample's. containerd does not download a layer that it has unpacked, so a node could not
	// pass it on once the clean-up has removed the sample.
	sample = append(sample, make([]byte, 512)...)
	var fresh bytes.Buffer
	files := tar.NewWriter(&fresh)
	files.WriteHeader(&tar.Header{Name: "fresh", Mode: 0o644, Size: freshLayer})
	io.CopyN(files, rand.Reader, freshLayer)
	files.Close()
	config := fmt.Appendf(nil, `{"architecture":%q,"os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:%x","sha256:%x"]},
		"config":{"Cmd":["sample","serve"],"Env":["PATH=/bin",%q],"ExposedPorts":{"8080/tcp":{}},"Labels":{"meshd.sample.version":%q}}}`,
		runtime.GOARCH, sha256.Sum256(sample), sha256.Sum256(fresh.Bytes()), "VERSION="+version, version)
	const kind = "application/vnd.docker.distribution.manifest.v2+json"
	r.send(http.MethodPut, base+"/manifests/"+tag, kind, fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s,%s]}`,
		kind, upload("container.image.v1+json", config), layer(sample), layer(fresh.Bytes())))
	return r.addr + "/" + name
}

// send makes a request to the registry, and returns the location in the response.
func (r *registry) send(method, url, kind string, body []byte) string {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.t.Context(), method, url, bytes.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	req.SetBasicAuth(registryUser, registryPassword)
	req.Header.Set("Content-Type", kind)
	res, err := r.relay.backend.RoundTrip(req)
	if err != nil {
		r.t.Fatal(err)
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); res.StatusCode >= http.StatusMultipleChoices {
		r.t.Fatalf("%s %s: %s: %s", method, url, res.Status, text)
	}
	return res.Header.Get("Location")
}
