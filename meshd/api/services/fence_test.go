package services_test

import (
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
)

func TestFenceIsASwitch(t *testing.T) {
	r := apitest.New(t)
	service := func(value string) string {
		return `{"Name":"db","Labels":{"mesh.fence":"` + value + `"},"TaskTemplate":{"ContainerSpec":{"Image":"postgres"}}}`
	}
	r.Do("POST", "/services/create", service("maybe")).Want(400, "must be true or false")
	r.Do("POST", "/services/create", service("yes")).Want(201, "")
}
