// Package spec validates the specs that clients send for services, networks, secrets, configs, nodes and the swarm. It also
// fills in defaults, and checks limits and conflicts with existing objects.
//
// All functions are pure. They get a spec and, if necessary, a view of the store.
//
// No field of Docker's API is ignored in silence: each has its effect, is refused by name, or causes a warning.
// meshd/api/fields_table_test.go lists them.
package spec
