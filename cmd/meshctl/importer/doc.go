// Package importer moves services from a running Docker swarm to a cluster of meshd on the same machines.
//
// Read fetches the state of each cluster, NewPlan decides without side effects what moves and how, and Mover executes the plan.
// During the migration both clusters publish the same ports. A node forwards new connections to meshd's tasks as soon as there are
// any, and to the Docker swarm otherwise.
package importer
