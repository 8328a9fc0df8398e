package services_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
)

// Errors go to the audit log, and to the logs of CI.
func TestErrorsQuoteNoPasswords(t *testing.T) {
	r := apitest.New(t)
	const volume = `,"Mounts":[{"Type":"volume","Target":"/v","VolumeOptions":{"DriverConfig":{"Options":{"login":%q}}}}]`
	for _, c := range []struct{ labels, container, task, names string }{
		{labels: `,"mesh.http.users":"ann:sesame"`, names: "mesh.http.users"},
		{labels: `,"mesh.http.api.users":"ann:sesame"`, names: "mesh.http.api.users"},
		{labels: `,"mesh.http.auth":"ann:sesame"`, names: "mesh.http.auth"},
		{labels: `,"mesh.http.dns":"{key: sesame}"`, names: "mesh.http.dns"},
		{labels: `,"mesh.http.request-header.X Key":"sesame"`, names: "X Key"},
		{labels: `,"mesh.http.forward-auth":"http://ann:sesame@login"`, names: "@login"},
		{container: `,"Env":["DB=a{{sesame"]`, names: "DB"},
		{container: `,"Env":["DB=sesame{{.Nope}}"]`, names: "Nope"},
		{container: fmt.Sprintf(volume, "sesame\n"), names: "login"},
		{container: fmt.Sprintf(volume, "{{sesame"), names: "login"},
		{task: `,"LogDriver":{"Name":"splunk","Options":{"splunk-token":"sesame\n"}}`, names: "splunk-token"},
	} {
		body := fmt.Sprintf(`{"Name":"web","Labels":{"mesh.http.host":"a.test"%s},"TaskTemplate":{"ContainerSpec":{"Image":"web"%s}%s}}`, c.labels, c.container, c.task)
		if got := fmt.Sprintf("%q", r.Do("POST", "/services/create", body).Want(400, c.names).Body); strings.Contains(got, "sesame") {
			t.Errorf("the error has the password: %s", got)
		}
	}
}
