package services_test

import (
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
)

func TestRestrictedRouteIsChecked(t *testing.T) {
	r := apitest.New(t)
	service := func(label string) string {
		return `{"Name":"wiki","Labels":{"mesh.http.host":"a.example",` + label + `},"TaskTemplate":{"ContainerSpec":{"Image":"wiki"}}}`
	}
	r.Do("POST", "/services/create", service(`"mesh.http.publish":"10.0.0.0/33"`)).Want(400, "neither an interface")
	r.Do("POST", "/services/create", service(`"mesh.http.allow":"10.0.0.0/8"`)).Want(201, "")
}
