// Package spec validates the specs that clients send for services, networks, secrets, configs, nodes and the swarm. It also fills in
// defaults, and checks for exceeded limits and for conflicts with existing objects.
//
// All functions are pure. They take a spec and, if necessary, a view of the store. For a service, [ValidateService] checks the spec by
// itself, and [Admit] checks it against the other objects. [ServiceWarnings] lists the settings that have no effect.
//
// meshd silently ignores no field of Docker's API. Each field takes effect, is rejected with an error that names it, or causes a warning.
// meshd/api/fields_table_test.go lists all fields.
package spec
