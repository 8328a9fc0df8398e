package services_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
)

// specWith returns the JSON of a valid service with additional fields in the service, the task template and the
// container.
func specWith(service, task, container string) string {
	return fmt.Sprintf(`{"Name":"text"%s,"TaskTemplate":{"ContainerSpec":{"Image":"i"%s}%s}}`, service, container, task)
}

func TestControlCharactersAreRejected(t *testing.T) {
	r := apitest.New(t)
	for field, spec := range map[string]string{
		"Hostname":            specWith("", "", `,"Hostname":"%s"`),
		"User":                specWith("", "", `,"User":"%s"`),
		"Dir":                 specWith("", "", `,"Dir":"/%s"`),
		"Groups":              specWith("", "", `,"Groups":["%s"]`),
		"DNSConfig.Search":    specWith("", "", `,"DNSConfig":{"Search":["%s"]}`),
		"DNSConfig.Options":   specWith("", "", `,"DNSConfig":{"Options":["%s"]}`),
		"Hosts":               specWith("", "", `,"Hosts":["10.0.0.1 %s"]`),
		"Secrets":             specWith("", "", `,"Secrets":[{"SecretID":"x","SecretName":"x","File":{"Name":"%s"}}]`),
		"Configs":             specWith("", "", `,"Configs":[{"ConfigID":"x","ConfigName":"x","File":{"Name":"%s"}}]`),
		"Mounts":              specWith("", "", `,"Mounts":[{"Type":"bind","Source":"/a","Target":"/%s"}]`),
		"DriverConfig":        specWith("", "", `,"Mounts":[{"Type":"volume","Target":"/a","VolumeOptions":{"DriverConfig":{"Options":{"o":"%s"}}}}]`),
		"TmpfsOptions":        specWith("", "", `,"Mounts":[{"Type":"tmpfs","Target":"/a","TmpfsOptions":{"Options":[["%s"]]}}]`),
		"Aliases":             specWith("", `,"Networks":[{"Target":"x","Aliases":["%s"]}]`, ""),
		"LogDriver":           specWith("", `,"LogDriver":{"Name":"json-file","Options":{"tag":"%s"}}`, ""),
		"Labels":              specWith(`,"Labels":{"%s":""}`, "", ""),
		"ContainerSpec: Host": specWith(`,"Labels":{"a":"%s"}`, "", `,"Hostname":"{{.Service.Labels.a}}"`),
	} {
		for _, text := range []string{"a\n10.0.0.9 registry", "a\rb", "a\x1b[31mb", "a\u0085b"} {
			encoded, _ := json.Marshal(text)
			body := strings.Replace(spec, "%s", strings.Trim(string(encoded), `"`), 1)
			r.Do("POST", "/services/create", body).Want(400, "has a line break or another control character")
			if a := r.Do("POST", "/services/create", body); !strings.Contains(string(a.Body), field) {
				t.Errorf("the error does not contain %s: %s", field, a.Body)
			}
		}
	}
	multiline := specWith(`,"Labels":{"a":"b\nc"}`, "", `,"Env":["A=b\nc"],"Args":["-c","a\nb"],"Hosts":["10.0.0.1\ta"],"Sysctls":{"net.ipv4.ip_local_port_range":"1024\t65000"}`)
	r.Do("POST", "/services/create", multiline).Want(201, "")
}

func TestInvalidTemplatesAreRejected(t *testing.T) {
	r := apitest.New(t)
	for env, want := range map[string]string{
		`{{range $i := 9999999999999}}{{end}}`: "templates cannot loop", `{{.Nothing}}`: "Nothing", `{{.Service.Labels.missing}}`: "missing",
		`{{$x := \"0123456789\"}}` + strings.Repeat(`{{$x = printf \"%s%s\" $x $x}}`, 40): "too large",
	} {
		r.Do("POST", "/services/create", specWith("", "", `,"Env":["A=`+env+`"]`)).Want(400, want)
	}
	r.Do("POST", "/services/create", specWith(`,"Mode":{"Global":{}}`, "", `,"Hostname":"{{slice .Task.Slot 0 12}}-{{if eq .Node.Hostname \"a\"}}x{{end}}"`)).Want(201, "")

	secret := func(name, text string) string {
		data, _ := json.Marshal(map[string]any{"Name": name, "Data": []byte(text), "Templating": map[string]string{"Name": "golang"}})
		return string(data)
	}
	for _, kind := range []string{"/secrets", "/configs"} {
		r.Do("POST", kind+"/create", secret("a", "sesame\n{{range 9}}sesame{{end}}")).Want(400, "line 2: templates cannot loop")
		if a := r.Do("POST", kind+"/create", secret("a", "{{sesame}}")).Want(400, "line 1"); strings.Contains(string(a.Body), "sesame") {
			t.Errorf("the error quotes the secret: %s", a.Body)
		}
		r.Do("POST", kind+"/create", secret("a", `{{secret "x"}}{{config "y"}}{{env "Z"}}{{.Task.Slot}}`)).Want(201, "")
	}
}
