package secrets_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
)

func TestSecretsAndConfigs(t *testing.T) {
	r := apitest.New(t)
	for kind, shown := range map[string]bool{"secret": false, "config": true} {
		base := "/" + kind + "s"
		create := func(body string) apitest.Response { return r.Do("POST", base+"/create", body) }
		id := apitest.Decode[swarm.SecretCreateResponse](create(`{"Name":"s1","Data":"aGlkZGVu"}`).Want(201, "ID")).ID
		create(`{"Name":"s1","Data":"aGlkZGVu"}`).Want(409, kind+" s1 already exists")
		create(`{"Name":"-","Data":"aGlkZGVu"}`).Want(400, "invalid name")
		create(`{"Name":"`+strings.Repeat("x", 65)+`","Data":"aGlkZGVu"}`).Want(400, "invalid name")
		create(`{"Name":"s2"}`).Want(400, "data must be larger than 0")
		create(`{"Name":"s2","Data":"`+strings.Repeat("AAAA", 350000)+`"}`).Want(400, "less than")
		create(`{"Name":"s2","Data":"`+strings.Repeat("AAAA", 2000000)+`"}`).Want(413, "larger than")
		create(`{"Name":"s2","Data":"aGlkZGVu","Templating":{"Name":"jinja"}}`).Want(400, "unrecognized template driver")
		create(`{"Name":"tmpl","Data":"aGlkZGVu","Templating":{"Name":"golang"}}`).Want(201, "")
		r.Do("GET", base+"/tmpl", nil).Want(200, `"Templating":{"Name":"golang"}`)
		a := r.Do("GET", base+"/s1", nil).Want(200, `"Labels":{}`)
		if strings.Contains(string(a.Body), "aGlkZGVu") != shown {
			t.Errorf("%s: got %s; want data: %v", kind, a.Body, shown)
		}
		if list := r.Do("GET", base, nil).Want(200, id); strings.Contains(string(list.Body), "aGlkZGVu") != shown {
			t.Errorf("%s: got the list %s; want data: %v", kind, list.Body, shown)
		}
		version := apitest.Decode[swarm.Secret](a).Version.Index
		update := func(v uint64, body string) apitest.Response {
			return r.Do("POST", fmt.Sprintf("%s/s1/update?version=%d", base, v), body)
		}
		update(version, `{"Name":"s1","Data":"b3RoZXI="}`).Want(400, "only updates to Labels are allowed")
		update(version, `{"Name":"s9"}`).Want(400, "only updates to Labels are allowed")
		update(version+100, `{"Name":"s1"}`).Want(500, "out of sequence")
		update(version, `{"Name":"s1","Labels":{"a":"b"}}`).Want(200, "")
		r.Do("GET", base+"/s1", nil).Want(200, `"a":"b"`)

		field := strings.ToUpper(kind[:1]) + kind[1:]
		spec := fmt.Sprintf(`{"Name":"user-%s","TaskTemplate":{"ContainerSpec":{"Image":"nginx","%ss":[{"%sID":"%%s","%sName":"s1","File":{"Name":"f","UID":"0","GID":"0","Mode":292}}]}}}`, kind, field, field, field)
		r.Do("POST", "/services/create", fmt.Sprintf(spec, "nope")).Want(400, kind+" not found: s1")
		r.Do("POST", "/services/create", strings.Replace(fmt.Sprintf(spec, id), `"s1"`, `"s2"`, 1)).Want(400, kind+" not found: s2")
		r.Do("POST", "/services/create", fmt.Sprintf(spec, id)).Want(201, "")
		r.Do("DELETE", base+"/s1", nil).Want(400, kind+" 's1' is in use by the following service: user-"+kind)
		r.Do("POST", "/services/create", strings.Replace(fmt.Sprintf(spec, id), `"user-`, `"also-`, 1)).Want(201, "")
		r.Do("DELETE", base+"/s1", nil).Want(400, kind+" 's1' is in use by the following services: ")
		r.Do("DELETE", "/services/also-"+kind, nil).Want(200, "")
		r.Do("DELETE", "/services/user-"+kind, nil).Want(200, "")
		r.Do("DELETE", base+"/s1", nil).Want(204, "")
		r.Do("DELETE", base+"/s1", nil).Want(404, kind+" s1 not found")
	}
}
