// Package tasknetwork compares the network of tasks with that of a plain container. The tests need root and `make tools`.
//
// TestLikeDocker runs the same generated cases against a container on a bridge of the Docker Engine, a task on the same node, and a task
// on another node. A scene is one configuration of the hosts and the containers, in which many cases run at once. The containers only
// sleep: the test opens its sockets in their network namespaces. A difference fails, unless the task does better or docs/differences.md
// has a row for it. TestLimitsAreNamed checks those rows.
//
//	make test STEP=network ARGS="-v -run=LikeDocker -network.seed=7 -network.scenes=1"
package tasknetwork
