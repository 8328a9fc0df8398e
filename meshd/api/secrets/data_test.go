package secrets_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestNewData(t *testing.T) {
	r := apitest.New(t)
	set := func(data string) apitest.Response {
		return r.Do("POST", "/mesh/secrets/key/data", report.NewData{Data: []byte(data)})
	}
	set("two").Want(404, "key")
	id := apitest.Decode[swarm.SecretCreateResponse](r.Do("POST", "/secrets/create", `{"Name":"key","Data":"b25l","Templating":{"Name":"golang"}}`)).ID
	create := func(fields string) apitest.Response {
		return r.Do("POST", "/services/create", fmt.Sprintf(
			`{%s,"TaskTemplate":{"ContainerSpec":{"Image":"app","Secrets":[{"SecretID":%q,"SecretName":"key","File":{"Name":"f"}}]}}}`, fields, id))
	}
	set("").Want(400, "larger than 0")
	set(strings.Repeat("x", limits.Secret+1)).Want(400, "less than")
	set("{{").Want(400, "secret key")
	for _, signal := range []string{"", "true", "KILL", "TERM", "SIGSTOP", "0", "-1", "999"} {
		create(`"Labels":{"mesh.reload":"`+signal+`"}`).Want(400, "such as SIGHUP")
	}
	for setting, want := range map[string]string{"certificate": "its key", "auth": "line 1", "client-ca": "no PEM", "dns": "provider"} {
		create(`"Name":"web","Labels":{"mesh.http.host":"example.com","mesh.http.`+setting+`":"key"}`).Want(201, "")
		set("two").Want(400, want)
		r.Do("DELETE", "/services/web", nil).Want(200, "")
	}
	set("one").Want(200, `"Changed":false`)

	create(`"Name":"job","Mode":{"ReplicatedJob":{}}`).Want(201, "")
	create(`"Name":"web"`).Want(201, "")
	set("two").Want(200, "service job does not run again")
	r.Do("GET", "/services/job", nil).Want(200, `"JobIteration":{}`)
	set("three").Want(200, `"Changed":true`)
	set("two").Want(200, `"Changed":true`)
	web := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
	if got := store.FileVersionsOf(web.Spec.TaskTemplate)[id]; got != 1 {
		t.Errorf("data that came back has version %d, want its former version 1", got)
	}
}
